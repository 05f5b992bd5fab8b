/* The base index of a restored or recovered cluster: the log index from which all its shards
 * continue. Versions, fencing numbers and change-feed positions are log indexes, so the base must
 * exceed every index that an earlier cluster with the same data can have reached.
 *
 * A backup records neither what happened after it was taken nor how often it was restored, so the
 * base comes from the wall clock and grows by 1,024 indexes per millisecond. No shard
 * commits entries that fast. These functions do no I/O. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "backup/format/origin.h"
#include "base/error.h"
#include "node/machine/machine.h"

/* The maximum leaves 2^48 entries before versions stop being exact as doubles. */
#define RESTORE_BASE_MAX ((UINT64_C(1) << 53) - (UINT64_C(1) << 48))

#define RESTORE_CLOCK_WARNING                                                                      \
    "the wall clock disagrees with the restored data, so versions may run ahead of the clock; "    \
    "use --versions-above if you later restore a backup taken before now"

static inline bool restore_base_is_valid(uint64_t base) {
    return base >= RESTORE_BASE_MIN && base <= RESTORE_BASE_MAX;
}

/* What the old cluster is known to have reached. */
struct restore_floor {
    uint64_t index;
    uint64_t wall_ms;
};

/* Raises the floor to cover one shard's state. */
void restore_floor_add(struct restore_floor *floor, const struct machine_state *state);
/* Returns ERROR_TOOBIG if no base fits above the floor. */
enum error_code restore_floor_check(struct restore_floor floor, struct error *error);

/* Returns false if the floor shows that this clock, or an earlier cluster's, is wrong. */
bool restore_clock_is_plausible(struct restore_floor floor, uint64_t wall_ms);
/* The floor must have passed restore_floor_check(). */
uint64_t restore_base(struct restore_floor floor, uint64_t wall_ms);

/* The final cluster id differs from the provisional one only in this many lower bits. */
enum { RESTORE_ID_HALF_BITS = 32 };

/* Two restores of one backup get different ids, and therefore separate archives. The upper half
 * stays, so that a node that starts late recognizes the nodes that know the result. */
uint64_t restore_cluster_id(uint64_t provisional_id, uint64_t base);
/* Returns the lowest base that is at least `base` and gives the cluster id a tag that no ancestor
 * has. */
uint64_t restore_base_with_new_tag(uint64_t base, uint64_t provisional_id,
                                   const struct origin *origin);
