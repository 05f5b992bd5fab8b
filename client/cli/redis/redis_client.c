#include "client/cli/redis/redis_client.h"

#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "client/src/tls.h"
#include "os/fs.h"
#include "protocol/resp.h"

enum { CHUNK_SIZE = 64 * 1024, UNIX_PATH_LENGTH = 107 };

static const struct timeval connect_timeout = {.tv_sec = 10};

/* `errnum` is 0 if the stream has ended. */
static enum error_code fail_io(int errnum, struct error *error) {
    if (errnum == EAGAIN) {
        return error_set(error, ERROR_IO, "timed out waiting for a reply");
    }
    return errnum != 0 ? error_set_errno(error, errnum, "the connection was lost")
                       : error_set(error, ERROR_IO, "the server closed the connection");
}

static enum error_code send_all(struct redis_client *client, struct error *error) {
    struct buffer *out = &client->out;
    if (client->tls != NULL) {
        if (tls_write(client->tls, out->data, out->size) != TLS_OK) {
            return fail_io(0, error);
        }
        out->size = 0;
        for (size_t n = 1; n > 0; out->size += n) {
            buffer_reserve(out, CHUNK_SIZE);
            n = tls_output(client->tls, out->data + out->size, CHUNK_SIZE);
        }
    }
    int result = fs_write(client->context->fd, buffer_slice(out));
    out->size = 0;
    return result == 0 ? ERROR_NONE : fail_io(errno, error);
}

/* Waits for input, and passes it to TLS or else to the reply parser. */
static enum error_code receive(struct redis_client *client, struct error *error) {
    char bytes[CHUNK_SIZE];
    ssize_t n = TEMP_FAILURE_RETRY(read(client->context->fd, bytes, sizeof bytes));
    if (n <= 0) {
        return fail_io(n < 0 ? errno : 0, error);
    }
    bool is_stored = client->tls != NULL
                         ? tls_feed(client->tls, bytes, (size_t)n)
                         : redisReaderFeed(client->context->reader, bytes, (size_t)n) == REDIS_OK;
    return is_stored ? ERROR_NONE : error_set(error, ERROR_NOMEM, "out of memory");
}

/* --- commands and replies --------------------------------------------------------------------- */

void redis_client_add(struct redis_client *client, size_t argc, const struct slice *argv) {
    resp_write_array(&client->out, argc);
    for (size_t i = 0; i < argc; i++) {
        resp_write_bulk(&client->out, argv[i]);
    }
}

void redis_client_add_text(struct redis_client *client, const char *words) {
    struct slice argv[16];
    size_t argc = 0;
    while (*words != '\0') {
        size_t size = strcspn(words, " ");
        argv[argc++] = slice_make(words, size);
        words += size + (words[size] == ' ');
    }
    redis_client_add(client, argc, argv);
}

/* Takes a reply from the input buffer. *reply is NULL if none is complete. */
static enum error_code parse_reply(struct redis_client *client, redisReply **reply,
                                   struct error *error) {
    redisReader *reader = client->context->reader;
    enum tls_status status = TLS_MORE;
    char bytes[CHUNK_SIZE];
    size_t size;
    while (client->tls != NULL &&
           (status = tls_read(client->tls, bytes, sizeof bytes, &size)) == TLS_OK) {
        (void)redisReaderFeed(reader, bytes, size); /* The reader remembers a failure. */
    }
    void *taken = NULL;
    if (redisReaderGetReply(reader, &taken) != REDIS_OK) {
        return error_set(error, ERROR_IO, "not a Redis server: %s", reader->errstr);
    }
    *reply = taken;
    return taken != NULL || status == TLS_MORE ? ERROR_NONE : fail_io(0, error);
}

enum error_code redis_client_reply(struct redis_client *client, redisReply **reply,
                                   struct error *error) {
    *reply = NULL;
    enum error_code code = send_all(client, error);
    while (code == ERROR_NONE) {
        code = parse_reply(client, reply, error);
        if (code != ERROR_NONE || *reply != NULL) {
            break;
        }
        code = receive(client, error);
    }
    if (*reply != NULL && (*reply)->type == REDIS_REPLY_ERROR) {
        struct slice text = redis_text(*reply);
        client->is_misrouted |= slice_has_prefix(text, "MOVED ") ||
                                slice_has_prefix(text, "ASK ") ||
                                slice_has_prefix(text, "CLUSTERDOWN ");
    }
    client->is_lost |= code != ERROR_NONE;
    return code;
}

enum error_code redis_client_poll(struct redis_client *client, int wait_ms, redisReply **reply,
                                  struct error *error) {
    struct pollfd handle = {.fd = client->context->fd, .events = POLLIN};
    *reply = NULL;
    enum error_code code = send_all(client, error);
    code = code == ERROR_NONE ? parse_reply(client, reply, error) : code;
    while (code == ERROR_NONE && *reply == NULL && poll(&handle, 1, wait_ms) > 0) {
        code = receive(client, error);
        code = code == ERROR_NONE ? parse_reply(client, reply, error) : code;
    }
    client->is_lost |= code != ERROR_NONE;
    return code;
}

enum error_code redis_client_call(struct redis_client *client, const char *words,
                                  redisReply **reply, struct error *error) {
    redis_client_add_text(client, words);
    enum error_code code = redis_client_reply(client, reply, error);
    if (code == ERROR_NONE && (*reply)->type == REDIS_REPLY_ERROR) {
        code = error_set(error, ERROR_GENERIC, "%s", (*reply)->str);
        freeReplyObject(*reply);
        *reply = NULL;
    }
    return code;
}

/* --- open and close --------------------------------------------------------------------------- */

static enum error_code expect_ok(struct redis_client *client, struct error *error) {
    redisReply *reply = NULL;
    enum error_code code = redis_client_reply(client, &reply, error);
    if (code == ERROR_NONE && reply->type == REDIS_REPLY_ERROR) {
        code = error_set(error, ERROR_NOAUTH, "%s", reply->str);
    }
    freeReplyObject(reply);
    return code;
}

static enum error_code log_in(struct redis_client *client, const struct redis_url *url,
                              struct error *error) {
    struct slice words[3] = {slice_of("AUTH"), slice_of(url->user), slice_of(url->password)};
    char database[32];
    enum error_code code = ERROR_NONE;
    if (url->password[0] != '\0') {
        bool has_user = url->user[0] != '\0';
        words[1] = has_user ? words[1] : words[2];
        redis_client_add(client, has_user ? 3 : 2, words);
        code = expect_ok(client, error);
    }
    if (code == ERROR_NONE && url->db != 0) {
        snprintf(database, sizeof database, "SELECT %" PRIu32, url->db);
        redis_client_add_text(client, database);
        code = expect_ok(client, error);
    }
    return code;
}

static enum error_code set_context(struct redis_client *client, redisContext *context,
                                   struct error *error) {
    redisFree(client->context);
    client->context = context;
    if (context == NULL) {
        return error_set(error, ERROR_NOMEM, "out of memory");
    }
    return context->err == 0 && redisSetTimeout(context, connect_timeout) == REDIS_OK
               ? ERROR_NONE
               : error_set(error, ERROR_IO, "cannot connect: %s", context->errstr);
}

/* Tries every address of the host, because hiredis gives up when the first one refuses. */
static enum error_code connect_host(struct redis_client *client, const struct redis_url *url,
                                    struct error *error) {
    struct addrinfo *addresses = NULL;
    int result =
        getaddrinfo(url->host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &addresses);
    if (result != 0) {
        return error_set(error, ERROR_IO, "cannot connect: %s", gai_strerror(result));
    }
    enum error_code code = ERROR_IO;
    for (struct addrinfo *at = addresses; at != NULL && code != ERROR_NONE; at = at->ai_next) {
        char ip[NI_MAXHOST] = "";
        (void)getnameinfo(at->ai_addr, at->ai_addrlen, ip, sizeof ip, NULL, 0, NI_NUMERICHOST);
        code = set_context(client, redisConnectWithTimeout(ip, url->port, connect_timeout), error);
    }
    freeaddrinfo(addresses);
    return code;
}

/* With TLS 1.3, a client learns only from its first read that the server has rejected it. */
static bool is_answered(struct redis_client *client) {
    redisReply *reply = NULL;
    enum error_code code = redis_client_call(client, "PING", &reply, NULL);
    freeReplyObject(reply);
    return code == ERROR_NONE || code == ERROR_GENERIC;
}

static enum error_code start_tls(struct redis_client *client, const struct redis_url *url,
                                 struct error *error) {
    char message[256] = "out of memory";
    const struct ikv_options options = {.ca_file = (char *)url->ca_file,
                                        .tls_name = (char *)url->tls_name,
                                        .cert_file = (char *)url->cert_file,
                                        .key_file = (char *)url->key_file};
    client->tls_context = tls_context_new(&options, message, sizeof message);
    client->tls = client->tls_context != NULL ? tls_new(client->tls_context, url->host) : NULL;
    if (client->tls == NULL) {
        return error_set(error, ERROR_INVALID, "TLS: %s", message);
    }
    enum tls_status status;
    do {
        status = tls_handshake(client->tls);
    } while (send_all(client, NULL) == ERROR_NONE && status == TLS_MORE &&
             receive(client, NULL) == ERROR_NONE);
    if (status == TLS_OK && is_answered(client)) {
        return ERROR_NONE;
    }
    struct tls_cause cause = tls_cause(client->tls);
    if (cause.is_certificate) {
        return error_set(error, ERROR_IO,
                         "TLS: the server's certificate: %s; name the CA to trust with "
                         "--source-ca-file or SSL_CERT_FILE",
                         cause.text);
    }
    return error_set(error, ERROR_IO,
                     "TLS: %s; %sthe server may require %s client certificate (--source-cert-file "
                     "and --source-key-file)",
                     cause.text != NULL ? cause.text : "handshake failed",
                     status == TLS_OK ? "" : "the port may not use TLS, or ",
                     url->cert_file != NULL ? "another" : "a");
}

enum error_code redis_client_open(struct redis_client *client, const struct redis_url *url,
                                  struct error *error) {
    *client = (struct redis_client){0};
    if (url->is_socket && strlen(url->host) > UNIX_PATH_LENGTH) { /* hiredis would truncate it */
        return error_set(error, ERROR_INVALID,
                         "the Unix socket path is too long (at most 107 bytes)");
    }
    enum error_code code =
        url->is_socket
            ? set_context(client, redisConnectUnixWithTimeout(url->host, connect_timeout), error)
            : connect_host(client, url, error);
    code = code == ERROR_NONE && url->has_tls ? start_tls(client, url, error) : code;
    code = code == ERROR_NONE ? log_in(client, url, error) : code;
    if (code == ERROR_NONE) {
        (void)redisSetTimeout(client->context, (struct timeval){.tv_sec = REDIS_CLIENT_TIMEOUT_S});
    }
    return code;
}

void redis_client_close(struct redis_client *client) {
    tls_free(client->tls);
    tls_context_free(client->tls_context);
    redisFree(client->context);
    buffer_free(&client->out);
    *client = (struct redis_client){0};
}
