/* A Bloom filter of keys (Bloom, 1970) with all bits of a key in one word, so that a question waits
 * for the memory once (Putze, Sanders, Singler 2007). It never denies a key that was added, and
 * takes few others for one: about 4 % when it is full. */
#pragma once

#include <stddef.h>

#include "node/rows/kept_row.h"

/* A zeroed struct has no room. */
struct key_filter {
    uint64_t *words;
    size_t n_words;
    uint64_t count; /* of keys that were added */
};

void key_filter_make(struct key_filter *filter, size_t bytes);
void key_filter_free(struct key_filter *filter);

/* False when it is full. */
bool key_filter_add(struct key_filter *filter, struct row_place place);
bool key_filter_may_have(const struct key_filter *filter, struct row_place place);
