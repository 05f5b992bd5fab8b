/* The metadata of one key. */
#pragma once

#include "base/bytes.h"

/* A key as of its lookup. After a write to the key, it must be looked up again. The numbers of a
 * missing key are 0. */
struct key {
    struct slice name;
    bool exists;
    uint8_t type;         /* enum key_type; a missing key reads as a string */
    bool has_pages;       /* It is a collection that does not fit in its own row. */
    uint32_t fresh_bytes; /* the memory of a row whose value the running entry has written, or 0 */
    uint64_t size;        /* of a string, or what the quota counts for a collection's elements */
    uint64_t expires_at_ms; /* 0: never */
    uint64_t version;

    /* The remaining fields are private to the keyspace. */
    uint64_t hash;
    struct staged_key *staged;
};

/* Returns the number of bytes that the key counts toward the quota. */
static inline uint64_t key_usage(const struct key *key) {
    return key->exists ? key->name.size + key->size : 0;
}
