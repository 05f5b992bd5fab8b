/* The head of a request over HTTP/1, and its query: what anybody who reaches the port may send.
 * Strict where readers could disagree: line ends are all CR LF, or all LF as scripts write them; no
 * folded lines, no second Host or length. Source: RFC 9112. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* Slices point into the head. */
struct http_request {
    struct slice method;
    struct slice path;  /* with its percents */
    struct slice query; /* behind the question mark */
    struct slice host;
    struct slice origin; /* empty: no such header */
    struct slice authorization;
    struct slice if_match;
    struct slice if_none_match;
    struct slice accept_encoding;
    struct slice content_type;
    struct slice last_event_id;
    bool has_mark; /* X-Invoke-KV: other sites cannot send it */
    bool keeps_alive;
    bool is_old;  /* HTTP/1.0: knows no chunks */
    bool is_bare; /* its lines end in LF alone */
    bool expects_continue;
    bool has_length;
    uint64_t length; /* of the body */
};

/* Bytes of the head that `input` begins with, up to and with the empty line; 0: there is more to
 * come. `from`: so many bytes were searched before. */
size_t http_head_size(struct slice input, size_t from);

/* 0, or the status to refuse it with; *reason then says why. */
unsigned http_request_parse(struct slice head, struct http_request *request, const char **reason);

bool http_request_is(const struct http_request *request, const char *method);
/* Whether an Accept-Encoding takes gzip. */
bool http_accepts_gzip(struct slice accept_encoding);

/* Cuts the next parameter off, as it stands there; false at the end. */
bool http_query_next(struct slice *rest, struct slice *name, struct slice *value);
/* Appends the decoded value of the first parameter of that name. False, with nothing appended, when
 * there is none, or its percents are no bytes. */
bool http_query_get(struct slice query, const char *name, struct buffer *out);
/* Whether there is one, whatever its value. */
bool http_query_has(struct slice query, const char *name);
