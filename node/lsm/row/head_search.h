/* Binary searches in sorted key heads (key_prefix.h). Several searches are interleaved, so that
 * their CPU cache misses overlap. */
#pragma once

#include <stdint.h>

enum { HEAD_SEARCHES_MAX = 32 };

/* A search for `head` among `n` heads, where n > 0. */
struct head_search {
    const uint64_t *heads;
    uint64_t n;
    uint64_t head;
    uint64_t below; /* result: the number of smaller heads */
    uint64_t up_to; /* result: the number of smaller or equal heads; ties need the full keys */
};

void head_search_all(struct head_search *searches, unsigned n);
