/* Sends session and eventual reads to another node's replica. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"

struct route;

/* Reads that this gateway has sent to a remote replica. */
struct route_remote_reads {
    struct list_node sent; /* in order of arrival */
    uint64_t source;       /* the node that they were sent to */
    uint64_t attempts;     /* gives each attempt a unique number */
    unsigned skip;         /* see router_nearest_replica() */
    uint64_t skip_until_ms;
    uint64_t send_after_ms;
};

/* Sends the reads that wait in route->local.reads to another node's replica. */
void remote_send_reads(struct route *route);
void remote_on_reply(struct route *route, struct op *op, struct forward_reply *reply);
/* Moves the reads that were sent back to route->local.reads. */
void remote_requeue_reads(struct route *route);
/* Switches to another replica if the current one does not reply. */
void remote_tick(struct route *route, uint64_t now_ms);
