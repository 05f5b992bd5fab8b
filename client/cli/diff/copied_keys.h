/* Remembers a hash of each key that an import has written, together with its database. This tells
 * the keys that the source has deleted from those that the project got elsewhere. An import could
 * neither keep nor delete a forgotten key safely, so it stops when the set reaches --max-keys. */
#pragma once

#include "base/bytes.h"

/* A zeroed struct is empty. */
struct copied_keys {
    uint64_t *slots; /* open addressing; 0 is free, and bit 0 marks a stale key */
    size_t n_slots;
    size_t count;
};

/* Adds a key, or confirms a stale one. */
void copied_keys_add(struct copied_keys *keys, unsigned database, struct slice key);
void copied_keys_remove(struct copied_keys *keys, unsigned database, struct slice key);
/* Returns whether the set has the key, which may be stale. */
bool copied_keys_has(const struct copied_keys *keys, unsigned database, struct slice key);
void copied_keys_mark_all_stale(struct copied_keys *keys);
bool copied_keys_is_stale(const struct copied_keys *keys, unsigned database, struct slice key);
void copied_keys_remove_stale(struct copied_keys *keys);
void copied_keys_free(struct copied_keys *keys);
