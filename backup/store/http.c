#include "backup/store/http.h"

#ifndef STORE_HAS_CURL

enum error_code store_http_open(struct http **http, const char *ca_file, struct error *error) {
    (void)http;
    (void)ca_file;
    return error_set(
        error, ERROR_INVALID,
        "this program was built without libcurl: s3:// is not supported; use a directory");
}

void store_http_close(struct http *http) {
    (void)http;
}

enum error_code store_http_send(struct http *http, const struct http_request *request,
                                struct http_answer *answer, struct error *error) {
    (void)http;
    (void)request;
    (void)answer;
    return error_set(error, ERROR_INVALID, "built without libcurl");
}

#else

/* libcurl is called through function pointers, which its type-checking macros do not support. */
#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>
#include <dlfcn.h>
#include <stdio.h>
#include <strings.h>

#include "base/mem.h"

enum { RESPONSE_BYTES_MAX = 8 << 20, CONNECT_TIMEOUT_S = 15, IDLE_TIMEOUT_S = 60 };

struct curl {
    __typeof__(&curl_global_init) global_init;
    __typeof__(&curl_easy_init) init;
    __typeof__(&curl_easy_setopt) set;
    __typeof__(&curl_easy_perform) perform;
    __typeof__(&curl_easy_getinfo) get;
    __typeof__(&curl_easy_reset) reset;
    __typeof__(&curl_easy_cleanup) cleanup;
    __typeof__(&curl_easy_strerror) describe;
    __typeof__(&curl_slist_append) append;
    __typeof__(&curl_slist_free_all) free_all;
};

struct http {
    struct curl curl;
    CURL *handle;
    char *ca_file;
    /* State of the current request. */
    const struct http_request *request;
    struct http_answer *answer;
    struct error *error;
    char curl_error[CURL_ERROR_SIZE];
};

/* --- loading ---------------------------------------------------------------------------------- */

static bool load_libcurl(struct curl *curl) {
    static const char *const names[] = {"libcurl.so.4", "libcurl-gnutls.so.4"};
    const struct {
        const char *name;
        void *function;
    } wanted[] = {
        {"curl_global_init", &curl->global_init}, {"curl_easy_init", &curl->init},
        {"curl_easy_setopt", &curl->set},         {"curl_easy_perform", &curl->perform},
        {"curl_easy_getinfo", &curl->get},        {"curl_easy_reset", &curl->reset},
        {"curl_easy_cleanup", &curl->cleanup},    {"curl_easy_strerror", &curl->describe},
        {"curl_slist_append", &curl->append},     {"curl_slist_free_all", &curl->free_all},
    };
    void *library = NULL;
    for (unsigned i = 0; i < sizeof names / sizeof names[0] && library == NULL; i++) {
        library = dlopen(names[i], RTLD_NOW | RTLD_LOCAL);
    }
    for (unsigned i = 0; i < sizeof wanted / sizeof wanted[0] && library != NULL; i++) {
        void *found = dlsym(library, wanted[i].name);
        memcpy(wanted[i].function, &found, sizeof found);
        library = found != NULL ? library : NULL;
    }
    return library != NULL;
}

enum error_code store_http_open(struct http **http, const char *ca_file, struct error *error) {
    struct http *made = mem_zalloc(1, sizeof *made);
    if (!load_libcurl(&made->curl)) {
        mem_free(made);
        return error_set(error, ERROR_INVALID,
                         "s3:// needs libcurl, which is not installed: apt install libcurl4");
    }
    made->curl.global_init(CURL_GLOBAL_DEFAULT);
    made->handle = made->curl.init();
    ASSERT(made->handle != NULL);
    made->ca_file = ca_file != NULL ? mem_strdup(ca_file) : NULL;
    *http = made;
    return ERROR_NONE;
}

void store_http_close(struct http *http) {
    if (http != NULL) {
        http->curl.cleanup(http->handle);
        mem_free(http->ca_file);
        mem_free(http);
    }
}

/* ---- responses ---- */

static size_t on_response_body(char *data, size_t size, size_t n, void *context) {
    struct http *http = context;
    struct http_answer *answer = http->answer;
    struct slice piece = slice_make(data, size * n);
    http->curl.get(http->handle, CURLINFO_RESPONSE_CODE, &answer->status);
    if (http->request->to != NULL && answer->status / 100 == 2) {
        answer->sink_code = http->request->to->write(http->request->to, piece, http->error);
        return answer->sink_code != ERROR_NONE ? 0 : piece.size;
    }
    if (answer->answer.size + piece.size > RESPONSE_BYTES_MAX) {
        return 0;
    }
    buffer_append_slice(&answer->answer, piece);
    return piece.size;
}

/* Copies the header's value if `line` starts with `name`, which includes the colon. */
static void take_value(struct slice line, const char *name, char to[HTTP_HEADER_SIZE]) {
    size_t size = strlen(name);
    if (line.size < size || strncasecmp((const char *)line.data, name, size) != 0) {
        return;
    }
    struct slice value = slice_make(line.data + size, line.size - size);
    while (value.size > 0 && value.data[0] == ' ') {
        value = slice_make(value.data + 1, value.size - 1);
    }
    while (value.size > 0 && value.data[value.size - 1] <= ' ') {
        value.size--;
    }
    snprintf(to, HTTP_HEADER_SIZE, "%.*s", (int)value.size, (const char *)value.data);
}

static size_t on_response_header(char *data, size_t size, size_t n, void *context) {
    const struct http *http = context;
    struct slice line = slice_make(data, size * n);
    char version[HTTP_HEADER_SIZE] = "";
    take_value(line, "x-amz-version-id:", version);
    http->answer->has_version = http->answer->has_version || version[0] != '\0';
    take_value(line, "etag:", http->answer->etag);
    take_value(line, HTTP_UPLOAD_MARKER ":", http->answer->mark);
    return line.size;
}

/* libcurl's progress callback, which runs at least once per second. It aborts an interrupted
 * transfer. */
static int check_signal(void *context, curl_off_t to_come, curl_off_t come, curl_off_t to_go,
                        curl_off_t gone) {
    const struct http *http = context;
    (void)to_come;
    (void)come;
    (void)to_go;
    (void)gone;
    return transfer_is_cancelled(&http->request->pace);
}

/* ---- requests ---- */

static void set_curl_options(struct http *http, struct curl_slist *headers) {
    const struct http_request *request = http->request;
    const struct curl *curl = &http->curl;
    CURL *handle = http->handle;
    curl->reset(handle); /* keeps the connection */
    curl->set(handle, CURLOPT_URL, request->url);
    curl->set(handle, CURLOPT_PATH_AS_IS, 1L);
    curl->set(handle, CURLOPT_NOSIGNAL, 1L);
    curl->set(handle, CURLOPT_CONNECTTIMEOUT, (long)CONNECT_TIMEOUT_S);
    curl->set(handle, CURLOPT_LOW_SPEED_LIMIT, 1L);
    curl->set(handle, CURLOPT_LOW_SPEED_TIME,
              request->idle_timeout_s > 0 ? (long)request->idle_timeout_s : (long)IDLE_TIMEOUT_S);
    curl->set(handle, CURLOPT_TCP_KEEPALIVE, 1L);
    curl->set(handle, CURLOPT_ERRORBUFFER, http->curl_error);
    curl->set(handle, CURLOPT_HTTPHEADER, headers);
    curl->set(handle, CURLOPT_WRITEFUNCTION, on_response_body);
    curl->set(handle, CURLOPT_WRITEDATA, http);
    curl->set(handle, CURLOPT_HEADERFUNCTION, on_response_header);
    curl->set(handle, CURLOPT_HEADERDATA, http);
    curl->set(handle, CURLOPT_MAX_SEND_SPEED_LARGE, (curl_off_t)request->pace.rate);
    curl->set(handle, CURLOPT_MAX_RECV_SPEED_LARGE, (curl_off_t)request->pace.rate);
    curl->set(handle, CURLOPT_NOPROGRESS, 0L);
    curl->set(handle, CURLOPT_XFERINFOFUNCTION, check_signal);
    curl->set(handle, CURLOPT_XFERINFODATA, http);
    if (http->ca_file != NULL) {
        curl->set(handle, CURLOPT_CAINFO, http->ca_file);
    }
#if LIBCURL_VERSION_NUM >= 0x075700
    /* Some builds of libcurl would otherwise ignore a replaced CA file for a day. */
    curl->set(handle, CURLOPT_CA_CACHE_TIMEOUT, 0L);
#endif
    if (strcmp(request->method, "GET") != 0) {
        curl->set(handle, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.size);
        curl->set(handle, CURLOPT_POSTFIELDS,
                  request->body.size > 0 ? (const char *)request->body.data : "");
        curl->set(handle, CURLOPT_CUSTOMREQUEST, request->method);
    }
}

enum error_code store_http_send(struct http *http, const struct http_request *request,
                                struct http_answer *answer, struct error *error) {
    struct curl_slist *headers = NULL;
    http->request = request;
    http->answer = answer;
    http->error = error;
    http->curl_error[0] = '\0';
    *answer = (struct http_answer){0};
    for (unsigned i = 0; i < request->n_headers; i++) {
        headers = http->curl.append(headers, request->headers[i]);
    }
    /* A name without a value stops libcurl from adding that header. Its default Content-Type would
     * not be signed, and Expect would make it wait for 100 Continue. */
    headers = http->curl.append(headers, "Content-Type:");
    headers = http->curl.append(headers, "Expect:");
    set_curl_options(http, headers);
    CURLcode result = http->curl.perform(http->handle);
    http->curl.get(http->handle, CURLINFO_RESPONSE_CODE, &answer->status);
    http->curl.free_all(headers);
    if (result == CURLE_OK) {
        return ERROR_NONE;
    }
    if (answer->sink_code != ERROR_NONE) {
        return answer->sink_code;
    }
    return error_set(error, ERROR_IO, "%s",
                     result == CURLE_ABORTED_BY_CALLBACK ? "interrupted"
                     : http->curl_error[0] != '\0'       ? http->curl_error
                                                         : http->curl.describe(result));
}

#endif
