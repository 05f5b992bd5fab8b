/* Which nodes are to vote in which shards, and the next step towards a better such map. Pure.
 *
 * In the order of their urgency: a shard has as many replicas as are wanted, on nodes that are
 * there and stay; they are in as many zones as can be; nodes carry about the same weight. Shard 0
 * is on every node, so only its votes are placed, and weigh nothing. docs/placement.md has the
 * rules for operators. */
#pragma once

#include "base/shard_set.h"
#include "node/config/config.h"

enum placement_health {
    PLACEMENT_UP,
    PLACEMENT_AWAY, /* keeps what it has, and gets nothing */
    PLACEMENT_LOST  /* away for longer than repair_after */
};

enum placement_fate {
    PLACEMENT_STAYS,
    PLACEMENT_DRAINED, /* gives its shards to others that can take them */
    PLACEMENT_LEAVES,  /* the same, and gives up those that nobody can */
    PLACEMENT_VOID     /* leaves, and what it has is of no use meanwhile */
};

struct placement_node {
    uint64_t id;
    char zone[CONFIG_NAME_SIZE]; /* empty: a zone of its own */
    enum placement_health health;
    enum placement_fate fate;
    uint64_t free_bytes;
    struct shard_set shards; /* the map: in these it is to vote ... */
    struct shard_set votes;  /* ... and in these it does */
};

struct placement_shard {
    uint64_t leader; /* 0: nothing is known of the shard, and nothing can change */
    uint64_t bytes;
    uint64_t load; /* operations a second, over minutes */
};

/* No readers. */
struct placement {
    unsigned replicas; /* 0: all nodes */
    unsigned n_nodes;
    unsigned n_shards;
    struct placement_node nodes[LIMIT_NODES];
    struct placement_shard shards[LIMIT_SHARDS];
};

enum placement_reason {
    PLACEMENT_SURPLUS,
    PLACEMENT_SHORT,
    PLACEMENT_REPAIR,
    PLACEMENT_DRAIN,
    PLACEMENT_ROOM,
    PLACEMENT_ZONE,
    PLACEMENT_BALANCE
};
const char *placement_reason_text(enum placement_reason reason);

struct placement_move {
    unsigned shard;
    uint64_t from; /* 0: a replica is only added */
    uint64_t to;   /* 0: only dropped */
    enum placement_reason reason;
};

/* What may begin now; false: nothing. Data go to one node at a time, and where a shard lacks a
 * replica, to each node from one. Of more than LIMIT_FEW_SHARDS, small ones go together. */
bool placement_next(const struct placement *placement, struct placement_move *move);
/* Writes it into the map. */
void placement_apply(struct placement *placement, const struct placement_move *move);

/* NULL: it is none of them. */
const struct placement_node *placement_find(const struct placement *placement, uint64_t id);
/* Replicas that each shard should have. */
unsigned placement_wanted(const struct placement *placement);
/* Nodes that are neither lost, drained nor leaving, but for the one with this id (0: none). */
unsigned placement_takers(const struct placement *placement, uint64_t without);
/* True when nobody could take this node's shards for that reason. */
bool placement_others_are_drained(const struct placement *placement, uint64_t id);
/* Small shards, or leaderships, that may go at the same time. Each takes a while however small it
 * is: so a node with many is drained as soon as one with few. */
unsigned placement_at_once(unsigned n_shards);
/* The number of shards that the node leads. */
unsigned placement_leads(const struct placement *placement, uint64_t id);
/* Shards whose voters are not those of the map yet. */
struct shard_set placement_moving(const struct placement *placement);
/* The leadership that this node is to hand over next, so that all lead about as many; false: none.
 * It goes by who leads now, so a shard that moves changes few leaders. */
bool placement_next_leader(const struct placement *placement, uint64_t id,
                           struct placement_move *move);
