/* How much one of many may hold of something that they share: as large a part of what is free as is
 * free of the whole. One alone comes to 38 %, and the more is taken the less each may add, so that
 * hundreds would have to join to leave nothing. Who holds nothing is not refused before that.
 *
 * The answer follows from the counts alone, so that it can be part of a replicated state. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"

/* What one may hold of `limit` while all together hold `used`. */
static inline uint64_t fair_share(uint64_t limit, uint64_t used) {
    ASSERT(limit > 0);
    uint64_t free = used < limit ? limit - used : 0;
    unsigned shift = 0; /* keeps the product in 64 bits */
    while (limit >> shift > UINT32_MAX) {
        shift++;
    }
    return ((free >> shift) * (free >> shift) / (limit >> shift)) << shift;
}

/* Whether one that holds `own` of it may take more. */
static inline bool fair_share_allows(uint64_t limit, uint64_t used, uint64_t own) {
    return used < limit && own <= fair_share(limit, used);
}

/* The same for what is given back in moments: an eighth of it is shared, and the rest is for
 * whoever comes. */
static inline bool fair_share_allows_briefly(uint64_t limit, uint64_t used, uint64_t own) {
    return used < limit - limit / 8 || fair_share_allows(limit, used, own);
}
