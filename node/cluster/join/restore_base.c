#include "node/cluster/join/restore_base.h"

#include <inttypes.h>

#include "base/prng.h"

enum {
    SKEW_MS = 60000,    /* tolerated between the clocks of the old hosts and the new ones */
    HEADROOM_SHIFT = 47 /* with WALL_MAX_MS, a restore uses at most 1/32 of the remaining range */
};

#define WALL_MIN_MS (UINT64_C(1) << 40) /* the year 2004 */
#define WALL_MAX_MS (UINT64_C(1) << 42) /* the year 2109 */
/* More entries than a shard commits in three years at 10,000 per second. */
#define MARGIN RESTORE_BASE_MIN

void restore_floor_add(struct restore_floor *floor, const struct machine_state *state) {
    /* Cluster time never moves back, so it stays ahead after a wall clock has been corrected. */
    uint64_t wall_ms = state->clock_ms - (uint64_t)state->wall_offset_ms;
    if (state->applied_index > floor->index) {
        floor->index = state->applied_index;
    }
    if (wall_ms > floor->wall_ms && wall_ms <= WALL_MAX_MS) {
        floor->wall_ms = wall_ms;
    }
}

enum error_code restore_floor_check(struct restore_floor floor, struct error *error) {
    if (floor.index > RESTORE_BASE_MAX - MARGIN || floor.wall_ms > WALL_MAX_MS) {
        return error_set(error, ERROR_TOOBIG,
                         "cannot start key versions above %" PRIu64 ": the limit is %" PRIu64
                         ", because versions must stay below 2^53",
                         floor.index, RESTORE_BASE_MAX - MARGIN);
    }
    return ERROR_NONE;
}

bool restore_clock_is_plausible(struct restore_floor floor, uint64_t wall_ms) {
    return wall_ms >= WALL_MIN_MS && wall_ms <= WALL_MAX_MS && wall_ms + SKEW_MS >= floor.wall_ms &&
           wall_ms * RESTORE_INDEXES_PER_MS > floor.index;
}

uint64_t restore_base(struct restore_floor floor, uint64_t wall_ms) {
    if (restore_clock_is_plausible(floor, wall_ms)) {
        return wall_ms * RESTORE_INDEXES_PER_MS;
    }
    /* A wrong clock still advances, which separates two restores of the same backup. Its weight
     * shrinks with the remaining range, so that hundreds of such restores fit in a row. */
    uint64_t by_time = floor.wall_ms * RESTORE_INDEXES_PER_MS;
    uint64_t least = (floor.index > by_time ? floor.index : by_time) + MARGIN;
    return least + wall_ms % WALL_MAX_MS * ((RESTORE_BASE_MAX - least) >> HEADROOM_SHIFT);
}

uint64_t restore_cluster_id(uint64_t provisional_id, uint64_t base) {
    struct prng prng;
    prng_seed(&prng, base);
    return provisional_id ^ (prng_next(&prng) >> RESTORE_ID_HALF_BITS | 1);
}

uint64_t restore_base_with_new_tag(uint64_t base, uint64_t provisional_id,
                                   const struct origin *origin) {
    while (base < RESTORE_BASE_MAX &&
           origin_shares_tag(origin, restore_cluster_id(provisional_id, base))) {
        base++;
    }
    return base;
}
