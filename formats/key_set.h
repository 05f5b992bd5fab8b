/* A set of keys, each told once, in the order in which they came. Pure. */
#pragma once

#include "base/bytes.h"

/* A zeroed struct is an empty set. */
struct key_set {
    struct buffer names; /* each a u32 length and the bytes */
    size_t *slots;       /* open addressing: place in `names` + 1, 0: free */
    size_t n_slots;      /* a power of two, or 0 */
    size_t count;
};

/* False when it was there. */
bool key_set_add(struct key_set *set, struct slice key);
/* The key at *at, which starts as 0 and moves on; false at the end. Valid until the next change. */
bool key_set_next(const struct key_set *set, size_t *at, struct slice *key);
/* Bytes of memory. */
size_t key_set_memory(const struct key_set *set);
void key_set_free(struct key_set *set);
