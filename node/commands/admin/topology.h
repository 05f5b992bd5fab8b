/* Formats a status snapshot for Redis Cluster clients, as Redis 7 does. A connection sees only its
 * project's shard: the leader owns all 16384 slots, and the shard's other members are its replicas.
 * If no leader is reachable, this node lists itself, because it forwards commands to the next
 * leader, and reports cluster_state:fail. */
#pragma once

#include "base/bytes.h"
#include "node/metrics/status.h"
#include "protocol/slot_map.h"

enum { TOPOLOGY_NODE_ID_SIZE = 40 }; /* hexadecimal digits */
/* The limit for `nodes` in CLUSTER TOPOLOGY. Released clients reject a longer list. */
enum { TOPOLOGY_NODES = 64 };

/* Returns the shard's leader, or 0 if it is unknown or unreachable. */
uint32_t topology_leader(const struct status *status, unsigned shard);

/* Writes a stable, NUL-terminated ID: the node number in eight digits, followed by a hash of the
 * cluster name. */
void topology_node_id(const char *cluster, uint32_t node, char text[TOPOLOGY_NODE_ID_SIZE + 1]);

/* These append a reply in the given RESP version. As in Redis, SLOTS omits unreachable nodes, and
 * the other formats mark them. */
void topology_write_slots(struct buffer *out, const struct status *status, unsigned shard,
                          int version);
void topology_write_shards(struct buffer *out, const struct status *status, unsigned shard,
                           int version);
/* CLUSTER TOPOLOGY describes all shards, for invoke-kv's own clients. */
void topology_write_map(struct buffer *out, const struct status *status,
                        const struct slot_map *slots, int version);
/* These append plain text instead of a RESP value. */
void topology_write_nodes(struct buffer *out, const struct status *status, unsigned shard);
void topology_write_info(struct buffer *out, const struct status *status, unsigned shard);
