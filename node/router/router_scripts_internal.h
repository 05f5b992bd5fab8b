/* Tracks scripts at their shard's leader. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"

struct route;

/* The scripts that this leader has taken. */
struct route_scripts {
    struct list_node queue; /* for router_take_script() */
    uint64_t tickets;       /* the number of tickets issued */
    uint64_t valid_from;    /* Earlier tickets are invalid. */
    struct {
        uint64_t node;
        uint64_t valid_from; /* This gateway's earlier tickets are invalid. */
    } fenced[LIMIT_NODES];
    unsigned n_fenced;
    struct buffer lost; /* encoded command IDs for router_take_lost_script() */
};

/* Queues a local or forwarded script for router_take_script(). */
void lead_take_script(struct route *route, struct gateway_request_id request_id,
                      const struct forward *forward);
/* Invalidates the scripts received from `node` so far, because it will resend them. */
void lead_fence_scripts(struct route *route, uint64_t node);
/* Invalidates all scripts, for example after the leadership was lost. */
void lead_drop_scripts(struct route *route);
void lead_record_lost_script(struct route *route, struct gateway_request_id request_id);
