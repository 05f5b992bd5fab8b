#include "node/rows/key_filter.h"

#include "base/mem.h"
#include "node/rows/digest.h"

enum { WORD_BITS_LOG = 6 };

/* The same in each process, so that a simulation can be repeated. Clients who choose keys with the
 * same bits gain nothing: these are looked for in the database. */
uint64_t key_filter_hash(struct row_place place) {
    return digest_bytes(digest_mix(place.project ^ (place.epoch << 32)), place.key);
}

static uint64_t *word_of(const struct key_filter *filter, uint64_t hash) {
    return &filter->words[(hash >> 32) * filter->n_words >> 32];
}

static uint64_t bits_of(uint64_t hash) {
    const uint64_t one = 1;
    return one << (hash & 63) | one << (hash >> 6 & 63) | one << (hash >> 12 & 63) |
           one << (hash >> 18 & 63);
}

void key_filter_make(struct key_filter *filter, const uint64_t *hashes, size_t n,
                     unsigned bits_for_each) {
    filter->n_words = (n * bits_for_each >> WORD_BITS_LOG) + 1;
    filter->words = mem_zalloc(filter->n_words, sizeof filter->words[0]);
    for (size_t i = 0; i < n; i++) {
        *word_of(filter, hashes[i]) |= bits_of(hashes[i]);
    }
}

void key_filter_copy(struct key_filter *filter, struct slice bytes) {
    filter->n_words = bytes.size / sizeof filter->words[0];
    filter->words = mem_alloc(bytes.size);
    memcpy(filter->words, bytes.data, bytes.size);
}

void key_filter_free(struct key_filter *filter) {
    mem_free(filter->words);
    *filter = (struct key_filter){0};
}

bool key_filter_may_have(const struct key_filter *filter, uint64_t hash) {
    uint64_t bits = bits_of(hash);
    return filter->n_words == 0 || (*word_of(filter, hash) & bits) == bits;
}

const void *key_filter_word(const struct key_filter *filter, uint64_t hash) {
    return filter->n_words > 0 ? (const void *)word_of(filter, hash) : filter;
}
