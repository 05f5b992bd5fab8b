/* A parsed request, and functions that interpret its query and headers. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* The slices point into the parser's memory. */
struct http_request {
    struct slice method;
    struct slice path;  /* still percent-encoded */
    struct slice query; /* the text after the question mark */
    struct slice host;
    struct slice origin; /* empty if the header is absent */
    struct slice authorization;
    struct slice if_match;
    struct slice if_none_match;
    struct slice accept_encoding;
    struct slice content_type;
    struct slice content_encoding;
    struct slice content_range;
    struct slice last_event_id;
    struct slice transfer_encoding;
    struct slice forwarded_for;
    struct slice project; /* X-Invoke-KV-Project */
    struct slice upstash_encoding;
    struct slice upstash_format;
    bool has_csrf_header; /* X-Invoke-KV: other sites cannot send it */
    bool keeps_alive;
    bool is_http_1_0; /* HTTP/1.0, which has no chunked encoding */
    bool has_bare_lf; /* its lines end in LF alone */
    bool expects_continue;
    bool is_chunked;
    bool has_length;
    uint64_t length; /* of the body */
};

/* Removes spaces and tabs from both ends. */
struct slice http_trim(struct slice text);
/* Appends the decoded bytes, or nothing if an escape is invalid. In a query, + is a space. */
bool http_percent_decode(struct slice text, bool is_query, struct buffer *out);

/* Returns false unless the Authorization header has this scheme, such as "Bearer". */
bool http_request_credential(const struct http_request *request, const char *scheme,
                             struct slice *credential);
bool http_request_has_body(const struct http_request *request);
/* Returns whether the Content-Encoding is gzip. */
bool http_request_is_gzip(const struct http_request *request);
bool http_request_is(const struct http_request *request, const char *method);
/* Returns whether an Accept-Encoding header allows gzip. */
bool http_accepts_gzip(struct slice accept_encoding);

/* Consumes the next parameter without decoding it. Returns false at the end of the query. */
bool http_query_next(struct slice *rest, struct slice *name, struct slice *value);
/* Finds the first parameter with this name, and does not decode its value. */
bool http_query_find(struct slice query, const char *name, struct slice *value);
/* Appends the decoded value of the first parameter with this name. Returns false, and appends
 * nothing, if the parameter is absent or has an invalid escape. */
bool http_query_get(struct slice query, const char *name, struct buffer *out);
/* Returns whether the parameter is present, with or without a value. */
bool http_query_has(struct slice query, const char *name);
