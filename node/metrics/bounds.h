/* Counts how often clients reach each limit, and rate-limits the log messages about it.
 *
 * The names are stable, because they appear in /metrics and INFO (docs/configuration.md). Event
 * loop only. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum bound {
    BOUND_CONNECTIONS,         /* max_connections: the connection was refused */
    BOUND_PROJECT_CONNECTIONS, /* max_connections_per_project: the command was refused */
    BOUND_REQUEST_RATE,        /* requests_per_second: the command was refused */
    BOUND_REQUEST_SIZE,        /* max_value: the command was refused */
    BOUND_INPUT,               /* memory for partial commands: the connection was closed */
    BOUND_INFLIGHT,            /* max_memory_inflight: the command was refused */
    BOUND_MEMORY,              /* max_memory: a command or large partial command was refused */
    BOUND_IDLE,                /* idle_timeout_ms: the connection was closed */
    BOUND_RECEIVE,             /* receive_timeout_ms: the connection was closed */
    BOUND_SEND,                /* send_timeout_ms: the connection was closed */
    BOUND_DESCRIPTORS,         /* no free file descriptors: new connections had to wait */
    BOUND_OUTPUT, /* a project's unsent replies: a read waited, or a connection was closed */
    BOUNDS
};

enum { BOUNDS_LOG_INTERVAL_MS = 10000 };

struct bounds {
    uint64_t reached[BOUNDS];
    uint64_t logged_ms[BOUNDS]; /* 0 if never */
};

/* Returns a name such as "connections" or "request_rate". */
const char *bound_name(enum bound bound);

/* Adds `times` to the counter. Returns true if a log message is due. */
bool bounds_note(struct bounds *bounds, enum bound bound, uint64_t times, uint64_t now_ms);
