/* Asks a cluster how it is. */
#pragma once

#include "client/cli/cli.h"
#include "protocol/node_info.h"

/* Fills *cluster: what each node says itself where it can be reached from here, else what it told
 * the others lately. 0, or an exit code with the reason printed; cluster_free() in any case. */
int cluster_gather(struct cli *cli, struct cluster_info *cluster);
/* Sets the name, the number of shards and the nodes' IDs and addresses from a reply to CLUSTER
 * TOPOLOGY. Returns false if the reply is invalid. Call cluster_free() in either case. */
bool cluster_parse_topology(struct cluster_info *cluster, const ikv_value *map);

/* Shard 0's leader does not have it: it was removed and still runs, or is not added yet. */
bool cluster_is_outsider(const struct cluster_info *cluster, const struct node_info *node);
/* It can be given a command, and will learn what comes of it. */
bool cluster_takes_part(const struct cluster_info *cluster, const struct node_info *node);

/* What a shard's configuration says about a node. */
enum membership {
    MEMBERSHIP_NONE,
    MEMBERSHIP_STANDBY, /* it does not hold all data yet */
    MEMBERSHIP_COPY,    /* of shard 0 in a placed cluster, without a vote */
    MEMBERSHIP_READER,
    MEMBERSHIP_VOTER
};
/* As the shard's leader sees it; false when it has none, or its configuration is changing. */
bool cluster_membership(const struct cluster_info *cluster, unsigned shard, uint64_t id,
                        enum membership *state);
