/* One HTTP request at a time, by libcurl, which is loaded when it is first needed. */
#pragma once

#include "backup/store/stream.h"

/* What says of a file by which upload it came. */
#define HTTP_MARK "x-amz-meta-upload"

struct http; /* a connection that is used again */

enum { HTTP_HEADER_SIZE = 128 };

struct http_request {
    const char *method;
    const char *url;
    const char *const *headers; /* "Name: value" */
    unsigned n_headers;
    struct slice body;
    struct pace pace;
    unsigned silence_s; /* without a byte for so long it fails; 0: a minute */
    struct sink *to;    /* what gets the contents of a good answer; NULL: `answer` */
};

struct http_answer {
    long status;          /* 0: there was none */
    struct buffer answer; /* at most 8 MiB; the caller frees it */
    char etag[HTTP_HEADER_SIZE];
    char mark[HTTP_HEADER_SIZE]; /* the header HTTP_MARK */
    bool has_version;            /* the bucket keeps versions of this file */
    enum error_code sink_code;   /* `to` refused, which no other attempt will change */
};

/* `ca_file` may be NULL: the system's authorities. */
enum error_code store_http_open(struct http **http, const char *ca_file, struct error *error);
void store_http_close(struct http *http);

/* ERROR_NONE with whatever status; ERROR_IO when there was no whole answer; or the sink's error. */
enum error_code http_ask(struct http *http, const struct http_request *request,
                         struct http_answer *answer, struct error *error);
