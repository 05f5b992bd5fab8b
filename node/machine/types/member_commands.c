/* The commands that work alike on hashes, sets and sorted sets: lookups, removals and scans. */
#include "base/glob.h"
#include "base/limits.h"
#include "base/number.h"
#include "node/machine/codec/state.h"
#include "node/machine/types/range.h"

void read_length(struct operation *op) {
    struct members members;
    if (members_open(op, next_arg(op), &members)) {
        result_set_integer(op->result, (int64_t)tree_count(members.tree));
    }
}

void read_has_member(struct operation *op) {
    struct members members;
    if (members_open(op, next_arg(op), &members)) {
        struct element element;
        result_set_integer(op->result, tree_find(members.tree, next_arg(op), &element));
    }
}

void read_member_values(struct operation *op) {
    struct members members;
    if (!members_open(op, next_arg(op), &members)) {
        return;
    }
    bool is_hash = members_type(op) == KEY_HASH;
    if (op->command->kind == COMMAND_ZSCORE) {
        result_begin_element(op->result);
    } else {
        result_begin_array(op->result, op->command->n_args - 1);
    }
    do {
        struct element element;
        if (tree_find(members.tree, next_arg(op), &element)) {
            range_add_element(op->result, &element, is_hash ? SHOW_VALUE : SHOW_SCORE);
        } else {
            result_add_nil(op->result);
        }
    } while (range_check_reply_size(op, 0, is_hash ? "HMGET" : "ZMSCORE") &&
             op->args.rest.size > 0);
}

static bool remove_member(struct operation *op, const struct members *members,
                          struct slice member) {
    if (members_type(op) != KEY_ZSET) {
        return tree_delete(members->tree, member);
    }
    struct element element;
    bool exists = tree_find(members->tree, member, &element);
    if (exists) {
        zset_remove_range(op, members->collection, MEMBER_TREE, element.rank, 1);
    }
    return exists;
}

void apply_remove_members(struct operation *op) {
    struct members members;
    if (!members_open(op, next_arg(op), &members)) {
        return;
    }
    enum key_type type = members_type(op);
    uint64_t removed = 0;
    while (op->args.rest.size > 0) {
        removed += remove_member(op, &members, next_arg(op));
    }
    members_reply_and_notify(op, members.collection, removed,
                             type == KEY_HASH  ? "hdel"
                             : type == KEY_SET ? "srem"
                                               : "zrem");
}

/* ---- scans ---- */

static void add_matches(struct operation *op, const struct range *range, struct slice pattern) {
    enum { MATCH_STEPS_PER_UNIT = 16 };
    enum key_type type = members_type(op);
    unsigned value = type == KEY_HASH ? SHOW_VALUE : type == KEY_ZSET ? SHOW_SCORE_TEXT : 0;
    bool matches_all = slice_equal(pattern, slice_of("*"));
    bool (*match)(struct slice, struct slice, uint64_t *) =
        keyspace_charges(op)->bounds_match_steps ? glob_match_bounded : glob_match_counted;
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    struct element element;
    for (uint64_t i = 0; range_at(range, i, &element); i++) {
        uint64_t steps = 0;
        if (matches_all || match(pattern, element.key, &steps)) {
            range_add_element(op->result, &element, SHOW_KEY | value);
            n += value != 0 ? 2 : 1;
        }
        if (!keyspace_charge_work(op, steps / MATCH_STEPS_PER_UNIT) ||
            !range_check_reply_size(op, 0, "COUNT")) {
            return;
        }
    }
    result_close(op->result, array, n);
}

void read_scan_members(struct operation *op) {
    struct members members;
    if (!members_open(op, next_arg(op), &members)) {
        return;
    }
    uint64_t cursor = next_number(op);
    int64_t count = 0;
    bool is_integer = number_parse_integer(next_arg(op), &count);
    if (count < 1 && tree_count(members.tree) > 0) {
        OP_REFUSE(op, is_integer ? REFUSAL_SYNTAX : REFUSAL_NOT_INTEGER);
        return;
    }
    /* Redis returns a small collection in one step, and some applications rely on that. */
    enum { SMALL_MEMBERS = 128 };
    bool is_small =
        tree_count(members.tree) <= SMALL_MEMBERS && tree_bytes(members.tree) <= LIMIT_SCAN_BYTES;
    if (count > LIMIT_SCAN_KEYS || is_small) {
        count = LIMIT_SCAN_KEYS;
    }
    const struct tree_scan step =
        tree_scan(members.tree, cursor, (uint64_t)count, LIMIT_SCAN_BYTES);
    struct range range = {members.tree, step.first, .count = step.end - step.first};
    /* Redis also returns a small sorted set in score order. */
    if (is_small && members_type(op) == KEY_ZSET && range.count == tree_count(members.tree) &&
        keyspace_has_level(op, MACHINE_LEVEL_7)) {
        range.tree = collection_tree(members.collection, SCORE_TREE);
        range.is_by_score = true;
    }
    struct buffer next = {0};
    buffer_put_decimal(&next, step.cursor);
    result_begin_array(op->result, 2);
    result_add_bulk(op->result, buffer_slice(&next));
    buffer_free(&next);
    add_matches(op, &range, next_arg(op));
}
