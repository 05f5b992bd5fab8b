/* The cluster as Redis Cluster's clients want to see it. Pure: writes what a snapshot says.
 *
 * A connection sees the cluster of its project's shard: all 16384 slots belong to one node, the
 * shard's leader, and the other nodes that have the shard are its replicas. When this node knows of
 * no leader it can reach, it puts itself in the leader's place, since it takes commands for whoever
 * leads next; that nobody leads shows as cluster_state:fail. Formats:
 * redis.io/docs/latest/commands/cluster-slots, cluster-shards, cluster-nodes, cluster-info, as of
 * Redis 7. */
#pragma once

#include "base/bytes.h"
#include "node/metrics/status.h"
#include "protocol/slot_map.h"

enum { TOPOLOGY_NODE_ID_SIZE = 40 }; /* hexadecimal digits */
/* Of the field `nodes` in CLUSTER TOPOLOGY: released client libraries refuse a reply with more. */
enum { TOPOLOGY_NODES = 64 };

/* The shard's leader when it is known and this node has a link to it, else 0. */
uint32_t topology_leader(const struct status *status, unsigned shard);

/* A node's number in eight digits, then a hash of the cluster's name: the same wherever and
 * whenever it is asked for. Writes a NUL as well. */
void topology_node_id(const char *cluster, uint32_t node, char text[TOPOLOGY_NODE_ID_SIZE + 1]);

/* Each appends to `out`; `version` is that of RESP. A node that cannot be reached from here is left
 * out of SLOTS, as in Redis, and marked in the others. */
void topology_write_slots(struct buffer *out, const struct status *status, unsigned shard,
                          int version);
void topology_write_shards(struct buffer *out, const struct status *status, unsigned shard,
                           int version);
/* CLUSTER TOPOLOGY: a map with the whole cluster, for clients that know what a shard is. */
void topology_write_map(struct buffer *out, const struct status *status,
                        const struct slot_map *slots, int version);
/* Text, not a RESP value. */
void topology_write_nodes(struct buffer *out, const struct status *status, unsigned shard);
void topology_write_info(struct buffer *out, const struct status *status, unsigned shard);
