/* Carries commands from the HTTP thread to sessions on the main loop, and their replies back.
 *
 * A tunnel is an in-memory RESP connection. Its session is an ordinary one, so the permissions and
 * limits of Redis clients apply, and it counts against max_connections. Each thread wakes the other
 * at most once per loop iteration, however many tunnels have data. */
#pragma once

#include <uv.h>

#include "node/http/server/pass.h"
#include "node/machine/codec/receipt.h"

struct bridge;
struct tunnel;
struct listener;
struct session_host;

/* --- main loop --- */

/* `http_wakeup` belongs to the HTTP thread. Its callback must call bridge_deliver(). */
struct bridge *bridge_open(uv_loop_t *loop, struct listener *listener,
                           struct session_host *sessions, uv_async_t *http_wakeup);
/* Refuses new commands, and ends the remaining sessions after `grace_ms`. */
void bridge_drain(struct bridge *bridge, uint64_t grace_ms);
/* The HTTP thread must have exited. The bridge is freed in a later loop iteration. */
void bridge_close(struct bridge *bridge);

/* --- HTTP thread --- */

/* Wakes the main loop if any tunnel has changed. Call it once per iteration. */
void bridge_flush(struct bridge *bridge);
/* Wakes the fibers whose tunnels have replies. */
void bridge_deliver(struct bridge *bridge);

enum tunnel_state {
    TUNNEL_OPEN,
    TUNNEL_REFUSED, /* no command ran: the node is stopping or has reached max_connections */
    TUNNEL_ENDED    /* commands without a reply may have run */
};

/* Opens a tunnel for the current fiber. The session starts authenticated as `who`. See
 * struct session for the two flags. */
struct tunnel *tunnel_open(struct bridge *bridge, const struct identity *who, const char *peer,
                           bool is_one_request, bool is_connection_exempt);
/* Takes the commands, and acknowledges the replies received so far. Until then they count as unsent
 * output of the session, which passes the backpressure of a slow client on. */
void tunnel_send(struct tunnel *tunnel, struct buffer *commands);
/* Appends the replies that have arrived. */
enum tunnel_state tunnel_receive(struct tunnel *tunnel, struct buffer *replies);
/* Charges the project for `bytes` of a response that waits for its client, until the next call.
 * Returns false if the project holds too much, and this response has to be abandoned. */
bool tunnel_charge(struct tunnel *tunnel, size_t bytes);
/* Whether the replies may contain popped elements. The tunnel should then stay open until the fate
 * of the response has been set. Accepts NULL. */
bool tunnel_awaits_delivery(const struct tunnel *tunnel);
void tunnel_set_delivery(struct tunnel *tunnel, enum delivery delivery);
void tunnel_close(struct tunnel *tunnel);
