/* Decides whether the client of a blocking command is still there after it has closed its side.
 *
 * A half-close looks like a disconnection, and normally counts as one. A client that has sent a
 * long batch may rely on getting its responses, as it did from earlier releases. Such a client is
 * probed with the first bytes of the status line, which are the same in every response. A closed
 * socket answers them with a reset, and a half-closed one with an acknowledgment. */
#include "node/http/server/http_internal.h"
#include "os/clock.h"

/* No event reports an acknowledgment, so the request polls: often at first, and then each second.
 */
enum { FAST_POLLING_MS = 500, ACKNOWLEDGE_MS = 30000 };

static bool is_connected(const struct http_socket *socket) {
    return !socket->is_broken && !http_socket_is_reset(socket);
}

bool http_client_is_waiting(struct exchange *exchange) {
    const struct http_socket *socket = &exchange->connection->socket;
    if (!http_socket_has_peer_closed(socket)) {
        return !socket->is_broken;
    }
    if (!http_socket_has_long_batch(socket)) {
        return false;
    }
    if (!exchange->streams && exchange->early_bytes == 0) {
        http_send_early_byte(exchange);
    }
    return is_connected(socket);
}

bool http_half_closed_client_reads(struct exchange *exchange) {
    const struct http_socket *socket = &exchange->connection->socket;
    if (exchange->streams || !http_socket_has_long_batch(socket)) {
        return false;
    }
    uint64_t start_ms = clock_coarse_ms();
    http_memory_update_body(exchange);
    http_send_early_byte(exchange);
    while (is_connected(socket) && !http_socket_is_acknowledged(socket)) {
        uint64_t now_ms = clock_coarse_ms();
        if (now_ms < start_ms + FAST_POLLING_MS) {
            http_loop_check_deadlines_soon(exchange->http);
        }
        uint64_t due_ms = now_ms + 1;
        bool is_canceled =
            !http_wait_evictably(exchange->connection, due_ms) && clock_coarse_ms() < due_ms;
        if (is_canceled || now_ms >= start_ms + ACKNOWLEDGE_MS) {
            return false;
        }
    }
    return is_connected(socket);
}
