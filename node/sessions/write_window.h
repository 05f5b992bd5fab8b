/*
 * Limits how many value-returning writes, such as GETEX, a project has in flight on this node.
 * From feature level 6 on, the shard bounds their results, and the size of the window is ignored.
 *
 * The size of such a result is unknown in advance, and the write cannot be repeated like a read.
 * The window therefore starts small enough for results of max_value bytes. It grows while writes
 * are waiting and results are small, and shrinks at once after a large result. Event loop only.
 */
#pragma once

#include "node/sessions/host.h"

struct write_window {
    struct hash_node by_key;
    struct list_node idle; /* in host->idle_write_windows while nothing waits or is in flight */
    unsigned n_waiting;    /* maintained by the caller */
    unsigned n_in_flight;
    uint64_t size;
    uint64_t valid_until_ms; /* after this time, the size starts over */
};

/* Finds or creates a project's window. Call write_window_release() if it then stays unused. */
struct write_window *write_window_get(struct session_host *host, uint64_t key, uint64_t now_ms);
/* May free the window if no write is waiting or in flight. */
void write_window_release(struct session_host *host, struct write_window *window);
void write_window_enter(struct write_window *window, uint64_t now_ms);
/* Ends a write, adapts the window to its result, and releases the window. */
void write_window_leave(struct session_host *host, struct write_window *window, size_t result_size);
/* Frees the oldest idle windows beyond a limit, or all of them if the node has no sessions. */
void write_windows_trim(struct session_host *host);
