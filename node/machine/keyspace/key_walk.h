/* Iterates in sorted order over the keys of an operation's project, which must exist. A storage
 * error or a pause ends a walk, and is recorded in the operation's context. */
#pragma once

#include "node/machine/keyspace/context.h"

/* A page ends after this many steps of glob_match_bounded(). */
enum { READ_MATCH_STEPS = 4 << 20 };

struct key_walk {
    struct operation *op;
    struct lsm_iterator *iterator;
    struct slice key; /* valid until the next step */
    uint64_t expires_at_ms;
    uint8_t type;
};

/* See machine_allow_pauses(). */
void key_walk_allow_pauses(struct keyspace *keyspace, bool is_allowed);
/* Makes the command wait for a later step. Returns false. */
bool key_walk_pause(struct operation *op);
/* Counts `work`, in keys. Returns false if the command has paused or failed. */
bool key_walk_admit(struct operation *op, unsigned work);
/* Walks the keys in [from, end); an empty `end` means no limit. No row may be changed before
 * key_walk_end(). */
struct key_walk key_walk_begin(struct operation *op, struct slice from, struct slice end);
/* Returns false at the end. Expired keys are returned too, so that callers can count them toward
 * their limits: see expiry_has_passed(). */
bool key_walk_next(struct key_walk *walk);
void key_walk_end(struct key_walk *walk);
/* Whether the current command has skipped so many tombstones that it should end its page. A pause
 * cannot bound those in ranges that are too short or too many to be cached
 * (node/lsm/iterator/gaps.h). */
bool key_walk_should_stop(const struct operation *op);
/* Sets `end` to the first string after all keys with the prefix, or empties it if there is none. */
void key_prefix_end(struct slice prefix, struct buffer *end);
/* Finds the last key in [from, end), and returns its expiry time. Empties `out` if there is none.
 */
uint64_t key_walk_last(struct operation *op, struct slice from, struct slice end,
                       struct buffer *out);
