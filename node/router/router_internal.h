/* The router's own state, and the functions of router.c that its other files use. Each of those
 * files declares its part in NAME_internal.h. */
#pragma once

#include "node/router/forward.h"
#include "node/router/outcomes/outcomes.h"
#include "node/router/outcomes/unsent_replies.h"
#include "node/router/route.h"
#include "node/router/schedule/group_commit_internal.h"

enum {
    ROUTER_RETRY_MS = 10,            /* after a refusal or while nobody leads */
    ROUTER_FENCE_INTERVAL_MS = 500,  /* between two fences */
    ROUTER_SILENCE_MS = 1000,        /* the time without a reply after which a fence is sent */
    ROUTER_SCRIPT_SILENCE_MS = 4000, /* the same for scripts, which may run for a while */
    ROUTER_READ_JOB = 1024,          /* reads of one job */
};

#define ROUTER_MACHINE_TIMEOUT "this shard's state machine did not answer in time; try again"

/* Marks a sequence number as a fence, whose number is in the low bits. */
#define ROUTER_FENCE_BIT ((uint64_t)1 << 63)
/* Marks a fence of the script route. */
#define ROUTER_SCRIPT_BIT ((uint64_t)1 << 62)

/* The latest reply that has arrived with the bulk priority; see router_timeouts.c. */
struct bulk_reply {
    uint64_t node;
    uint64_t sequence;
    uint64_t at_ms;
};

struct router {
    struct router_options options;
    struct route *routes;
    struct op **slots; /* by sequence modulo ROUTER_INFLIGHT_OPS_MAX */
    uint64_t next_sequence;
    unsigned forwarded_reads;
    struct outcomes *outcomes;
    struct unsent_replies unsent;
    struct router_stats stats;
    struct buffer header; /* Forwarded operations and their replies are encoded here. */

    struct group_commit_state group_commit;

    struct shard_set gathering;         /* may have commands that were not proposed yet */
    struct shard_set ticking;           /* all shards except idle remote ones */
    struct shard_set with_scripts;      /* may have work for router_take_script() */
    struct shard_set with_lost_scripts; /* may have work for router_take_lost_script() */
    struct recent_use shards;           /* includes other gateways' clients, as far as known */
    struct list_node ops;               /* all unfinished operations of local clients */
    struct list_node forwarded;         /* the unfinished reads of other gateways */
    uint64_t arrivals;
    unsigned highest_level; /* the highest feature level that a local replica has had */
    uint64_t sampled_ms;    /* when timeouts_tick() last visited them */
    uint64_t waited_ms[WAIT_REASONS];
    struct bulk_reply last_bulk_reply;
    bool is_closing;            /* router_free() has begun. */
    struct list_node resenders; /* of the queues that are not open */
    struct list_node gate;      /* the OP_MOVING operations, in order of arrival */
    struct shard_set gated;     /* New operations for these shards also wait in `gate`. */
    struct list_node finished;  /* operations with their result, see router_deliver_results() */
    uint64_t checks_to_skip;    /* see router_check() */
};

/* Each shard has two routes. The script routes form the second half of the array. */
static inline struct route *router_route(const struct router *router, unsigned shard,
                                         bool is_scripts) {
    return &router->routes[shard + (is_scripts ? LIMIT_SHARDS : 0)];
}
static inline struct route *router_route_of(const struct router *router, const struct op *op) {
    return router_route(router, op->shard, op->submission.is_script);
}

static inline struct route *router_route_of_fence(const struct router *router, unsigned shard,
                                                  uint64_t sequence) {
    return router_route(router, shard, (sequence & ROUTER_SCRIPT_BIT) != 0);
}
static inline uint64_t router_fence_number(uint64_t sequence) {
    return sequence & ~(ROUTER_FENCE_BIT | ROUTER_SCRIPT_BIT);
}

static inline uint64_t time_later(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

uint64_t router_now(const struct router *router);
/* Finishes an operation, and takes ownership of the result's data. */
void router_finish(struct router *router, struct op *op, struct result *result);
void router_fail(struct router *router, struct op *op, enum error_code code, const char *text);
/* Fails a write whose outcome is unknown. */
void router_fail_uncertain(struct router *router, struct op *op);
/* Queues an operation to be sent again, in order of sequence number. */
void router_park(struct route *route, struct op *op);
/* Returns the local operation with this sequence number, or NULL if it has finished. */
struct op *router_find(const struct router *router, uint64_t sequence);
void router_drain(struct route *route);
bool router_leads(const struct route *route);
/* Assigns the next sequence number whose slot is free. */
void router_assign_sequence(struct router *router, struct op *op);
bool router_send(struct route *route, uint64_t to, enum peer_priority priority,
                 const struct forward *forward);

/* Routes an operation that has waited at the gate to op->shard. */
void router_resubmit(struct router *router, struct op *op);

/* Ends a membership, but keeps the deadline in case the operation moves to another shard. */
void router_leave_queue(const struct router *router, struct op *op);
/* Lets a running read job keep the command of an operation that will be sent again. */
void router_detach_job(struct op *op);

/* Whether a pass over the waiting reads skips a runnable one. A withdrawn read is finished without
 * being executed. */
static inline bool router_skips_read(struct route *route, struct op *op, bool may_delay) {
    if (op->run.is_withdrawn) {
        router_fail(route->router, op, ERROR_BUSY, "the read was withdrawn");
    }
    return op->run.is_withdrawn || (may_delay && throttle_delays_read(route, op));
}

static inline bool route_reaches_leader(const struct route *route) {
    const struct router_options *options = &route->router->options;
    uint64_t leader = route_leader(route);
    return leader == options->self ||
           (leader != 0 && options->port.link_epoch(options->port.data, leader) != 0);
}

static inline void router_note_level(struct router *router, unsigned shard) {
    unsigned level = router->routes[shard].shard->state.level;
    router->highest_level = level > router->highest_level ? level : router->highest_level;
}
