/* Maps slots to shards, taking splits into account.
 *
 * The initial shards own equal ranges (slot_shard()). A split moves a range of the parent's slots
 * to a child, which gets the next shard number. Splits happen one at a time and are never undone.
 * Every known list of splits is therefore a prefix of the true list, and merging two lists means
 * taking the longer.
 *
 * The encoding is the u16 number of initial shards, followed for each split by u16 parent, u16
 * first slot, u16 last slot, u8 settled and u64 index. */
#pragma once

#include "protocol/slot.h"

struct split {
    uint16_t parent;
    uint16_t first; /* the parent's slots in [first, last] move to the child */
    uint16_t last;
    /* A quorum of the child's voters has its state; false only for the last split. */
    bool is_settled;
    uint64_t index; /* index of the split in the parent's log, or 0 if only planned */
};

/* For a map without splits, set n_bootstrap_shards to the initial shard count and zero the rest. */
struct slot_map {
    unsigned n_bootstrap_shards;
    unsigned n_splits;
    struct split *splits; /* splits[i] creates shard n_bootstrap_shards + i */
    uint16_t *owners;     /* each slot's shard; NULL until slot_map_build_index() */
};

void slot_map_free(struct slot_map *map);

/* Returns the number of shards, excluding the child of a planned split. */
unsigned slot_map_shards(const struct slot_map *map);
unsigned slot_map_owner(const struct slot_map *map, unsigned slot);
/* Builds a table that makes slot_map_owner() take constant time until the map changes. */
void slot_map_build_index(struct slot_map *map);
/* Counts the shard's slots in [first, last]. */
unsigned slot_map_count(const struct slot_map *map, unsigned shard, unsigned first, unsigned last);
/* Returns the slot at which the upper half of the shard's slots begins. */
unsigned slot_map_middle(const struct slot_map *map, unsigned shard);

/* Returns the completed or planned split that creates `child`, or NULL. */
const struct split *slot_map_find_split(const struct slot_map *map, unsigned child);
/* Returns the last split if it is not settled, or NULL. Its child is slot_map_newest(). */
const struct split *slot_map_unsettled_split(const struct slot_map *map);
unsigned slot_map_newest(const struct slot_map *map);
/* Returns the initial shard from which `shard` descends, which may be `shard` itself. */
unsigned slot_map_initial_ancestor(const struct slot_map *map, unsigned shard);
/* Returns true if the shard is the parent or child of an executed split. */
bool slot_map_has_split(const struct slot_map *map, unsigned shard);

/* Returns the map's version. Each split adds three steps: planned, executed and settled. */
unsigned slot_map_steps(const struct slot_map *map);
/* Adds a split or advances its state. Returns false if it is out of sequence or already known. */
bool slot_map_record_split(struct slot_map *map, unsigned child, struct split split);
/* Merges the splits of `other` into `map`. Returns true if the map changed. */
bool slot_map_merge(struct slot_map *map, const struct slot_map *other);

void slot_map_encode(const struct slot_map *map, struct buffer *out);
/* Returns false if the encoding is invalid, and then leaves nothing to free. */
bool slot_map_decode(struct slice bytes, struct slot_map *map);
