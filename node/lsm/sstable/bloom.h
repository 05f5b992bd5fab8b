/* A blocked Bloom filter (Putze, Sanders, Singler 2007): all bits of a key are in one word, so a
 * query costs one CPU cache miss. The calculated false positive rate is 2% at 10 bits per key
 * and 0.5% at 16. A finished filter is immutable. */
#pragma once

#include <stddef.h>

#include "node/lsm/row/row.h"

/* A zeroed filter matches every key. */
struct bloom_filter {
    uint64_t *words;
    size_t n_words;
};

uint64_t bloom_hash(struct internal_key place);

void bloom_make(struct bloom_filter *filter, const uint64_t *hashes, size_t n,
                unsigned bits_per_key);
/* Creates a filter from its stored bytes. */
void bloom_copy(struct bloom_filter *filter, struct slice bytes);
void bloom_free(struct bloom_filter *filter);

/* Returns the bits that a key sets in its word. */
static inline uint64_t bloom_bits(uint64_t hash) {
    const uint64_t one = 1;
    return one << (hash & 63) | one << (hash >> 6 & 63) | one << (hash >> 12 & 63) |
           one << (hash >> 18 & 63);
}

/* Returns the index of a key's word. */
static inline size_t bloom_word_index(const struct bloom_filter *filter, uint64_t hash) {
    return (hash >> 32) * filter->n_words >> 32;
}

static inline const uint64_t *bloom_word(const struct bloom_filter *filter, uint64_t hash) {
    static const uint64_t any = UINT64_MAX;
    return filter->n_words > 0 ? &filter->words[bloom_word_index(filter, hash)] : &any;
}

static inline bool bloom_may_have(const struct bloom_filter *filter, uint64_t hash) {
    return (bloom_bits(hash) & ~*bloom_word(filter, hash)) == 0;
}
