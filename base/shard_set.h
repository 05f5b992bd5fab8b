/* A bit set of shard numbers. The event loop uses these sets to visit only the shards that have
 * work, so the cost of a request does not depend on the number of shards. */
#pragma once

#include <assert.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "base/limits.h"

enum { SHARD_SET_WORDS = LIMIT_SHARDS / 64 };
static_assert(LIMIT_SHARDS % 64 == 0 && SHARD_SET_WORDS < 64, "`used` has a bit for each word");

/* A zeroed struct is empty. */
struct shard_set {
    uint64_t used;                   /* bit i is set if words[i] is nonzero */
    uint64_t words[SHARD_SET_WORDS]; /* bit k of words[i] represents shard 64 * i + k */
};

static inline void shard_set_put_word(struct shard_set *set, unsigned i, uint64_t word) {
    set->words[i] = word;
    set->used = (set->used & ~(UINT64_C(1) << i)) | (uint64_t)(word != 0) << i;
}

static inline void shard_set_add(struct shard_set *set, unsigned shard) {
    set->words[shard / 64] |= UINT64_C(1) << shard % 64;
    set->used |= UINT64_C(1) << shard / 64;
}

static inline void shard_set_remove(struct shard_set *set, unsigned shard) {
    shard_set_put_word(set, shard / 64, set->words[shard / 64] & ~(UINT64_C(1) << shard % 64));
}

static inline bool shard_set_has(const struct shard_set *set, unsigned shard) {
    return (set->words[shard / 64] >> shard % 64 & 1) != 0;
}

static inline bool shard_set_is_empty(const struct shard_set *set) {
    return set->used == 0;
}

static inline bool shard_set_equal(const struct shard_set *a, const struct shard_set *b) {
    return memcmp(a, b, sizeof *a) == 0;
}

static inline unsigned shard_set_count(const struct shard_set *set) {
    unsigned n = 0;
    for (unsigned i = 0; set->used >> i != 0; i++) {
        n += (unsigned)__builtin_popcountll(set->words[i]);
    }
    return n;
}

/* Returns the set of shards 0 to n - 1. */
static inline struct shard_set shard_set_all(unsigned n) {
    struct shard_set set = {0};
    for (unsigned i = 0; i < n; i++) {
        shard_set_add(&set, i);
    }
    return set;
}

/* Returns the lowest shard in the set that is at least `from`, or LIMIT_SHARDS if there is none. */
static inline unsigned shard_set_next(const struct shard_set *set, unsigned from) {
    unsigned i = from / 64;
    uint64_t used = set->used >> i;
    if (used == 0 || i >= SHARD_SET_WORDS) {
        return LIMIT_SHARDS;
    }
    uint64_t rest = set->words[i] >> from % 64;
    if (rest != 0) {
        return from + (unsigned)__builtin_ctzll(rest);
    }
    if (used == 1) {
        return LIMIT_SHARDS;
    }
    i += 1 + (unsigned)__builtin_ctzll(used >> 1);
    return 64 * i + (unsigned)__builtin_ctzll(set->words[i]);
}

/* Visits the shards in ascending order. The loop body may modify the set. */
#define SHARD_SET_EACH(shard, set)                                                                 \
    for (unsigned shard = shard_set_next(set, 0); (shard) < LIMIT_SHARDS;                          \
         (shard) = shard_set_next(set, (shard) + 1))
