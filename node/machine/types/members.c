/* Keeps the two trees of a sorted set consistent. */
#include "node/machine/types/members.h"

#include "base/number.h"
#include "node/machine/codec/state.h"

#define SIGN_BIT (UINT64_C(1) << 63)

/* Returns an integer that sorts like the score. Negative zero becomes zero. */
static uint64_t score_order(double score) {
    uint64_t bits = score == 0 ? 0 : double_to_bits(score);
    return (bits & SIGN_BIT) != 0 ? ~bits : bits | SIGN_BIT;
}

#define BIG_ENDIAN_SLICE(number) SLICE_U64(__builtin_bswap64(number))

double score_decode(struct slice bytes) {
    struct reader reader = reader_make(bytes);
    uint64_t order = __builtin_bswap64(reader_u64(&reader));
    return double_from_bits((order & SIGN_BIT) != 0 ? order & ~SIGN_BIT : ~order);
}

static struct slice score_key(struct buffer *key, struct slice score, struct slice member) {
    buffer_assign(key, score);
    buffer_append_slice(key, member);
    return buffer_slice(key);
}

void zset_split_score(struct element *element) {
    struct reader key = reader_make(element->key);
    element->value = reader_take(&key, SCORE_SIZE);
    element->key = key.rest;
}

uint64_t zset_count_below(struct collection *zset, double score, bool or_equal) {
    return tree_rank(collection_tree(zset, SCORE_TREE),
                     BIG_ENDIAN_SLICE(score_order(score) + or_equal));
}

uint64_t zset_rank(struct collection *zset, const struct element *member) {
    struct buffer key = {0};
    uint64_t rank =
        tree_rank(collection_tree(zset, SCORE_TREE), score_key(&key, member->value, member->key));
    buffer_free(&key);
    return rank;
}

void zset_put(struct collection *zset, struct slice member, double score) {
    struct tree *members = collection_tree(zset, MEMBER_TREE);
    struct tree *scores = collection_tree(zset, SCORE_TREE);
    struct slice encoded = BIG_ENDIAN_SLICE(score_order(score));
    struct buffer key = {0};
    struct element old;
    if (tree_find(members, member, &old)) {
        (void)tree_delete(scores, score_key(&key, old.value, member));
        tree_set_at(members, old.rank, encoded);
    } else {
        (void)tree_put(members, member, encoded);
    }
    (void)tree_put(scores, score_key(&key, encoded, member), (struct slice){0});
    buffer_free(&key);
}

/* ---- many members ---- */

/* These numbers determine the pages, so a change needs a feature level. */
enum {
    EDIT_SORTED_MIN = 64,
    EDIT_PENDING_BYTES = 16 << 20,
    SWEEP_FACTOR = 8,
    SWEEP_BYTES = 64 << 20
};

struct zset_change {
    uint64_t prefix; /* of the key in the other tree, which decides most comparisons */
    uint32_t offset;
    uint32_t size;
};

/* Converts a key of SCORE_TREE to an element of either tree. */
static struct element element_in(unsigned tree, struct slice key) {
    struct element element = {.key = key};
    if (tree == MEMBER_TREE) {
        zset_split_score(&element);
    }
    return element;
}

static struct element element_of(const struct zset_edit *edit, const struct zset_change *change) {
    return element_in(edit->other_tree, slice_make(edit->keys.data + change->offset, change->size));
}

static int compare_changes(const void *a, const void *b, void *edit) {
    const struct zset_change *x = a, *y = b;
    if (x->prefix != y->prefix) {
        return x->prefix < y->prefix ? -1 : 1;
    }
    return slice_compare(element_of(edit, x).key, element_of(edit, y).key);
}

static void apply_changes(struct zset_edit *edit) {
    struct tree *tree = collection_tree(edit->zset, edit->other_tree);
    bool is_sorted = keyspace_sort(edit->op, edit->changes, edit->n_changes,
                                   sizeof edit->changes[0], compare_changes, edit);
    for (size_t i = 0; is_sorted && i < edit->n_changes; i++) {
        const struct element element = element_of(edit, &edit->changes[i]);
        (void)(edit->removes ? tree_delete(tree, element.key)
                             : tree_put(tree, element.key, element.value));
    }
    edit->n_changes = 0;
    edit->keys.size = 0;
}

/* Returns the member's key in SCORE_TREE. */
static struct slice add_change(struct zset_edit *edit, struct slice member, struct slice score) {
    if (edit->keys.size + edit->n_changes * sizeof edit->changes[0] > EDIT_PENDING_BYTES) {
        apply_changes(edit);
    }
    struct zset_change change = {0, (uint32_t)edit->keys.size,
                                 (uint32_t)(score.size + member.size)};
    struct slice key = edit->other_tree == SCORE_TREE ? score : member;
    for (size_t i = 0; i < sizeof change.prefix; i++) {
        change.prefix = change.prefix << 8 | (i < key.size ? key.data[i] : 0);
    }
    buffer_append_slice(&edit->keys, score);
    buffer_append_slice(&edit->keys, member);
    ARRAY_GROW(edit->changes, edit->n_changes, edit->capacity, 64);
    edit->changes[edit->n_changes++] = change;
    return slice_make(edit->keys.data + change.offset, change.size);
}

static unsigned other_than(unsigned tree) {
    return tree == SCORE_TREE ? MEMBER_TREE : SCORE_TREE;
}

struct zset_edit zset_begin_edit(struct operation *op, struct collection *zset, unsigned tree,
                                 uint64_t count) {
    return (struct zset_edit){.op = op,
                              .zset = zset,
                              .other_tree = other_than(tree),
                              .sorts = count >= EDIT_SORTED_MIN &&
                                       keyspace_has_level(op, MACHINE_LEVEL_6)};
}

void zset_add_new(struct zset_edit *edit, struct slice member, double score) {
    if (!edit->sorts) {
        zset_put(edit->zset, member, score);
        return;
    }
    unsigned tree = other_than(edit->other_tree);
    const struct element element =
        element_in(tree, add_change(edit, member, BIG_ENDIAN_SLICE(score_order(score))));
    (void)tree_put(collection_tree(edit->zset, tree), element.key, element.value);
}

void zset_end_edit(struct zset_edit *edit) {
    if (edit->n_changes > 0) {
        apply_changes(edit);
    }
    buffer_free(&edit->keys);
    mem_free(edit->changes);
}

/* The first and the last key of a range of one tree. */
struct key_range {
    unsigned tree;
    struct buffer low, high;
};

/* Compares an element of MEMBER_TREE with a key of SCORE_TREE. */
static int compare_by_score(const struct element *member, const struct buffer *key) {
    struct reader score = reader_make(member->value), bound = reader_make(buffer_slice(key));
    uint64_t a = __builtin_bswap64(reader_u64(&score)), b = __builtin_bswap64(reader_u64(&bound));
    return a < b ? -1 : a > b ? 1 : slice_compare(member->key, bound.rest);
}

static bool is_counterpart(const struct element *element, void *data) {
    const struct key_range *range = data;
    if (range->tree == SCORE_TREE) {
        return compare_by_score(element, &range->high) <= 0 &&
               compare_by_score(element, &range->low) >= 0;
    }
    struct slice member = element_in(MEMBER_TREE, element->key).key;
    return slice_compare(member, buffer_slice(&range->high)) <= 0 &&
           slice_compare(member, buffer_slice(&range->low)) >= 0;
}

/* Reading the whole other tree is cheaper than sorting and finding a large share of its members. A
 * script keeps all that it reads, so a very large tree qualifies only if that is no more. */
static bool prefers_sweep(struct tree *tree, uint64_t first, uint64_t count) {
    uint64_t factor = tree_bytes(tree) <= SWEEP_BYTES ? SWEEP_FACTOR : 2;
    return tree_count(tree) <= factor * count &&
           tree_bytes(tree) <= factor * tree_range_bytes(tree, first, count);
}

static void sweep_counterparts(struct collection *zset, unsigned tree, uint64_t first,
                               uint64_t count) {
    struct key_range range = {.tree = tree};
    struct element element;
    (void)tree_at(collection_tree(zset, tree), first, &element);
    buffer_assign(&range.low, element.key);
    (void)tree_at(collection_tree(zset, tree), first + count - 1, &element);
    buffer_assign(&range.high, element.key);
    tree_remove_matching(collection_tree(zset, other_than(tree)), count, is_counterpart, &range);
    buffer_free(&range.low);
    buffer_free(&range.high);
}

static void remove_counterparts(struct operation *op, struct collection *zset, unsigned tree,
                                uint64_t first, uint64_t count) {
    struct tree *from = collection_tree(zset, tree);
    struct tree *other = collection_tree(zset, other_than(tree));
    if (count == tree_count(other)) {
        tree_remove_range(other, 0, count);
        return;
    }
    struct zset_edit edit = zset_begin_edit(op, zset, tree, count);
    if (edit.sorts && prefers_sweep(from, first, count)) {
        sweep_counterparts(zset, tree, first, count);
        return;
    }
    struct element element;
    edit.removes = true;
    for (uint64_t i = 0; i < count && tree_at(from, first + i, &element); i++) {
        if (tree == SCORE_TREE) {
            zset_split_score(&element);
        }
        if (edit.sorts) {
            (void)add_change(&edit, element.key, element.value);
        } else {
            (void)tree_delete(other, tree == SCORE_TREE
                                         ? element.key
                                         : score_key(&edit.keys, element.value, element.key));
        }
    }
    zset_end_edit(&edit);
}

void zset_remove_range(struct operation *op, struct collection *zset, unsigned tree, uint64_t first,
                       uint64_t count) {
    remove_counterparts(op, zset, tree, first, count);
    tree_remove_range(collection_tree(zset, tree), first, count);
}
