#include "node/http/server/request.h"

#include <string.h>

#include "base/number.h"

struct slice http_trim(struct slice text) {
    while (text.size > 0 && (text.data[0] == ' ' || text.data[0] == '\t')) {
        text = slice_make(text.data + 1, text.size - 1);
    }
    while (text.size > 0 && (text.data[text.size - 1] == ' ' || text.data[text.size - 1] == '\t')) {
        text.size--;
    }
    return text;
}

/* --- the query -------------------------------------------------------------------------------- */

bool http_percent_decode(struct slice text, bool is_query, struct buffer *out) {
    size_t start = out->size;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = is_query && text.data[i] == '+' ? ' ' : text.data[i];
        if (c == '%') {
            int escaped = number_hex_byte(text, i + 1);
            if (escaped < 0) {
                out->size = start;
                return false;
            }
            c = (uint8_t)escaped;
            i += 2;
        }
        buffer_put_u8(out, c);
    }
    return true;
}

bool http_query_next(struct slice *rest, struct slice *name, struct slice *value) {
    while (rest->size > 0) {
        struct slice part;
        if (!slice_try_cut(rest, '&', &part)) {
            part = *rest;
            rest->size = 0;
        }
        *value = part;
        if (!slice_try_cut(value, '=', name)) {
            *name = part;
            value->size = 0;
        }
        if (part.size > 0) {
            return true;
        }
    }
    return false;
}

bool http_query_find(struct slice query, const char *name, struct slice *value) {
    struct slice key, text;
    while (http_query_next(&query, &key, &text)) {
        if (slice_equal(key, slice_of(name))) {
            *value = text;
            return true;
        }
    }
    return false;
}

bool http_query_get(struct slice query, const char *name, struct buffer *out) {
    struct slice value;
    return http_query_find(query, name, &value) && http_percent_decode(value, true, out);
}

bool http_query_has(struct slice query, const char *name) {
    struct slice value;
    return http_query_find(query, name, &value);
}

/* --- headers ---------------------------------------------------------------------------------- */

/* A client rejects an encoding with q=0. */
static bool is_refused(struct slice parameter) {
    struct slice name;
    if (!slice_try_cut(&parameter, '=', &name) || !slice_equal_nocase(http_trim(name), "q")) {
        return false;
    }
    parameter = http_trim(parameter);
    for (size_t i = 0; i < parameter.size; i++) {
        if (parameter.data[i] != '0' && parameter.data[i] != '.') {
            return false;
        }
    }
    return parameter.size > 0;
}

static bool is_gzip(struct slice coding) {
    return slice_equal_nocase(coding, "gzip") || slice_equal_nocase(coding, "x-gzip");
}

bool http_request_is_gzip(const struct http_request *request) {
    return is_gzip(request->content_encoding);
}

bool http_accepts_gzip(struct slice accept_encoding) {
    bool accepts_wildcard = false;
    bool is_last = accept_encoding.size == 0;
    while (!is_last) {
        struct slice part, name;
        is_last = !slice_try_cut(&accept_encoding, ',', &part);
        part = is_last ? accept_encoding : part;
        bool has_quality = slice_try_cut(&part, ';', &name);
        name = http_trim(has_quality ? name : part);
        bool is_accepted = !has_quality || !is_refused(part);
        if (is_gzip(name)) {
            return is_accepted;
        }
        accepts_wildcard = accepts_wildcard || (is_accepted && slice_equal(name, slice_of("*")));
    }
    return accepts_wildcard;
}

bool http_request_is(const struct http_request *request, const char *method) {
    return slice_equal(request->method, slice_of(method));
}

bool http_request_has_body(const struct http_request *request) {
    return request->length > 0 || request->is_chunked;
}

bool http_request_credential(const struct http_request *request, const char *scheme,
                             struct slice *credential) {
    *credential = request->authorization;
    struct slice name;
    return slice_try_cut(credential, ' ', &name) && slice_equal_nocase(name, scheme);
}
