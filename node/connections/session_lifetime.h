/* Creates and frees sessions, together with their limits, replies and subscriptions. */
#pragma once

#include "node/sessions/host.h"

void session_host_init(struct session_host *host, const struct session_limits *limits,
                       const struct session_port *port);

/* `wake` is called when the session may have output or work for session_resume(), but never from
 * within another call on the same session. `peer` and `local` are printable addresses. */
struct session *session_new(struct session_host *host, const char *peer, const char *local,
                            void (*wake)(void *data), void *data);
/* Creates a lane of a multiplexed connection, with that connection's credential. */
struct session *session_new_lane(struct session *parent, void (*wake)(void *data), void *data);
/* The results of operations in flight are discarded. */
void session_free(struct session *session);
