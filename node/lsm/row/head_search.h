/* Binary searches in sorted key heads (key_prefix.h). Several searches are interleaved, so that
 * their CPU cache misses overlap. */
#pragma once

#include <stdint.h>

enum { HEAD_SEARCHES_MAX = 32 };

/* Among n > 0 heads. */
struct head_search {
    const uint64_t *heads;
    uint64_t n;
    uint64_t head;
    uint64_t below; /* found: so many are smaller, ... */
    uint64_t up_to; /* ... and so many are not larger; between these only whole keys tell */
};

void head_search_all(struct head_search *searches, unsigned n);
