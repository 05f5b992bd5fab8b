/* A set of keys that iterates in insertion order. It does not use base/hash_table.h, because
 * imports keep millions of keys within a memory limit, and this layout needs no allocation per key.
 */
#pragma once

#include "base/bytes.h"

/* A zeroed struct is an empty set. */
struct key_set {
    struct buffer names; /* each a u32 length, the bytes and the value */
    size_t *slots;       /* open addressing: offset in `names` + 1, or 0 if free */
    size_t n_slots;      /* a power of two, or 0 */
    size_t count;
    size_t
        value_size; /* bytes that the caller stores with each key; set it while the set is empty */
};

/* Returns false if the key was already in the set. */
bool key_set_add(struct key_set *set, struct slice key);
bool key_set_has(const struct key_set *set, struct slice key);
/* The key must be in the set. Its value starts as zeros, and is valid until the set changes. */
uint8_t *key_set_value(const struct key_set *set, struct slice key);
/* Returns the key at *at, which starts at 0, and advances *at. Returns false at the end. The key is
 * valid until the set changes. */
bool key_set_next(const struct key_set *set, size_t *at, struct slice *key);
/* Bytes of memory. */
size_t key_set_memory(const struct key_set *set);
void key_set_free(struct key_set *set);
