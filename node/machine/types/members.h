/* How lists, hashes, sets and sorted sets use their trees. This is a stored format.
 *
 *     type        tree         key            value
 *     list        MEMBER_TREE  (empty)        element
 *     hash        MEMBER_TREE  field          value
 *     set         MEMBER_TREE  member         (empty)
 *     sorted set  MEMBER_TREE  member         score
 *                 SCORE_TREE   score, member  (empty)
 *
 * Scores are encoded so that their byte order is their numeric order. */
#pragma once

#include "node/machine/keyspace/collection.h"

enum { MEMBER_TREE, SCORE_TREE };
enum { SCORE_SIZE = 8 };

static inline enum key_type members_type(const struct operation *op) {
    return command_rules[op->command->kind].type;
}

/* An open collection with its MEMBER_TREE. */
struct members {
    struct collection *collection;
    struct tree *tree;
};

/* Opens a key of the operation's type. Returns false if the command has been refused. */
static inline bool members_open(struct operation *op, struct slice name, struct members *members) {
    struct collection *collection = collection_open(op, name, members_type(op));
    if (collection == NULL) {
        return false;
    }
    *members = (struct members){collection, collection_tree(collection, MEMBER_TREE)};
    return true;
}

/* Replies with the number of changed members, and records the event if there are any. */
static inline void members_reply_and_notify(struct operation *op, struct collection *collection,
                                            uint64_t count, const char *event) {
    result_set_integer(op->result, (int64_t)count);
    if (count > 0) {
        collection_notify(collection, event);
    }
}

/* ---- sorted sets ---- */

/* Decodes the score at the start of `bytes`. */
double score_decode(struct slice bytes);
/* Returns the number of members with a lower score, optionally including those with this score. */
uint64_t zset_count_below(struct collection *zset, double score, bool or_equal);
/* Returns the rank by score of an element of MEMBER_TREE. */
uint64_t zset_rank(struct collection *zset, const struct element *member);
/* Adds a member or changes its score. `member` must not point into this collection. */
void zset_put(struct collection *zset, struct slice member, double score);
/* Removes a range of ranks of either tree, together with their elements in the other tree. */
void zset_remove_range(struct operation *op, struct collection *zset, unsigned tree, uint64_t first,
                       uint64_t count);
/* Converts an element of SCORE_TREE to the form that it has in MEMBER_TREE. */
void zset_split_score(struct element *element);

/* Changes many members that arrive in the order of one tree. The changes to the other tree are
 * sorted first, because random accesses to a large tree are several times slower. */
struct zset_edit {
    struct operation *op;
    struct collection *zset;
    unsigned other_tree;
    bool sorts;
    bool removes;
    struct buffer keys; /* of SCORE_TREE, for the pending changes */
    struct zset_change *changes;
    size_t n_changes;
    size_t capacity;
};

struct zset_edit zset_begin_edit(struct operation *op, struct collection *zset, unsigned tree,
                                 uint64_t count);
/* Adds a member that does not exist yet. */
void zset_add_new(struct zset_edit *edit, struct slice member, double score);
void zset_end_edit(struct zset_edit *edit);
