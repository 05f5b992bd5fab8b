/* Counts how often clients reach each limit, and rate-limits the log messages about it.
 *
 * The names are stable, because they appear in /metrics and INFO (docs/configuration.md). Event
 * loop only. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum client_limit {
    CLIENT_LIMIT_CONNECTIONS,         /* max_connections: the connection was refused */
    CLIENT_LIMIT_PROJECT_CONNECTIONS, /* max_connections_per_project: the command was refused */
    CLIENT_LIMIT_REQUEST_RATE,        /* requests_per_second: the command was refused */
    CLIENT_LIMIT_REQUEST_SIZE,        /* max_value: the command was refused */
    CLIENT_LIMIT_INPUT,               /* memory for partial commands: the connection was closed */
    CLIENT_LIMIT_INFLIGHT,            /* max_memory_inflight: the command was refused */
    CLIENT_LIMIT_MEMORY,      /* max_memory: a command or large partial command was refused */
    CLIENT_LIMIT_IDLE,        /* idle_timeout_ms: the connection was closed */
    CLIENT_LIMIT_RECEIVE,     /* receive_timeout_ms: the connection was closed */
    CLIENT_LIMIT_SEND,        /* send_timeout_ms: the connection was closed */
    CLIENT_LIMIT_DESCRIPTORS, /* no free file descriptors: new connections had to wait */
    CLIENT_LIMIT_OUTPUT, /* a project's unsent replies: a read waited, or a connection was closed */
    CLIENT_LIMIT_KINDS
};

enum { CLIENT_LIMIT_LOG_INTERVAL_MS = 10000 };

struct bounds {
    uint64_t reached[CLIENT_LIMIT_KINDS];
    uint64_t logged_ms[CLIENT_LIMIT_KINDS]; /* 0 if never */
};

/* Returns a name such as "connections" or "request_rate". */
const char *client_limit_name(enum client_limit client_limit);

/* Adds `times` to the counter. Returns true if a log message is due. */
bool client_limit_count_hit(struct bounds *bounds, enum client_limit client_limit, uint64_t times,
                            uint64_t now_ms);
