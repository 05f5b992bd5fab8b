/* Hashes values so that equal ones have the same hash in Redis and in invoke-kv, although the two
 * return members in different orders and format scores differently. */
#pragma once

#include "formats/entries.h"

uint64_t fingerprint_bytes(uint64_t seed, struct slice bytes);
uint64_t fingerprint_key(unsigned database, struct slice key);
/* Omits the times of consumers and pending entries, which Redis reports only as idle times. */
uint64_t fingerprint_element(const struct element_type *type, const struct element_view *element);

/* Starts zeroed. */
struct fingerprint {
    uint64_t length; /* in elements, or in bytes for a string */
    uint64_t value;
    uint64_t stream_state;
    uint64_t groups; /* with their consumers and pending entries; 0 without groups */
};

/* Adds a string, or the next chunk of a collection. */
void fingerprint_add(struct fingerprint *fingerprint, const struct entry *entry);
