/* Remembers what the project's copy of a collection contains, as a hash of each element, so that an
 * import can write only the differences. All shadows share a memory limit. */
#pragma once

#include "base/hash_table.h"

/* A member of a hash, set or sorted set, or a stream entry, whose name is its ID. */
struct shadow_member {
    struct hash_node node;
    uint64_t hash;
    uint32_t round; /* in which the source last had it */
    uint32_t size;
    uint8_t name[];
};

struct shadow {
    struct hash_node node;
    int64_t version; /* of the project's key; 0 while the shadow is empty */
    uint32_t round;
    struct hash_table members;
    struct buffer list;     /* a u64 hash for each element of a list */
    uint64_t element_bytes; /* their average size */
    size_t memory;
};

/* A zeroed struct is empty. */
struct shadows {
    struct hash_table table;
    size_t memory;
};

/* Finds or creates the shadow of a key. Opening or growing one shadow may drop the others. */
struct shadow *shadows_open(struct shadows *shadows, unsigned database, struct slice key);
void shadows_drop(struct shadows *shadows, struct shadow *shadow);
void shadows_free(struct shadows *shadows);
/* Whether a collection of this length can possibly have a shadow. */
bool shadows_may_hold(uint64_t length);

enum shadow_change { SHADOW_SAME, SHADOW_CHANGED, SHADOW_FULL };
/* Records that the source has this member in the current round. */
enum shadow_change shadow_put(struct shadows *shadows, struct shadow *shadow, struct slice name,
                              uint64_t hash);
void shadow_remove(struct shadows *shadows, struct shadow *shadow, struct shadow_member *member);
/* Takes over the hashes of a list. */
void shadow_set_list(struct shadows *shadows, struct shadow *shadow, struct buffer hashes);

struct overlap {
    size_t old_start, new_start, length;
};
/* Finds a long run of elements that two lists of hashes share, in linear time. */
struct overlap shadow_overlap(struct slice before, struct slice after);
