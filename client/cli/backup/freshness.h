/* Decides whether a replica has every write that was acknowledged before a backup began. The shard
 * must have a leader in `cluster`, and the leader's report must be newer than that beginning. */
#pragma once

#include "client/cli/cli.h"
#include "protocol/health/node_info.h"

/* Whether the node's report shows that it has applied the leader's commit index. */
bool freshness_is_reported(const struct cluster_info *cluster, unsigned shard,
                           const struct node_info *node);
/* Waits until the node has applied the leader's commit index. Returns false if it stays behind. */
bool freshness_wait(struct cli *cli, const struct cluster_info *cluster, unsigned shard,
                    const struct node_info *node);
/* Whether a copy whose last entry has this index and term contains all acknowledged writes. */
bool freshness_accepts(const struct cluster_info *cluster, unsigned shard, uint64_t index,
                       uint64_t term);
