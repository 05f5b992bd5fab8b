/* Builds the responses of /livez, /readyz and /metrics. The method, path and query are untrusted
 * input. No I/O. */
#pragma once

#include "base/bytes.h"

struct metrics_process;
struct status;

enum http_page {
    HTTP_PAGE_LIVE,
    HTTP_PAGE_READY,
    HTTP_PAGE_METRICS,
    HTTP_PAGE_UNKNOWN,    /* 404 */
    HTTP_PAGE_NOT_ALLOWED /* 405: the method is neither GET nor HEAD */
};

struct http_reply {
    unsigned status;
    const char *type;      /* content type */
    const char *allow;     /* the Allow header, or NULL */
    uint64_t version;      /* the key's version for the ETag header, or 0 */
    bool is_gzip;          /* the body is compressed */
    struct buffer headers; /* additional header lines with CR LF; the caller frees them */
    struct buffer body;    /* the caller frees it */
};

/* Maps a request to its page. */
enum http_page http_page_find(struct slice method, struct slice path);

/* These fill a zeroed *reply. `format` is the query parameter or NULL; only "json" selects JSON. */
void http_page_write_ready(const struct status *status, const char *format, bool is_cluster_wide,
                           struct http_reply *reply);
void http_page_write_metrics(const struct status *status, const struct metrics_process *process,
                             struct http_reply *reply);
/* Writes any page other than HTTP_PAGE_READY and HTTP_PAGE_METRICS. */
void http_page_write_fixed(enum http_page page, struct http_reply *reply);
