/* Serves session and eventual reads from the local replica. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"
#include "raft/core/group.h"

struct route;

/* Session and eventual reads. */
struct route_local {
    struct list_node reads;    /* reads that wait for their index or for the previous job */
    bool has_job;              /* A job is running. There is at most one, to keep reads in order. */
    uint64_t fresh_ms;         /* see router_fresh_ms() */
    uint64_t fresh_time_ms;    /* see router_fresh_time_ms() */
    uint64_t fresh_time_at_ms; /* see router_fresh_time_at_ms() */
    uint64_t seen_index;       /* the highest index that a session read has seen */
    uint64_t floor; /* the index that a replica needs before it takes over session reads */
    struct group_contact pending_contact; /* becomes `fresh_ms` once its index is applied */
};

/* Submits a session or eventual read, which may finish immediately. */
void local_submit(struct route *route, struct op *op);
/* Handles such a read from a gateway without a replica. */
void local_receive(struct route *route, uint64_t from, const struct forward *forward);
void local_run(struct route *route);
/* Call this when location.is_remote has changed. */
void local_on_moved(struct route *route);
/* Fails the read and returns false if the state that it saw is too old. */
bool local_check_age(struct route *route, struct op *op, uint64_t age_ms);
/* Finishes a read with the result from a replica that had applied `index`. */
void local_finish(struct route *route, struct op *op, uint64_t index, struct result *result);
/* Updates the replica's freshness. Call this after each apply job and on each tick. */
void local_update_freshness(struct route *route);
void local_time_out(struct route *route, struct op *op);
