/* Receives request bodies, which have a Content-Length or are chunked. */
#include <inttypes.h>
#include <stdio.h>

#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum { RATE_MIN = 16 * 1024 /* bytes per second at which a body never times out */ };

static bool refuse(struct exchange *exchange, unsigned status, const char *code, const char *text) {
    exchange->http->api.refuse(exchange, status, code, text);
    return false;
}

static bool is_complete(const struct exchange *exchange) {
    return http_parser_state(exchange->connection->parser) == PARSER_DONE;
}

/* Waits until exchange->received has grown or the body is complete. */
static bool receive_more(struct exchange *exchange, uint64_t until_ms) {
    struct http_parser *parser = exchange->connection->parser;
    struct http_socket *socket = &exchange->connection->socket;
    size_t before = exchange->received.size;
    for (;;) {
        http_socket_consume(socket, http_parser_read_body(parser, buffer_slice(&socket->input),
                                                          &exchange->received));
        if (http_parser_state(parser) == PARSER_FAILED) {
            return false;
        }
        if (is_complete(exchange) || exchange->received.size > before) {
            return true;
        }
        http_socket_read(socket);
        if (socket->has_ended || socket->is_broken || !fiber_wait(until_ms)) {
            return false;
        }
    }
}

bool http_begin_body(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    struct http_socket *socket = &exchange->connection->socket;
    /* `curl -X PUT` without data is a mistake, not a request to store an empty value. */
    if (!request->has_length && !request->is_chunked) {
        return refuse(exchange, 411, "ERR",
                      "a request body requires Content-Length or Transfer-Encoding: chunked");
    }
    if (request->expects_continue && !request->is_old && socket->input.size == 0) {
        http_socket_write(socket, slice_of("HTTP/1.1 100 Continue\r\n\r\n"));
    }
    return true;
}

ssize_t http_read_body(struct exchange *exchange, void *bytes, size_t size) {
    struct buffer *received = &exchange->received;
    if (exchange->received_at == received->size) {
        exchange->received_at = received->size = 0;
        if (!receive_more(exchange, clock_coarse_ms() + HTTP_RECEIVE_MS)) {
            return -1;
        }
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
    if (size <= HTTP_SMALL || size <= *held) {
        return true;
    }
    if (!http_hold(exchange->connection, size - *held)) {
        return refuse(exchange, 429, "BUSY",
                      "memory limit for request bodies reached; try again later");
    }
    *held = size;
    return true;
}

bool http_take_body(struct exchange *exchange, uint64_t max) {
    struct buffer *received = &exchange->received;
    uint64_t until_ms = clock_coarse_ms() + HTTP_RECEIVE_MS;
    uint64_t held = 0;
    if (!admit_size(exchange, exchange->request->length, max, &held) ||
        !http_begin_body(exchange)) {
        return false;
    }
    buffer_reserve(received, exchange->request->length > 0 ? exchange->request->length : 1);
    while (!is_complete(exchange)) {
        if (!receive_more(exchange, until_ms + received->size * 1000 / RATE_MIN)) {
            return refuse(exchange, 400, "ERR",
                          "the request body is malformed or truncated, or it timed out");
        }
        if (!admit_size(exchange, received->size, max, &held)) {
            return false;
        }
    }
    exchange->body = buffer_slice(received);
    exchange->has_body = true;
    return true;
}
