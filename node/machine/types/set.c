/* The commands that only sets have. */
#include "node/machine/types/range.h"

void apply_sadd(struct operation *op) {
    struct members set;
    if (!members_open(op, next_arg(op), &set)) {
        return;
    }
    uint64_t added = 0;
    while (op->args.rest.size > 0) {
        added += tree_put(set.tree, next_arg(op), (struct slice){0});
    }
    members_reply_and_notify(op, set.collection, added, "sadd");
}

void apply_smove(struct operation *op) {
    struct members from, to;
    struct element element;
    result_set_integer(op->result, 0);
    if (!members_open(op, next_arg(op), &from) || tree_count(from.tree) == 0 ||
        !members_open(op, next_arg(op), &to)) {
        return;
    }
    struct slice member = next_arg(op);
    if (from.collection == to.collection) {
        result_set_integer(op->result, tree_find(from.tree, member, &element));
    } else if (tree_delete(from.tree, member)) {
        members_reply_and_notify(op, from.collection, 1, "srem");
        if (tree_put(to.tree, member, (struct slice){0})) {
            collection_notify(to.collection, "sadd");
        }
    }
}

void read_smembers(struct operation *op) {
    struct members set;
    if (members_open(op, next_arg(op), &set)) {
        const struct range all = range_of_indexes(set.tree, 0, -1);
        (void)range_reply(op, &all, RESULT_TAG_SET, SHOW_KEY, "SSCAN");
    }
}

void read_smismember(struct operation *op) {
    struct members set;
    if (!members_open(op, next_arg(op), &set)) {
        return;
    }
    result_begin_array(op->result, op->command->n_args - 1);
    while (op->args.rest.size > 0) {
        struct element element;
        result_add_integer(op->result, tree_find(set.tree, next_arg(op), &element));
    }
}
