/* Keeps the two trees of a sorted set consistent. */
#include "node/machine/types/members.h"

#include "base/number.h"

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

static void remove_counterparts(struct collection *zset, unsigned tree, uint64_t first,
                                uint64_t count) {
    struct tree *from = collection_tree(zset, tree);
    struct tree *other = collection_tree(zset, tree == SCORE_TREE ? MEMBER_TREE : SCORE_TREE);
    if (count == tree_count(other)) {
        tree_remove_range(other, 0, count);
        return;
    }
    struct buffer key = {0};
    struct element element;
    for (uint64_t i = 0; i < count && tree_at(from, first + i, &element); i++) {
        if (tree == SCORE_TREE) {
            zset_split_score(&element);
        } else {
            element.key = score_key(&key, element.value, element.key);
        }
        (void)tree_delete(other, element.key);
    }
    buffer_free(&key);
}

void zset_remove_range(struct collection *zset, unsigned tree, uint64_t first, uint64_t count) {
    remove_counterparts(zset, tree, first, count);
    tree_remove_range(collection_tree(zset, tree), first, count);
}
