/* What a request over HTTP is answered: the part of node/http/http.c without sockets and
 * threads.
 *
 * Method, path and query come from anybody who reaches the address. Pure. */
#pragma once

#include "base/bytes.h"

struct metrics_process;
struct status;

enum http_page {
    HTTP_PAGE_LIVE,
    HTTP_PAGE_READY,
    HTTP_PAGE_METRICS,
    HTTP_PAGE_UNKNOWN,    /* 404 */
    HTTP_PAGE_NOT_ALLOWED /* 405: another method than GET and HEAD */
};

struct http_reply {
    unsigned status;
    const char *type;      /* content type */
    const char *allow;     /* methods for the header Allow, NULL: none */
    uint64_t version;      /* of a key, for the header ETag; 0: none */
    bool is_gzip;          /* the body is compressed */
    struct buffer headers; /* more of them, each with its line's end; the caller's to free */
    struct buffer body;    /* as well */
};

/* Which page is asked for. */
enum http_page http_page_find(struct slice method, struct slice path);

/* Fill a zeroed *reply. `format`: what the query says, NULL when it does not; "json" or text. */
void http_page_write_ready(const struct status *status, const char *format, bool is_cluster_wide,
                           struct http_reply *reply);
void http_page_write_metrics(const struct status *status, const struct metrics_process *process,
                             struct http_reply *reply);
/* Any of the others. */
void http_page_write_fixed(enum http_page page, struct http_reply *reply);
