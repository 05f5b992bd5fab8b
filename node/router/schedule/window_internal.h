/* Limits this node's writes in flight to a shard. See router_options.window_bytes. */
#pragma once

#include "node/router/op.h"

struct route;

enum {
    ROUTER_WINDOW_MIN_OPS = 2, /* This many writes may always be in flight, whatever their size. */
    ROUTER_WINDOW_ALONE_OPS = 8192,      /* A project that is alone may have this many writes ... */
    ROUTER_WINDOW_ALONE_BYTES = 4 << 20, /* ... and bytes in flight, to saturate disks and links. */
};

/* The sum over the writes in route.inflight that have `in_window`. */
struct route_window {
    uint64_t bytes; /* the weight of the writes in flight */
    unsigned ops;   /* their number */
};

/* Whether the window has space for the operation. */
bool router_window_admits(const struct route *route, const struct op *op);
/* Charges a write that is being proposed or forwarded to the window. */
void router_enter_window(struct route *route, struct op *op);
/* Does nothing if the operation is not in the window. */
void router_leave_window(struct route *route, struct op *op);
