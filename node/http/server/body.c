/* Receives request bodies, which have a Content-Length or are chunked, and may be compressed. */
#include <inttypes.h>
#include <stdio.h>

#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum { RATE_MIN = 16 * 1024 /* bytes per second at which a body never times out */ };

static bool refuse(struct exchange *exchange, unsigned status, const char *code, const char *text) {
    exchange->http->api.refuse(exchange, status, code, text);
    return false;
}

static bool refuse_for_memory(struct exchange *exchange) {
    return refuse(exchange, 429, "BUSY",
                  "memory limit for request bodies reached; try again later");
}

static bool hold(struct exchange *exchange, uint64_t size) {
    return http_reserve_memory(exchange->connection, size) || refuse_for_memory(exchange);
}

static bool refuse_incomplete(struct exchange *exchange) {
    if (exchange->connection->is_evicted) {
        return refuse_for_memory(exchange);
    }
    return refuse(exchange, 400, "ERR",
                  exchange->gunzip != NULL
                      ? "the request body is not valid gzip or is truncated, or it timed out"
                      : "the request body is malformed or truncated, or it timed out");
}

static bool is_complete(const struct exchange *exchange) {
    return http_parser_state(exchange->connection->parser) == PARSER_DONE;
}

/* Waits until `out` has grown or the body is complete. */
static bool receive_raw(struct exchange *exchange, struct buffer *out, uint64_t until_ms) {
    struct http_parser *parser = exchange->connection->parser;
    struct http_socket *socket = &exchange->connection->socket;
    size_t before = out->size;
    for (;;) {
        http_socket_consume(socket,
                            http_parser_read_body(parser, buffer_slice(&socket->input), out));
        if (http_parser_state(parser) == PARSER_FAILED) {
            return false;
        }
        if (is_complete(exchange) || out->size > before) {
            return true;
        }
        http_socket_read(socket);
        if (socket->has_ended || socket->is_broken || !http_await_body(exchange, until_ms)) {
            return false;
        }
    }
}

/* Appends decoded bytes to exchange->received. It appends none only at the end of the body. */
static bool receive_more(struct exchange *exchange, uint64_t until_ms) {
    struct buffer *received = &exchange->received;
    if (exchange->gunzip == NULL) {
        return receive_raw(exchange, received, until_ms);
    }
    for (size_t before = received->size; received->size == before;) {
        fiber_yield_if_due();
        enum gunzip_state state = gunzip_read(exchange->gunzip, received);
        if (state == GUNZIP_AGAIN) {
            continue;
        }
        if (state == GUNZIP_INVALID || is_complete(exchange)) {
            return state == GUNZIP_COMPLETE;
        }
        if (!receive_raw(exchange, gunzip_input(exchange->gunzip), until_ms)) {
            return false;
        }
    }
    return true;
}

bool http_check_body(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    struct slice encoding = request->content_encoding;
    bool has_body = http_request_has_body(request);
    if (request->content_range.data != NULL && (has_body || !http_request_is(request, "GET"))) {
        return refuse(exchange, 400, "ERR",
                      "Content-Range is not supported: send the whole value, or use SETRANGE");
    }
    if (has_body && encoding.size > 0 && !http_request_is_gzip(request) &&
        !slice_equal_nocase(encoding, "identity")) {
        buffer_put_text(&exchange->reply.headers, "Accept-Encoding: gzip\r\n");
        return refuse(exchange, 415, "ERR", "the only supported Content-Encoding is gzip");
    }
    return true;
}

bool http_begin_body(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    struct http_socket *socket = &exchange->connection->socket;
    /* `curl -X PUT` without data is a mistake, not a request to store an empty value. */
    if (!request->has_length && !request->is_chunked) {
        return refuse(exchange, 411, "ERR",
                      "a request body requires Content-Length or Transfer-Encoding: chunked");
    }
    if (http_request_is_gzip(request)) {
        if (!hold(exchange, GUNZIP_MEMORY)) {
            return false;
        }
        exchange->gunzip = gunzip_new();
    }
    if (request->expects_continue && !request->is_http_1_0 && socket->input.size == 0) {
        http_socket_write(socket, slice_of("HTTP/1.1 100 Continue\r\n\r\n"));
    }
    return true;
}

ssize_t http_read_body(struct exchange *exchange, void *bytes, size_t size) {
    struct buffer *received = &exchange->received;
    if (exchange->received_at == received->size) {
        exchange->received_at = received->size = 0;
        if (!receive_more(exchange, clock_coarse_ms() + HTTP_RECEIVE_TIMEOUT_MS)) {
            return -1;
        }
        http_count_body(exchange, received->size);
    }
    size_t left = received->size - exchange->received_at;
    size = size < left ? size : left;
    if (size > 0) {
        memcpy(bytes, received->data + exchange->received_at, size);
        exchange->received_at += size;
    }
    return (ssize_t)size;
}

/* Raises the reservation `held` to `size`. */
static bool admit_size(struct exchange *exchange, uint64_t size, uint64_t max, uint64_t *held) {
    if (size > max) {
        char text[96];
        snprintf(text, sizeof text, "the body is too large: the limit is %" PRIu64 " bytes", max);
        return refuse(exchange, 413, "TOOBIG", text);
    }
    if (size <= HTTP_UNRESERVED_BYTES || size <= *held) {
        return true;
    }
    if (!hold(exchange, size - *held)) {
        return false;
    }
    *held = size;
    return true;
}

bool http_take_body(struct exchange *exchange, uint64_t max) {
    struct buffer *received = &exchange->received;
    uint64_t until_ms = clock_coarse_ms() + HTTP_RECEIVE_TIMEOUT_MS;
    uint64_t held = 0;
    uint64_t length = http_request_is_gzip(exchange->request) ? 0 : exchange->request->length;
    if (!admit_size(exchange, length, max, &held) || !http_begin_body(exchange)) {
        return false;
    }
    buffer_reserve(received, length > 0 ? length : 1);
    for (size_t before = SIZE_MAX; received->size != before;) {
        before = received->size;
        if (!receive_more(exchange, until_ms + received->size * 1000 / RATE_MIN)) {
            return refuse_incomplete(exchange);
        }
        if (!admit_size(exchange, received->size, max, &held)) {
            return false;
        }
    }
    exchange->body = buffer_slice(received);
    exchange->has_body = true;
    return true;
}
