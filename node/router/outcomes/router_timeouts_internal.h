/* Tracks the progress of operations, and fails those that make none. */
#pragma once

#include "node/router/op.h"

struct route;

/* Only the first route of a shard uses this. */
struct route_progress {
    uint64_t working_ms; /* when the shard last reported work on a long request */
    unsigned long_steps; /* the last result of workers_long_steps() */
};

/* Returns the deadline that follows from progress at this moment. */
uint64_t timeouts_new_deadline(const struct router *router);
void timeouts_note_progress(const struct router *router, struct op *op);
uint64_t timeouts_deadline(const struct router *router, const struct op *op);
/* Call this whenever the leader reports that it has accepted an operation, which still waits. */
void router_note_held(struct route *route, struct op *op, enum wait_reason reason);
/* Notes the progress of a long request, here and at the leader's gateways. */
void timeouts_watch_worker(struct route *route, uint64_t now_ms);
/* Handles a WORKING message. Returns false if it is malformed. */
bool timeouts_receive(struct router *router, uint64_t from, struct slice header);
void timeouts_tick(struct router *router, uint64_t now_ms);
