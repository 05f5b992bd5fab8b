/* Remembers a hash of each key that an import has written. After a lost connection, this tells the
 * keys that the source has deleted meanwhile from those that the project got elsewhere. */
#pragma once

#include "base/bytes.h"

/* A zeroed struct is empty. */
struct copied_keys {
    uint64_t *slots; /* open addressing; 0 is free, and bit 0 marks a stale key */
    size_t n_slots;
    size_t count;
    bool has_overflowed; /* beyond about seven million keys; the set is then useless */
};

/* Adds a key, or confirms a stale one. */
void copied_keys_add(struct copied_keys *keys, unsigned database, struct slice key);
void copied_keys_mark_all_stale(struct copied_keys *keys);
bool copied_keys_is_stale(const struct copied_keys *keys, unsigned database, struct slice key);
void copied_keys_free(struct copied_keys *keys);
