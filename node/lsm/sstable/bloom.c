#include "node/lsm/sstable/bloom.h"

#include "base/mem.h"
#include "node/lsm/row/digest.h"

enum { WORD_BITS_LOG = 6 };

/* The hash has no random seed, so that simulations are reproducible. Colliding keys gain a client
 * nothing: they only cause a lookup in the file. */
uint64_t bloom_hash(struct internal_key place) {
    return digest_bytes(digest_mix(place.project ^ (place.epoch << 32)), place.key);
}

void bloom_make(struct bloom_filter *filter, const uint64_t *hashes, size_t n,
                unsigned bits_per_key) {
    filter->n_words = (n * bits_per_key >> WORD_BITS_LOG) + 1;
    filter->words = mem_zalloc(filter->n_words, sizeof filter->words[0]);
    for (size_t i = 0; i < n; i++) {
        filter->words[bloom_word_index(filter, hashes[i])] |= bloom_bits(hashes[i]);
    }
}

void bloom_copy(struct bloom_filter *filter, struct slice bytes) {
    filter->n_words = bytes.size / sizeof filter->words[0];
    filter->words = mem_alloc(bytes.size);
    memcpy(filter->words, bytes.data, bytes.size);
}

void bloom_free(struct bloom_filter *filter) {
    mem_free(filter->words);
    *filter = (struct bloom_filter){0};
}
