/* A hash table of the keys that a sandbox has seen, with their state in the current batch and
 * script. */
#pragma once

#include "base/hash_table.h"
#include "node/scripts/messages.h"

struct sandbox_key {
    struct hash_node node;
    struct sandbox_key *next_touched; /* next key that the current script accessed */
    bool may_be_in_machine; /* the state machine may hold this key from any batch or project */

    /* State within the current batch. */
    uint64_t batch;
    struct script_row row; /* the shard's row; its value is cleared once loaded */
    bool is_known;         /* `row` is filled */
    bool is_loaded;        /* loaded into the sandbox's state machine */
    bool is_written;       /* written by an earlier script in the batch */

    /* State within the current script. */
    bool is_touched;
    bool is_set;            /* its value was written, or the key removed */
    bool is_expiry_changed; /* its expiry changed */
    bool exists;            /* the key existed when the script began */

    uint32_t size;
    uint8_t name[];
};

struct sandbox_keys {
    struct hash_table table;
    uint64_t batch;
    struct sandbox_key *touched; /* the current script's keys, in order of first access */
    struct sandbox_key **last_touched;
};

static inline struct slice sandbox_key_name(const struct sandbox_key *key) {
    return slice_make(key->name, key->size);
}

/* Finds or adds a key. The pointer is valid until sandbox_keys_clear(). */
struct sandbox_key *sandbox_keys_get(struct sandbox_keys *keys, struct slice name);
void sandbox_keys_touch(struct sandbox_keys *keys, struct sandbox_key *key);
/* Resets the per-script state of all keys. */
void sandbox_keys_begin_script(struct sandbox_keys *keys);
/* Resets the per-batch state of all keys. */
void sandbox_keys_begin_batch(struct sandbox_keys *keys);
void sandbox_keys_clear(struct sandbox_keys *keys);
