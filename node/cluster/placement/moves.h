/* The next move towards a better placement map. Pure.
 *
 * The goals, most urgent first: every shard has the wanted number of replicas on nodes that are up
 * and staying; no node is low on disk space; a shard's replicas are in as many zones as possible;
 * all nodes carry about the same weight. docs/placement.md describes the rules for operators. */
#pragma once

#include "node/cluster/view/placement.h"

enum placement_reason {
    PLACEMENT_OVER_REPLICATED,
    PLACEMENT_UNDER_REPLICATED,
    PLACEMENT_REPAIR,
    PLACEMENT_DRAIN,
    PLACEMENT_TARGET_FULL,
    PLACEMENT_SOURCE_FULL,
    PLACEMENT_ZONE,
    PLACEMENT_BALANCE
};

struct placement_move {
    unsigned shard;
    uint64_t from; /* 0: a replica is only added */
    uint64_t to;   /* 0: only dropped */
    enum placement_reason reason;
};

const char *placement_reason_text(enum placement_reason reason);
/* Returns false if no move may start now. Data goes to one node at a time, except for repairs,
 * which may fill all nodes at once. With more than LIMIT_FEW_SHARDS, small shards move together. */
bool placement_next(const struct placement *placement, struct placement_move *move);
void placement_apply(struct placement *placement, const struct placement_move *move);
/* Counts the nodes other than `without` that are not lost, drained or leaving. */
unsigned placement_count_eligible(const struct placement *placement, uint64_t without);
bool placement_others_are_drained(const struct placement *placement, uint64_t id);
/* How many small shards or leaderships may move concurrently. Each move has a fixed cost, so this
 * lets a node with many shards drain as fast as one with few. */
unsigned placement_concurrent_moves(unsigned n_shards);
/* Counts the shards that the node leads. */
unsigned placement_count_led_shards(const struct placement *placement, uint64_t id);
/* The node's next leadership transfer towards an even spread; false if there is none. It starts
 * from the present leaders, so a replica move changes few of them. */
bool placement_next_leader(const struct placement *placement, uint64_t id,
                           struct placement_move *move);
