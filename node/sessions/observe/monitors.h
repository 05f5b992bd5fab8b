/* The receiving side of MONITOR. A monitor repeatedly collects its taps on all nodes (taps.h),
 * checks that its token is still valid, and only then sends the commands to its client. Event loop
 * only. */
#pragma once

#include "node/sessions/state/session.h"

/* How a monitor reaches its client. */
struct monitor_port {
    struct buffer *(*begin_push)(struct session *session);
    void (*end_push)(struct session *session);
    void (*drop)(struct session *session, const char *reason);
};

/* Gives the session a monitor, and appends the argument of the query that opens its taps. */
void monitor_prepare(struct session *session, const struct monitor_port *port, struct buffer *arg);
/* Takes the result of that query. Returns false, and ends the monitor, if a tap is not open. */
bool monitor_start(struct session *session, const struct result *result);
/* Ends the session's monitor, if it has one. */
void monitor_end(struct session *session);

void monitors_tick(struct session_host *host, uint64_t now_ms);
/* No session or operation may be left. */
void monitors_free(struct session_host *host);
