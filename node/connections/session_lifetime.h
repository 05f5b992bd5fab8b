/* Creates and frees sessions, together with their limits, replies and subscriptions. */
#pragma once

#include "node/sessions/host.h"

void session_host_init(struct session_host *host, const struct session_limits *limits,
                       const struct session_port *port);

/* `wake` is called, never from within another call on this session, when an operation completed:
 * there may be output, or session_resume() has work. `peer` and `local` are addresses for humans.
 */
struct session *session_new(struct session_host *host, const char *peer, const char *local,
                            void (*wake)(void *data), void *data);
/* Operations under way complete into nothing. */
void session_free(struct session *session);
