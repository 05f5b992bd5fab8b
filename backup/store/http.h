/* A blocking HTTP client. It loads libcurl on first use. */
#pragma once

#include "backup/store/stream.h"

/* An object metadata header that identifies the upload which created the object. */
#define HTTP_UPLOAD_MARKER "x-amz-meta-upload"

struct http; /* a reusable connection */

enum { HTTP_HEADER_SIZE = 128 };

struct http_request {
    const char *method;
    const char *url;
    const char *const *headers; /* "Name: value" */
    unsigned n_headers;
    struct slice body;
    struct pace pace;
    unsigned idle_timeout_s; /* idle timeout; 0 selects one minute */
    struct sink *to;         /* receives a 2xx body; if NULL, the body is buffered */
};

struct http_answer {
    long status;          /* 0 if no response arrived */
    struct buffer answer; /* the body, up to 8 MiB; the caller frees it */
    char etag[HTTP_HEADER_SIZE];
    char mark[HTTP_HEADER_SIZE]; /* the header HTTP_UPLOAD_MARKER */
    bool has_version;            /* the bucket keeps versions of this file */
    enum error_code sink_code;   /* error from the sink, which must not be retried */
};

/* If `ca_file` is NULL, the system's CAs are used. */
enum error_code store_http_open(struct http **http, const char *ca_file, struct error *error);
void store_http_close(struct http *http);

/* Sends a request. Returns ERROR_NONE for a complete response with any status, the sink's error if
 * it failed, and ERROR_IO otherwise. */
enum error_code store_http_send(struct http *http, const struct http_request *request,
                                struct http_answer *answer, struct error *error);
