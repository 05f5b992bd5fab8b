/* The router's state for one shard. Only router_internal.h includes this. */
#pragma once

#include "node/router/outcomes/router_settle_internal.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_local_internal.h"
#include "node/router/router_remote_internal.h"
#include "node/router/router_scripts_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/project_queue.h"
#include "node/router/schedule/throttle_internal.h"
#include "node/router/schedule/window_internal.h"

/* One shard, as the router sees it. Which parts are in use depends on this node's role:
 *
 *     always              queues, parked, inflight, window, neighbors, progress, local.reads
 *     another node leads  forwarding
 *     this node leads     lead, scripts
 *     a local replica     local, throttle, applied
 *     location.is_remote  remote_reads, and the leader, term and commit index in `location`
 *
 * The end of a leadership empties the batches and lists of `lead` and `scripts`. Running read jobs
 * outlast it, and proposed writes stay in `inflight` until the log has decided them.
 *
 * Only a shard's script route uses `scripts`. That route has no batches or reads, and leaves
 * `window`, `neighbors`, `throttle` and `progress` to the first route. */
struct route {
    struct router *router;
    unsigned number;
    struct shard *shard;
    bool is_scripts; /* This is the shard's second route: see router_scripts.c. */
    struct router_location location;
    uint64_t created_ms; /* when this node learned of the split that created the shard */

    /* Local operations that are new or postponed, and so have no sequence number. */
    struct project_queues queues;
    bool awaits_link; /* They wait for the leader or the link, and not only for the window. */
    /* Parked operations are sorted by sequence number, and must be resent before any new one.
     * Those in flight are in order of sending, which can differ after a script lock. They were all
     * sent in the same term and, if forwarded, with the same series and link. */
    struct list_node parked;
    struct list_node inflight;
    uint64_t retry_at_ms; /* when a tick next tries to send the waiting operations */
    struct route_progress progress;
    struct route_window window;
    struct route_neighbors neighbors;
    struct route_throttle throttle;
    struct route_forwarding forwarding;
    struct route_lead lead;

    struct route_local local;
    struct route_remote_reads remote_reads;

    struct route_scripts scripts;
    struct log_position applied; /* the last entry whose results were processed */
};

/* Scripts need feature level 2, which a new cluster reaches shortly after its bootstrap. */
static inline bool route_supports_scripts(const struct route *route) {
    return route->location.is_remote || route->shard->state.level >= MACHINE_LEVEL_2;
}

/* The shard's Raft state, as far as this node knows it. */
static inline uint64_t route_leader(const struct route *route) {
    return route->location.is_remote ? route->location.leader : group_leader(route->shard->group);
}
static inline uint64_t route_term(const struct route *route) {
    return route->location.is_remote ? route->location.term : group_term(route->shard->group);
}
static inline uint64_t route_commit(const struct route *route) {
    return route->location.is_remote ? route->location.commit
                                     : group_commit_index(route->shard->group);
}

/* Whether the operation is a read that needs nothing but the local state machine. */
static inline bool route_can_read(const struct route *route, const struct op *op) {
    return op->routing.state == OP_READING && op->run.index <= shard_enqueued_index(route->shard) &&
           (op->level != READ_LINEARIZABLE ||
            op->routing.read.round <= route->lead.confirmed_round);
}
