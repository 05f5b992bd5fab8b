/* Limits this node's writes and forwarded reads in flight to a shard. */
#pragma once

#include "node/router/schedule/project_queue.h"

struct route;

enum {
    ROUTER_WINDOW_MIN_OPS = 2, /* This many writes may always be in flight, whatever their size. */
    ROUTER_WINDOW_ALONE_OPS = 8192,      /* A project that is alone may have this many writes ... */
    ROUTER_WINDOW_ALONE_BYTES = 4 << 20, /* ... and bytes in flight, to saturate disks and links. */
};

enum {
    ROUTER_READ_WINDOW_BYTES = 2 << 20, /* about one job of small reads */
    ROUTER_READ_WINDOW_ALONE = 8,       /* the factor for a project that is alone */
    ROUTER_READ_WINDOW_PROBES = 4,      /* a project's reads before it has a reply to judge by */
};

/* The sums over the writes in route.inflight that have `in_window`, and over its reads. */
struct route_window {
    uint64_t bytes; /* the weight of the writes in flight */
    unsigned ops;   /* their number */
    struct read_load reads;
};

/* Whether router_options.window_bytes leaves space for the operation. Reads need none. */
bool router_window_admits(const struct route *route, const struct op *op);
/* Whether a read that was never sent has to wait for its project's earlier ones. If the window is
 * full, the read joins its queue in either case. */
bool router_window_delays_read(struct route *route, struct op *op);
/* Adjusts the expected size of replies. */
void router_window_note_reply(struct route *route, const struct op *op, size_t size);
/* Charges a write that is being proposed or forwarded, or a forwarded read, to the window. */
void router_enter_window(struct route *route, struct op *op);
/* Does nothing if the operation is not in the window. */
void router_leave_window(struct route *route, struct op *op);
