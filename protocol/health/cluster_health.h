/* Whether a cluster is well, from what every node says of itself and of every other. The one judge:
 * nodes ask it for those who ask them over HTTP, and the command line, which may reach other nodes
 * than they do, for what it heard of all. Pure. */
#pragma once

#include "protocol/health/node_info.h"

enum health { HEALTH_GOOD, HEALTH_DEGRADED, HEALTH_DOWN /* a shard has no leader */ };
const char *health_name(enum health health);

struct health_question {
    uint64_t lag_max; /* entries that a healthy replica may be behind */
    bool
        is_about_members; /* neither nodes that are configured and no members matter, nor backups */
};

/* Of `cluster status`: less than a second of writes at full speed. */
extern const struct health_question health_now;
/* Whether one more node may be stopped. */
extern const struct health_question health_to_spare;

struct health_problem {
    enum health health; /* what it makes of the cluster; HEALTH_GOOD: nothing yet */
    bool is_critical;
    const struct reason *reason; /* these pointers are valid only during the callback */
    const char *text;
    const char *advice;
};
typedef void (*health_tell)(void *data, const struct health_problem *problem);

/* Returns "up", "not ready", "unresponsive" or "down"; see docs/reasons.md#node-states. */
const char *cluster_node_state(const struct cluster_info *cluster, const struct node_info *node);

/* Calls `tell`, which may be NULL, for each thing that is wrong. */
enum health cluster_health(const struct cluster_info *cluster,
                           const struct health_question *question, health_tell tell, void *data);
