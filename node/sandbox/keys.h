/* Which keys a sandbox has heard of, and what the scripts of a batch did with them. */
#pragma once

#include "node/scripts/messages.h"

struct sandbox_key {
    struct sandbox_key *next_in_bucket;
    struct sandbox_key *next_touched; /* by the present script */
    bool is_placed;                   /* the machine may have it, of whatever batch and project */

    /* In the present batch. */
    uint64_t batch;
    struct script_row row; /* as the shard has it; the value only until it is placed */
    bool is_known;         /* `row` is filled */
    bool is_ready;         /* the sandbox's machine has it */
    bool is_written;       /* by a script before the present one */

    /* By the present script. */
    bool is_touched;
    bool is_set;   /* its value was written, or the key removed */
    bool is_moved; /* its expiry was */
    bool exists;   /* when the script began */

    uint32_t hash;
    uint32_t size;
    uint8_t name[];
};

struct sandbox_keys {
    struct sandbox_key **buckets;
    unsigned n_buckets; /* a power of 2, or 0 */
    unsigned count;
    uint64_t batch;
    struct sandbox_key *touched; /* in the order in which the script came to them ... */
    struct sandbox_key **last_touched;
};

static inline struct slice sandbox_key_name(const struct sandbox_key *key) {
    return slice_make(key->name, key->size);
}

/* Added when it is new. Valid until sandbox_keys_clear(). */
struct sandbox_key *sandbox_keys_get(struct sandbox_keys *keys, struct slice name);
void sandbox_keys_touch(struct sandbox_keys *keys, struct sandbox_key *key);
/* Another script begins. */
void sandbox_keys_untouch(struct sandbox_keys *keys);
/* Another batch begins: nothing is known of any key. */
void sandbox_keys_forget(struct sandbox_keys *keys);
void sandbox_keys_clear(struct sandbox_keys *keys);
