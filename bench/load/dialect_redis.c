#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "bench/load/dialect.h"
#include "protocol/resp.h"

static unsigned greet(struct buffer *out, const char *token) {
    if (token[0] == '\0') {
        return 0;
    }
    resp_write_array(out, 2);
    resp_write_bulk(out, slice_of("AUTH"));
    resp_write_bulk(out, slice_of(token));
    return 1;
}

static void ask(struct buffer *out, const struct request *request) {
    resp_write_array(out, request->is_get ? 2 : request->ttl_s > 0 ? 5 : 3);
    resp_write_bulk(out, slice_of(request->is_get ? "GET" : "SET"));
    resp_write_bulk(out, slice_make(request->key, KEY_SIZE));
    if (!request->is_get) {
        resp_write_bulk(out, request->value);
    }
    if (request->ttl_s > 0) {
        char seconds[24];
        snprintf(seconds, sizeof seconds, "%" PRId64, request->ttl_s);
        resp_write_bulk(out, slice_of("EX"));
        resp_write_bulk(out, slice_of(seconds));
    }
}

/* Finds the first reply in `in`, including array elements. The result is empty if it is
 * incomplete. */
static enum error_code next_reply(struct slice in, struct slice *answer, struct error *error) {
    size_t at = 0;
    *answer = (struct slice){0};
    for (int64_t left = 1; left > 0; left--) {
        const uint8_t *end = at < in.size ? memchr(in.data + at, '\n', in.size - at) : NULL;
        if (end == NULL) {
            return ERROR_NONE;
        }
        const char *line = (const char *)in.data + at;
        int64_t number = *line == '$' || *line == '*' ? strtoll(line + 1, NULL, 10) : 0;
        if (*line == '-' || number < 0) {
            return error_set(error, ERROR_GENERIC, "the server says: %.*s",
                             (int)((const char *)end - line - 1), line);
        }
        at = (size_t)(end - in.data) + 1;
        at += *line == '$' ? (size_t)number + 2 : 0;
        left += *line == '*' ? number : 0;
    }
    if (at <= in.size) {
        *answer = slice_make(in.data, at);
    }
    return ERROR_NONE;
}

static enum error_code take(struct slice in, size_t *used, uint64_t *n, struct buffer *out,
                            struct error *error) {
    (void)out;
    *used = 0;
    for (;;) {
        struct slice answer;
        struct slice rest = slice_make(in.data + *used, in.size - *used);
        if (next_reply(rest, &answer, error) != ERROR_NONE) {
            return error->code;
        }
        if (answer.size == 0) {
            return ERROR_NONE;
        }
        *used += answer.size;
        ++*n;
    }
}

const struct dialect dialect_redis = {.greet = greet, .ask = ask, .take = take};
