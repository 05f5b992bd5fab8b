/* Asks a cluster how it is. */
#pragma once

#include "base/node_info.h"
#include "client/cli/cli.h"

/* Fills *cluster: what each node says itself where it can be reached from here, else what it told
 * the others lately. 0, or an exit code with the reason printed; cluster_free() in any case. */
int cluster_gather(struct cli *cli, struct cluster_info *cluster);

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
