/* The placement map: which nodes should vote in which shards, and which do. Read replicas are not
 * part of it. Shard 0 is on every node, so only its votes are placed. These functions do no I/O. */
#pragma once

#include "base/shard_set.h"
#include "node/config/config.h"

enum placement_health {
    PLACEMENT_UP,
    PLACEMENT_UNREACHABLE, /* unreachable: keeps its replicas and gets no new ones */
    PLACEMENT_LOST         /* unreachable for longer than repair_after */
};

enum placement_fate {
    PLACEMENT_STAYS,
    PLACEMENT_DRAINED,        /* its replicas move to nodes that can take them */
    PLACEMENT_LEAVES,         /* likewise, and replicas that no node can take are dropped */
    PLACEMENT_LEAVES_UNUSABLE /* is being removed, and its replicas are already unusable */
};

struct placement_node {
    uint64_t id;
    char zone[CONFIG_NAME_SIZE]; /* empty: a zone of its own */
    enum placement_health health;
    enum placement_fate fate;
    uint64_t free_bytes;
    struct shard_set shards; /* where it should vote */
    struct shard_set votes;  /* where it does vote */
};

struct placement_shard {
    uint64_t leader; /* 0: the shard's state is unknown, and it cannot be moved */
    uint64_t bytes;
    uint64_t load; /* operations per second, averaged over minutes */
};

struct placement {
    bool is_enabled;   /* shard 0 stores a map; otherwise every node has every shard */
    unsigned replicas; /* 0: all nodes */
    unsigned n_nodes;
    unsigned n_shards;
    struct placement_node nodes[LIMIT_NODES];
    struct placement_shard shards[LIMIT_SHARDS];
};

/* Returns NULL if the node is not in the map. */
const struct placement_node *placement_find(const struct placement *placement, uint64_t id);
/* Whether the node should vote in the shard. */
bool placement_assigns(const struct placement *placement, unsigned shard, uint64_t id);
/* False for a child of a split that is not assigned to any node yet. */
bool placement_covers(const struct placement *placement, unsigned n_initial, unsigned shard);
/* The number of replicas that each shard should have. */
unsigned placement_wanted_replicas(const struct placement *placement);
/* The replication factor that is shown to operators, or 0 without a map. */
unsigned placement_replicas(const struct placement *map);
/* The shards whose voters differ from the map. */
struct shard_set placement_moving_shards(const struct placement *placement);
/* Counts the shards that have too few voters whose health is `worst` or better. */
unsigned placement_under_replicated(const struct placement *map, enum placement_health worst);
