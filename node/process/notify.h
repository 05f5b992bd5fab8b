/* Reports the process's state to a service manager with the sd_notify(3) protocol: datagrams of
 * `NAME=value` lines, sent to $NOTIFY_SOCKET if it is set. Send errors are ignored, because they
 * are no reason to stop a node.
 *
 * If $WATCHDOG_USEC is set, notify_tick() sends a ping twice per watchdog period. A stuck event
 * loop stops the pings, and the manager then kills the process. Times are monotonic milliseconds.
 * Not thread-safe. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>
#include <sys/un.h>

enum {
    NOTIFY_STATUS_SIZE = 256,
    NOTIFY_EXTEND_MS = 60000,      /* start timeout extension while the node is not ready */
    NOTIFY_EXTEND_EVERY_MS = 20000 /* interval between those extensions */
};

struct notify {
    int fd; /* -1 if notifications are disabled */
    struct sockaddr_un to;
    socklen_t to_size;
    uint64_t ping_every_ms; /* 0: no watchdog */
    uint64_t pinged_ms;
    uint64_t extended_ms;
    bool ready;
    bool stopping;
    char status[NOTIFY_STATUS_SIZE]; /* the last status sent */
};

/* Reads the environment. Invalid values are logged and ignored. */
void notify_open(struct notify *notify);
void notify_close(struct notify *notify);

/* Sends any notifications that are due: readiness, a changed status line, a watchdog ping, or a
 * start timeout extension. Call it several times per second. */
void notify_tick(struct notify *notify, uint64_t now_ms, bool ready, const char *status);

/* Call these before and after a configuration reload. `now_us` is CLOCK_MONOTONIC. They do nothing
 * before the process is ready or while it is stopping. */
void notify_reloading(struct notify *notify, uint64_t now_us);
void notify_reloaded(struct notify *notify);

void notify_stopping(struct notify *notify);
