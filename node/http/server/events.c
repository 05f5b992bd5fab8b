/* Responses that relay a session's pushes as server-sent events. */
#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum {
    HEARTBEAT_MS = 15000, /* proxies close a silent response, nginx after a minute */
    PROBE_MS = 500
};

bool http_begin_events(struct exchange *exchange) {
    if (!http_become_stream(exchange)) {
        return false;
    }
    exchange->reply.status = 200;
    exchange->reply.type = "text/event-stream";
    buffer_put_text(&exchange->reply.headers, "X-Accel-Buffering: no\r\n");
    http_begin_stream(exchange);
    return true;
}

bool http_await_event(struct exchange *exchange, uint64_t until_ms, struct slice *push) {
    const struct http_socket *socket = &exchange->connection->socket;
    uint64_t sent_ms = clock_coarse_ms();
    while (!link_receive(&exchange->link, 0, push)) {
        uint64_t now_ms = clock_coarse_ms();
        if (exchange->link.state != TUNNEL_OPEN || socket->is_broken || now_ms >= until_ms) {
            return false;
        }
        /* A client that has ended its input may still read. Only a write shows whether it does. */
        uint64_t due_ms = sent_ms + (socket->has_ended ? PROBE_MS : HEARTBEAT_MS);
        if (now_ms >= due_ms) {
            sent_ms = now_ms;
            (void)http_stream(exchange, slice_of(":\n\n"));
        } else if (!http_wait_evictably(exchange->connection, due_ms) &&
                   clock_coarse_ms() < due_ms) {
            return false; /* the wait was canceled */
        }
    }
    return true;
}
