/* Some shards, by their numbers: those that have work of a kind. The event loop visits these alone,
 * so that a request costs the same however many others the node has. */
#pragma once

#include <assert.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

static_assert(LIMIT_SHARDS <= 64, "a bit for each");

/* A zeroed struct is empty. */
struct shard_set {
    uint64_t bits;
};

static inline void shard_set_add(struct shard_set *set, unsigned shard) {
    set->bits |= UINT64_C(1) << shard;
}

static inline void shard_set_remove(struct shard_set *set, unsigned shard) {
    set->bits &= ~(UINT64_C(1) << shard);
}

static inline bool shard_set_has(const struct shard_set *set, unsigned shard) {
    return (set->bits >> shard & 1) != 0;
}

static inline unsigned shard_set_count(const struct shard_set *set) {
    return (unsigned)__builtin_popcountll(set->bits);
}

/* The first one at or behind `from`; LIMIT_SHARDS: none. */
static inline unsigned shard_set_next(const struct shard_set *set, unsigned from) {
    uint64_t rest = from < LIMIT_SHARDS ? set->bits >> from : 0;
    return rest != 0 ? from + (unsigned)__builtin_ctzll(rest) : LIMIT_SHARDS;
}

/* In the order of their numbers. The set may change meanwhile. */
#define SHARD_SET_EACH(shard, set)                                                                 \
    for (unsigned shard = shard_set_next(set, 0); (shard) < LIMIT_SHARDS;                          \
         (shard) = shard_set_next(set, (shard) + 1))
