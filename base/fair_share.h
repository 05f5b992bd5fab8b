/* Limits how much of a shared resource one consumer may hold. Its fair share is free * free /
 * limit, so a single consumer can reach 38% of the limit. Shares shrink as usage grows, and
 * exhausting the resource takes hundreds of consumers. Until then, a consumer that holds nothing is
 * always admitted.
 *
 * The result depends only on the arguments, so the replicated state machine can use it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"

/* Returns the fair share of one consumer when the total usage is `used`. */
static inline uint64_t fair_share(uint64_t limit, uint64_t used) {
    ASSERT(limit > 0);
    uint64_t free = used < limit ? limit - used : 0;
    unsigned shift = 0; /* keeps the product in 64 bits */
    while (limit >> shift > UINT32_MAX) {
        shift++;
    }
    return ((free >> shift) * (free >> shift) / (limit >> shift)) << shift;
}

/* Returns true if a consumer that holds `own` may take more. */
static inline bool fair_share_allows(uint64_t limit, uint64_t used, uint64_t own) {
    return used < limit && own <= fair_share(limit, used);
}

/* A variant for resources that are held only briefly. Fair shares apply only to the last eighth of
 * the limit, and the rest is first come, first served. */
static inline bool fair_share_allows_transient(uint64_t limit, uint64_t used, uint64_t own) {
    return used < limit - limit / 8 || fair_share_allows(limit, used, own);
}
