/* Decides whether an established connection still works.
 *
 * A connection makes progress when it receives input, or when its peer acknowledges a part of a
 * backlog. If a request waits on a connection without progress, the client probes the node. A
 * connection that has long been silent must answer a PING before it carries a write, because a
 * write that is sent into a dead connection has an unknown outcome. */
#pragma once

#include "client/src/connection_state.h"

/* Call this when the timer of a ready connection expires. It may close the connection. */
void health_check(struct connection *connection);
/* Call this whenever the connection has received input. */
void health_on_input(struct connection *connection);
/* Call this before queueing a request. Returns true if the request must wait for a sign of life, in
 * which case it is routed again later. */
bool health_holds_request(struct connection *connection, struct request *request);
