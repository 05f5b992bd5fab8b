/* The scores, ranks and ranges of sorted sets. */
#include <math.h>

#include "base/number.h"
#include "node/machine/types/range.h"

enum update { UPDATE_REFUSED, UPDATE_SKIPPED, UPDATE_UNCHANGED, UPDATE_CHANGED, UPDATE_ADDED };

/* Applies the next score and member of the arguments, and sets *score to the new score. */
static enum update update_next(struct operation *op, const struct members *zset, double *score) {
    *score = double_from_bits(next_number(op));
    struct slice member = next_arg(op);
    struct element element;
    bool exists = tree_find(zset->tree, member, &element);
    double old = exists ? score_decode(element.value) : 0;
    if (has_flag(op, exists ? COMMAND_FLAG_NX : COMMAND_FLAG_XX)) {
        return UPDATE_SKIPPED;
    }
    *score += op->command->kind == COMMAND_ZINCRBY ? old : 0;
    if (isnan(*score)) {
        OP_REFUSE(op, REFUSAL_SCORE_NAN);
        return UPDATE_REFUSED;
    }
    if (exists && ((has_flag(op, COMMAND_FLAG_GT) && *score <= old) ||
                   (has_flag(op, COMMAND_FLAG_LT) && *score >= old))) {
        return UPDATE_SKIPPED;
    }
    if (exists && *score == old) {
        return UPDATE_UNCHANGED;
    }
    zset_put(zset->collection, member, *score);
    return exists ? UPDATE_CHANGED : UPDATE_ADDED;
}

void apply_zadd(struct operation *op) {
    struct members zset;
    if (!members_open(op, next_arg(op), &zset)) {
        return;
    }
    int64_t added = 0, changed = 0;
    while (op->args.rest.size > 0) {
        double score;
        enum update update = update_next(op, &zset, &score);
        if (update == UPDATE_REFUSED) {
            return;
        }
        added += update == UPDATE_ADDED;
        changed += update >= UPDATE_CHANGED;
    }
    result_set_integer(op->result, has_flag(op, REPLY_CHANGED) ? changed : added);
    if (changed > 0) {
        collection_notify(zset.collection, "zadd");
    }
}

void apply_zincrby(struct operation *op) {
    struct members zset;
    double score;
    if (!members_open(op, next_arg(op), &zset)) {
        return;
    }
    enum update update = update_next(op, &zset, &score);
    if (update == UPDATE_SKIPPED) {
        op->result->kind = RESULT_NIL;
    } else if (update != UPDATE_REFUSED) {
        result_begin_element(op->result);
        result_add_double(op->result, score);
    }
    if (update >= UPDATE_CHANGED) {
        collection_notify(zset.collection, "zincr");
    }
}

void read_zrank(struct operation *op) {
    struct members zset;
    struct element element;
    op->result->kind = RESULT_NIL;
    if (members_open(op, next_arg(op), &zset) && tree_find(zset.tree, next_arg(op), &element)) {
        uint64_t rank = zset_rank(zset.collection, &element);
        rank = has_flag(op, RANGE_REVERSE) ? tree_count(zset.tree) - 1 - rank : rank;
        result_set_integer(op->result, (int64_t)rank);
    }
}

/* ---- ranges ---- */

/* One end of a range. The operation's flags determine which fields are used. */
struct bound {
    int64_t index;
    double score;
    struct slice member;
    uint8_t prefix; /* the first byte of the text; '(' excludes the bound itself */
};

static bool next_bound(struct operation *op, struct bound *bound) {
    struct slice text = next_arg(op);
    struct reader reader = reader_make(text);
    uint8_t prefix = reader_u8(&reader);
    *bound = (struct bound){.member = reader.rest, .prefix = prefix};
    if (has_flag(op, RANGE_BY_LEX)) {
        bool is_infinite = text.size == 1 && (prefix == '-' || prefix == '+');
        return is_infinite || prefix == '(' || prefix == '[' || OP_REFUSE(op, REFUSAL_LEX_BOUND);
    }
    if (has_flag(op, RANGE_BY_SCORE)) {
        struct slice digits = prefix == '(' ? reader.rest : text;
        /* Redis reads an empty bound as 0. */
        return digits.size == 0 || number_parse_double(digits, &bound->score) ||
               OP_REFUSE(op, REFUSAL_SCORE_BOUND);
    }
    return number_parse_integer(text, &bound->index) || OP_REFUSE(op, REFUSAL_NOT_INTEGER);
}

/* Returns the first rank within a lower bound, or the first rank beyond an upper bound. */
static uint64_t rank_of_bound(const struct operation *op, const struct members *zset,
                              const struct bound *bound, bool is_upper) {
    bool counts_equal = is_upper != (bound->prefix == '(');
    if (has_flag(op, RANGE_BY_SCORE)) {
        return zset_count_below(zset->collection, bound->score, counts_equal);
    }
    if (bound->prefix == '-' || bound->prefix == '+') {
        return bound->prefix == '-' ? 0 : tree_count(zset->tree);
    }
    struct element element;
    bool exists = tree_find(zset->tree, bound->member, &element);
    return element.rank + (exists && counts_equal);
}

/* Reads a key, two bounds and an optional limit from the arguments. */
static bool next_range(struct operation *op, struct members *zset, struct range *range) {
    struct slice name = next_arg(op);
    struct bound start, stop;
    if (!next_bound(op, &start) || !next_bound(op, &stop) || !members_open(op, name, zset)) {
        return false;
    }
    bool is_reversed = has_flag(op, RANGE_REVERSE), is_by_score = !has_flag(op, RANGE_BY_LEX);
    struct tree *tree = is_by_score ? collection_tree(zset->collection, SCORE_TREE) : zset->tree;
    *range = (struct range){tree, 0, tree_count(tree), is_reversed, is_by_score};
    if (!has_flag(op, RANGE_BY)) {
        const struct range positions = range_of_indexes(tree, start.index, stop.index);
        *range = range_limit(*range, positions.first, positions.count);
        return true;
    }
    uint64_t end = rank_of_bound(op, zset, is_reversed ? &start : &stop, true);
    range->first = rank_of_bound(op, zset, is_reversed ? &stop : &start, false);
    range->count = end > range->first ? end - range->first : 0;
    if (op->args.rest.size > 0) {
        /* As unsigned numbers, a negative offset skips everything and a negative count keeps it. */
        uint64_t offset = next_number(op);
        *range = range_limit(*range, offset, next_number(op));
    }
    return true;
}

void read_zcount(struct operation *op) {
    struct members zset;
    struct range range;
    if (next_range(op, &zset, &range)) {
        result_set_integer(op->result, (int64_t)range.count);
    }
}

void read_zrange(struct operation *op) {
    struct members zset;
    struct range range;
    if (next_range(op, &zset, &range)) {
        bool has_scores = has_flag(op, REPLY_WITH_VALUES);
        (void)range_reply(op, &range, has_scores ? RESULT_TAG_PAIRS : RESULT_TAG_ARRAY,
                          has_scores ? SHOW_SCORED_PAIR : SHOW_KEY,
                          has_flag(op, RANGE_BY) ? "LIMIT" : "ZRANGE");
    }
}

void apply_zrangestore(struct operation *op) {
    struct slice name = next_arg(op);
    struct members zset;
    struct range range;
    if (!next_range(op, &zset, &range) || !range_check_work(op, &range, "ZRANGE")) {
        return;
    }
    struct collection *destination = collection_replace(op, name, KEY_ZSET);
    struct element element;
    struct zset_edit edit =
        zset_begin_edit(op, destination, range.is_by_score ? SCORE_TREE : MEMBER_TREE, range.count);
    for (uint64_t i = 0; range_at(&range, i, &element); i++) {
        zset_add_new(&edit, element.key, score_decode(element.value));
    }
    zset_end_edit(&edit);
    members_reply_and_notify(op, destination, range.count, "zrangestore");
}

void apply_zremrange(struct operation *op) {
    struct members zset;
    struct range range;
    if (!next_range(op, &zset, &range) ||
        (range.count < tree_count(zset.tree) && !range_check_work(op, &range, "ZREMRANGEBYRANK"))) {
        return;
    }
    zset_remove_range(op, zset.collection, range.is_by_score ? SCORE_TREE : MEMBER_TREE,
                      range.first, range.count);
    members_reply_and_notify(op, zset.collection, range.count,
                             has_flag(op, RANGE_BY_SCORE) ? "zremrangebyscore"
                             : has_flag(op, RANGE_BY_LEX) ? "zremrangebylex"
                                                          : "zremrangebyrank");
}
