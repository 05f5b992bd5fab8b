/* Pops from either end of a list or a sorted set. */
#include "node/machine/types/range.h"

static struct range range_to_pop(const struct operation *op, const struct members *from,
                                 uint64_t count) {
    bool is_zset = members_type(op) == KEY_ZSET;
    const struct range all = {is_zset ? collection_tree(from->collection, SCORE_TREE) : from->tree,
                              0, tree_count(from->tree), has_flag(op, POP_LAST), is_zset};
    return range_limit(all, 0, has_flag(op, POP_FLAT) ? 1 : count);
}

static void remove_popped(struct operation *op, struct collection *from,
                          const struct range *range) {
    if (range->is_by_score) {
        zset_remove_range(op, from, SCORE_TREE, range->first, range->count);
        collection_notify(from, range->is_reversed ? "zpopmax" : "zpopmin");
    } else {
        tree_remove_range(range->tree, range->first, range->count);
        collection_notify(from, range->is_reversed ? "rpop" : "lpop");
    }
}

/* Moves the elements to the reply, unless they exceed a limit. */
static void pop(struct operation *op, struct collection *from, const struct range *range,
                unsigned shown) {
    if (range->count > 0 && (!range->is_by_score || range_check_work(op, range, "COUNT")) &&
        range_add_to_reply(op, range, shown, "COUNT")) {
        remove_popped(op, from, range);
    }
}

void apply_lpop(struct operation *op) {
    struct members list;
    if (!members_open(op, next_arg(op), &list)) {
        return;
    }
    const struct range range = range_to_pop(op, &list, next_number(op));
    if (has_flag(op, POP_FLAT)) {
        struct element element;
        if (range_reply_one(op, range_at(&range, 0, &element), &element.value)) {
            remove_popped(op, list.collection, &range);
        }
    } else if (tree_count(list.tree) > 0) {
        result_begin_array(op->result, (uint32_t)range.count);
        pop(op, list.collection, &range, SHOW_VALUE);
    } else {
        result_begin_element(op->result);
        result_add_null_array(op->result);
    }
}

void apply_zpop(struct operation *op) {
    struct members zset;
    if (!members_open(op, next_arg(op), &zset)) {
        return;
    }
    const struct range range = range_to_pop(op, &zset, next_number(op));
    if (has_flag(op, POP_FLAT)) {
        result_begin_array(op->result, 2 * (uint32_t)range.count);
        pop(op, zset.collection, &range, SHOW_KEY | SHOW_SCORE);
    } else {
        range_begin_reply(op->result, RESULT_TAG_PAIRS, range.count);
        pop(op, zset.collection, &range, SHOW_SCORED_PAIR);
    }
}

static void pop_with_key(struct operation *op, struct slice name, const struct members *from,
                         uint64_t count) {
    const struct range range = range_to_pop(op, from, count);
    bool is_flat = has_flag(op, POP_FLAT);
    unsigned scored = SHOW_KEY | SHOW_SCORE | (is_flat ? 0 : SHOW_AS_ARRAY);
    result_begin_array(op->result, is_flat && range.is_by_score ? 3 : 2);
    result_add_bulk(op->result, name);
    if (!is_flat) {
        result_add_array(op->result, (uint32_t)range.count);
    }
    pop(op, from->collection, &range, range.is_by_score ? scored : SHOW_VALUE);
}

void apply_pop_many(struct operation *op) {
    uint64_t count = next_number(op);
    while (op->args.rest.size > 0) {
        struct slice name = next_arg(op);
        struct members from;
        if (!members_open(op, name, &from)) {
            return;
        }
        if (tree_count(from.tree) > 0) {
            pop_with_key(op, name, &from, count);
            return;
        }
    }
    result_begin_element(op->result);
    result_add_null_array(op->result);
}
