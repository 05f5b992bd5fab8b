/* A Bloom filter of keys (Bloom, 1970) with all bits of a key in one word, so that a question waits
 * for the memory once (Putze, Sanders, Singler 2007). It never denies a key that it was made of,
 * and takes few others for one, by calculation 2 % with 10 bits for each, 0.5 % with 16. */
#pragma once

#include <stddef.h>

#include "node/lsm/row/row.h"

/* A zeroed struct may have any key. */
struct key_filter {
    uint64_t *words;
    size_t n_words;
};

/* What filters know a key by. */
uint64_t key_filter_hash(struct row_place place);

void key_filter_make(struct key_filter *filter, const uint64_t *hashes, size_t n,
                     unsigned bits_for_each);
/* From the bytes of its words. */
void key_filter_copy(struct key_filter *filter, struct slice bytes);
void key_filter_free(struct key_filter *filter);

/* A key sets these bits ... */
static inline uint64_t key_filter_bits(uint64_t hash) {
    const uint64_t one = 1;
    return one << (hash & 63) | one << (hash >> 6 & 63) | one << (hash >> 12 & 63) |
           one << (hash >> 18 & 63);
}

/* ... of this word. */
static inline size_t key_filter_at(const struct key_filter *filter, uint64_t hash) {
    return (hash >> 32) * filter->n_words >> 32;
}

static inline const uint64_t *key_filter_word(const struct key_filter *filter, uint64_t hash) {
    static const uint64_t any = UINT64_MAX;
    return filter->n_words > 0 ? &filter->words[key_filter_at(filter, hash)] : &any;
}

static inline bool key_filter_may_have(const struct key_filter *filter, uint64_t hash) {
    return (key_filter_bits(hash) & ~*key_filter_word(filter, hash)) == 0;
}
