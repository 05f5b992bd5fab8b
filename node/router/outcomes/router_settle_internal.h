/* Determines the outcome of the operations in flight. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"
#include "node/router/outcomes/script_order.h"
#include "node/worker/jobs.h"

struct route;

/* This gateway's series of operations to the leader. */
struct route_forwarding {
    uint64_t series;
    bool is_broken; /* A new series begins once no operation is in flight. */
    enum peer_priority priority;
    uint64_t answered;           /* largest sequence of the series that the leader has taken */
    uint64_t last_bulk_sequence; /* sequence of the newest operation that needs the bulk priority */
    uint64_t fences;             /* sent so far */
    uint64_t fence_sent_ms;
    uint64_t last_applied_fence; /* the latest fence that the leader has reported as applied */
    uint64_t recall_after_ms;    /* see router_recall.c */
    struct script_order *script_order;
};

/* Sends a fence after operations whose replies are overdue. */
void fence_if_needed(struct route *route, uint64_t now_ms);
/* Finishes a local client's write with its result from the log, whose data it takes. */
void router_settle_write(struct route *route, struct job_result *result);
/* Call this when the fence with this number has been applied. */
void router_settle_fence(struct route *route, uint64_t fence);
/* Call this when all results up to an entry of `term` have been processed. */
void router_settle_terms(struct route *route, uint64_t term);
