/* Evaluates a cluster's health from the reports of its nodes. Nodes use this for the HTTP API. The
 * command line uses it on reports that it collects itself, because it may reach different nodes.
 * All functions are pure. */
#pragma once

#include "protocol/health/node_info.h"

enum health { HEALTH_GOOD, HEALTH_DEGRADED, HEALTH_DOWN /* a shard has no leader */ };
const char *health_name(enum health health);

struct health_criteria {
    uint64_t lag_max;        /* entries that a healthy replica may be behind */
    bool is_for_maintenance; /* ignore backups, and configured nodes that are not members */
};

/* The criteria of `cluster status`, which tolerate a lag of under a second at full load. */
extern const struct health_criteria health_for_status;
/* The criteria for whether another node may be stopped. */
extern const struct health_criteria health_for_maintenance;

struct health_problem {
    enum health health; /* the effect on the cluster; HEALTH_GOOD for a warning */
    bool is_critical;
    const struct reason *reason; /* these pointers are valid only during the callback */
    const char *text;
    const char *advice;
};
typedef void (*health_problem_cb)(void *data, const struct health_problem *problem);

/* Returns "up", "not ready", "unresponsive" or "down"; see docs/reasons.md#node-states. */
const char *cluster_node_state(const struct cluster_info *cluster, const struct node_info *node);

/* Returns the node with the median wall clock, or NULL if none reports its clock. */
const struct node_info *cluster_median_clock(const struct cluster_info *cluster);

/* Calls `on_problem`, which may be NULL, for each problem. */
enum health cluster_health(const struct cluster_info *cluster,
                           const struct health_criteria *criteria, health_problem_cb on_problem,
                           void *data);
