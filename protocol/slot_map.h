/* Which shard has a slot, in a cluster whose shards may have split.
 *
 * The shards of the founding own equal ranges (slot_shard()). A split gives a range of its parent's
 * slots to a new shard, its child, which gets the next number. Splits happen one after the other
 * and are never undone, so what somebody knows of them is a beginning of what is true, and two such
 * lists are joined by taking the longer.
 *
 * Encoded: u16 shards of the founding, then of each split: u16 parent, u16 first slot, u16 last
 * slot, u8 settled, u64 index. Pure. */
#pragma once

#include "protocol/slot.h"

struct split {
    uint16_t parent;
    uint16_t first; /* those of these slots that the parent has go to the child */
    uint16_t last;
    bool is_settled; /* a majority of the child's voters has its state; only the last may lack that
                      */
    uint64_t index;  /* of the parent's entry that split it; 0: it is only planned */
};

/* Zeroed but for n_founded, nothing has split. */
struct slot_map {
    unsigned n_founded;
    unsigned n_splits;
    struct split *splits; /* that of shard n_founded first */
    uint16_t *owners;     /* by slot; NULL: see slot_map_index() */
};

void slot_map_free(struct slot_map *map);

/* Shards that exist: without one that is only planned. */
unsigned slot_map_shards(const struct slot_map *map);
unsigned slot_map_owner(const struct slot_map *map, unsigned slot);
/* Makes that take constant time, until the map changes. */
void slot_map_index(struct slot_map *map);
/* The shard's slots from `first` to `last`. */
unsigned slot_map_count(const struct slot_map *map, unsigned shard, unsigned first, unsigned last);
/* The slot from which on the shard has half of its own. */
unsigned slot_map_middle(const struct slot_map *map, unsigned shard);

/* The one that made this shard or is to; NULL: none. */
const struct split *slot_map_split(const struct slot_map *map, unsigned child);
/* The last one while it is not settled, else NULL. Its child is slot_map_newest(). */
const struct split *slot_map_open_split(const struct slot_map *map);
unsigned slot_map_newest(const struct slot_map *map);
/* The shard of the founding that this one came from, or is. */
unsigned slot_map_founder(const struct slot_map *map, unsigned shard);
/* It came from a split, or gave slots away in one. */
bool slot_map_has_split(const struct slot_map *map, unsigned shard);

/* Grows with everything that is learnt: three for a settled split. */
unsigned slot_map_steps(const struct slot_map *map);
/* Adds a split, or what has become of one. False: it does not follow what is known, or tells
 * nothing new. */
bool slot_map_note(struct slot_map *map, unsigned child, struct split split);
/* The same for all that the other knows. */
bool slot_map_join(struct slot_map *map, const struct slot_map *other);

void slot_map_encode(const struct slot_map *map, struct buffer *out);
/* False: it cannot be one, and nothing is to be freed. */
bool slot_map_decode(struct slice bytes, struct slot_map *map);
