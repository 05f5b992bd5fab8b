/* Collects the status of a cluster. */
#pragma once

#include "client/cli/cli.h"
#include "protocol/health/node_info.h"

/* The maximum age of a relayed report. Nodes exchange reports every second. */
enum { GATHER_MAX_AGE_MS = 2000 };

/* Fills *cluster with each node's own report or, for an unreachable node, its latest report to its
 * peers. Returns 0, or prints the error and returns an exit code. Call cluster_free() in either
 * case. */
int cluster_gather(struct cli *cli, struct cluster_info *cluster);
/* Sets the name, the number of shards and the nodes' IDs and addresses from a reply to CLUSTER
 * TOPOLOGY. Returns false if the reply is invalid. Call cluster_free() in either case. */
bool cluster_parse_topology(struct cluster_info *cluster, const ikv_value *map);

/* Whether shard 0's leader does not list the node, because it was removed or is not added yet. */
bool cluster_is_non_member(const struct cluster_info *cluster, const struct node_info *node);
/* Whether the node can accept a command and will learn its outcome. */
bool cluster_can_accept_command(const struct cluster_info *cluster, const struct node_info *node);

/* What a shard's configuration says about a node. */
enum membership {
    MEMBERSHIP_NONE,
    MEMBERSHIP_LEARNER,        /* a learner that is still catching up */
    MEMBERSHIP_ROOT_NON_VOTER, /* a non-voting replica of shard 0 in a cluster with placement */
    MEMBERSHIP_READ_REPLICA,
    MEMBERSHIP_VOTER
};
/* Gets the node's membership according to the shard's leader. Returns false if there is no leader
 * or the configuration is changing. */
bool cluster_membership(const struct cluster_info *cluster, unsigned shard, uint64_t id,
                        enum membership *state);
