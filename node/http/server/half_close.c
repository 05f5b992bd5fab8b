/* Decides whether the client of a blocking command is still there after it has closed its side.
 *
 * A half-close looks like a disconnection, and normally counts as one. Earlier releases did not see
 * it behind a long batch, so the sender of such a batch may rely on getting its responses. Only
 * that client is probed, with the first bytes of the status line, which are the same in every
 * response. A closed socket answers them with a reset. The exception is no wider, because a proxy
 * can accept the bytes for a client that has left. */
#include "node/http/server/http_internal.h"
#include "os/clock.h"

/* A socket with unread input is reset when it closes, so a full window only delays the probe of a
 * client that is still there. */
enum { PROBE_WAIT_MS = 1000 };

static bool is_connected(const struct http_socket *socket) {
    return !socket->is_broken && !http_socket_is_reset(socket);
}

static void send_probe(struct exchange *exchange) {
    exchange->connection->socket.is_probed = true;
    http_send_early_byte(exchange);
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
        send_probe(exchange);
    }
    return is_connected(socket);
}

/* No event reports an acknowledgment or a reset, so the request polls. A canceled wait must not
 * withhold the response, because a session that has ended cannot return the elements. */
static void await_probe(struct http_connection *connection) {
    uint64_t until_ms = clock_coarse_ms() + PROBE_WAIT_MS;
    while (is_connected(&connection->socket) && !http_socket_is_acknowledged(&connection->socket)) {
        uint64_t due_ms = clock_coarse_ms() + 1;
        fiber_request_frequent_checks(due_ms);
        bool is_canceled = !http_wait_evictably(connection, due_ms) && clock_coarse_ms() < due_ms;
        if (is_canceled || due_ms > until_ms) {
            return;
        }
    }
}

bool http_confirm_recipient(struct exchange *exchange) {
    struct http_connection *connection = exchange->connection;
    struct http_socket *socket = &connection->socket;
    if (!http_socket_has_peer_closed(socket)) {
        return !socket->is_broken;
    }
    if (socket->is_broken || !http_socket_has_long_batch(socket)) {
        return false;
    }
    if (!exchange->streams) {
        http_memory_update_body(exchange);
        send_probe(exchange);
        await_probe(connection);
    }
    return is_connected(socket);
}
