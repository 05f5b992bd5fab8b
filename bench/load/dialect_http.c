/* HTTP/1.1 with keep-alive: the Upstash REST protocol, and /api/v1/value. */
#include <stdlib.h>

#include "base/json.h"
#include "bench/load/dialect.h"

static unsigned greet(struct buffer *out, const char *token) {
    (void)out;
    (void)token;
    return 0;
}

static void end_head(struct buffer *out, size_t body_size) {
    buffer_put_text(out, "\r\nHost: 127.0.0.1\r\nContent-Length: ");
    buffer_put_decimal(out, body_size);
    buffer_put_text(out, "\r\n\r\n");
}

static void ask_rest(struct buffer *out, const struct request *request) {
    static struct buffer body;
    buffer_assign(&body, slice_of(request->is_get ? "[\"get\"," : "[\"set\","));
    json_append_string(&body, slice_make(request->key, KEY_SIZE));
    if (!request->is_get) {
        buffer_put_u8(&body, ',');
        json_append_string(&body, request->value);
    }
    buffer_put_u8(&body, ']');
    buffer_put_text(out, "POST / HTTP/1.1\r\nContent-Type: application/json\r\n"
                         "Upstash-Encoding: base64\r\nAuthorization: Bearer default:");
    buffer_put_text(out, request->token);
    end_head(out, body.size);
    buffer_append_slice(out, buffer_slice(&body));
}

static void ask_api(struct buffer *out, const struct request *request) {
    static struct buffer basic;
    if (basic.size == 0) {
        struct buffer login = {0};
        buffer_printf(&login, "default:%s", request->token);
        base64_encode(buffer_slice(&login), &basic);
        buffer_free(&login);
    }
    struct slice body = request->is_get ? slice_of("") : request->value;
    buffer_put_text(out, request->is_get ? "GET" : "PUT");
    buffer_put_text(out, " /api/v1/value?project=default&key=");
    buffer_append(out, request->key, KEY_SIZE);
    buffer_put_text(out, " HTTP/1.1\r\nX-Invoke-KV: 1\r\nAuthorization: Basic ");
    buffer_append_slice(out, buffer_slice(&basic));
    end_head(out, body.size);
    buffer_append_slice(out, body);
}

/* Returns 0 if the response is incomplete. The server sends Content-Length as the last header. */
static size_t response_size(struct slice in) {
    const char *start = (const char *)in.data;
    const char *end = in.size > 0 ? memmem(start, in.size, "\r\n\r\n", 4) : NULL;
    const char *length = end != NULL ? memrchr(start, ' ', (size_t)(end - start)) : NULL;
    size_t size = length != NULL ? (size_t)(end - start) + 4 + strtoul(length, NULL, 10) : 0;
    return size <= in.size ? size : 0;
}

static enum error_code take(struct slice in, size_t *used, uint64_t *n, struct buffer *out,
                            struct error *error) {
    (void)out;
    size_t size;
    *used = 0;
    while ((size = response_size(slice_make(in.data + *used, in.size - *used))) > 0) {
        struct slice response = slice_make(in.data + *used, size);
        if (!slice_has_prefix(response, "HTTP/1.1 200 ") ||
            slice_contains(response, "{\"result\":null}")) {
            return error_set(error, ERROR_GENERIC, "unexpected response: %.*s", (int)size,
                             (const char *)response.data);
        }
        *used += size;
        ++*n;
    }
    return ERROR_NONE;
}

const struct dialect dialect_rest = {.greet = greet, .ask = ask_rest, .take = take};
const struct dialect dialect_api = {.greet = greet, .ask = ask_api, .take = take};
