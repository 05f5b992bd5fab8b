#include "node/rows/key_filter.h"

#include "base/mem.h"
#include "node/rows/digest.h"

enum { KEYS_PER_WORD = 8, BITS_OF_KEY = 4, WORD_BITS_LOG = 6 };

void key_filter_make(struct key_filter *filter, size_t bytes) {
    size_t n_words = bytes / sizeof(uint64_t);
    *filter = (struct key_filter){.n_words = n_words};
    filter->words = mem_zalloc(n_words, sizeof filter->words[0]);
}

void key_filter_free(struct key_filter *filter) {
    mem_free(filter->words);
    *filter = (struct key_filter){0};
}

/* The same in each process, so that a simulation can be repeated. Clients who choose keys with the
 * same bits gain nothing: these are looked for in the database. */
static uint64_t hash_of(struct row_place place) {
    return digest_bytes(digest_mix(place.project ^ (place.epoch << 32)), place.key);
}

static uint64_t *word_of(const struct key_filter *filter, uint64_t hash) {
    return &filter->words[(hash >> 32) * filter->n_words >> 32];
}

static uint64_t bits_of(uint64_t hash) {
    uint64_t bits = 0;
    for (unsigned i = 0; i < BITS_OF_KEY; i++) {
        bits |= UINT64_C(1) << (hash >> (i * WORD_BITS_LOG) & 63);
    }
    return bits;
}

bool key_filter_add(struct key_filter *filter, struct row_place place) {
    if (filter->count >= filter->n_words * KEYS_PER_WORD) {
        return false;
    }
    uint64_t hash = hash_of(place);
    *word_of(filter, hash) |= bits_of(hash);
    filter->count++;
    return true;
}

bool key_filter_may_have(const struct key_filter *filter, struct row_place place) {
    uint64_t hash = hash_of(place);
    uint64_t bits = bits_of(hash);
    return (*word_of(filter, hash) & bits) == bits;
}
