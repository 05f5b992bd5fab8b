/* The list commands, except for those in pops.c. */
#include "base/limits.h"
#include "base/number.h"
#include "node/machine/codec/reserve.h"
#include "node/machine/types/range.h"

static void push(const struct operation *op, struct tree *list, struct slice element) {
    tree_insert_at(list, has_flag(op, PUSH_LAST) ? tree_count(list) : 0, element);
}

static const char *push_event(const struct operation *op) {
    return has_flag(op, PUSH_LAST) ? "rpush" : "lpush";
}

void apply_lpush(struct operation *op) {
    struct members list;
    if (!members_open(op, next_arg(op), &list)) {
        return;
    }
    bool pushes = !has_flag(op, COMMAND_FLAG_XX) || tree_count(list.tree) > 0;
    while (pushes && op->args.rest.size > 0) {
        push(op, list.tree, next_arg(op));
    }
    members_reply_and_notify(op, list.collection, tree_count(list.tree), push_event(op));
}

void apply_lmove(struct operation *op) {
    struct members from, to;
    struct element element;
    if (!members_open(op, next_arg(op), &from)) {
        return;
    }
    struct slice destination = next_arg(op);
    uint64_t rank = has_flag(op, POP_LAST) ? tree_count(from.tree) - 1 : 0;
    if (range_reply_one(op, tree_at(from.tree, rank, &element), &element.value) &&
        members_open(op, destination, &to)) {
        if (keyspace_has_reserve(op, destination.size, RESERVE_STEP_BYTES)) {
            keyspace_waive_quota(op);
        }
        tree_remove_range(from.tree, rank, 1);
        push(op, to.tree, buffer_slice(&op->result->data));
        collection_notify_first(op, to.collection);
        collection_notify(to.collection, push_event(op));
        collection_notify(from.collection, has_flag(op, POP_LAST) ? "rpop" : "lpop");
    }
}

/* ---- indexes ---- */

/* As in Redis, the index is parsed only if the list exists. The rank may be out of range. */
static bool next_rank(struct operation *op, const struct tree *list, uint64_t *rank) {
    int64_t index = 0;
    bool is_valid = number_parse_integer(next_arg(op), &index) || tree_count(list) == 0;
    *rank = (uint64_t)index + (index < 0 ? tree_count(list) : 0);
    return is_valid || OP_REFUSE(op, REFUSAL_NOT_INTEGER);
}

void read_lindex(struct operation *op) {
    struct members list;
    uint64_t rank;
    if (members_open(op, next_arg(op), &list) && next_rank(op, list.tree, &rank)) {
        struct element element;
        (void)range_reply_one(op, tree_at(list.tree, rank, &element), &element.value);
    }
}

void apply_lset(struct operation *op) {
    struct members list;
    uint64_t rank;
    if (!members_open(op, next_arg(op), &list) || !next_rank(op, list.tree, &rank)) {
        return;
    }
    if (rank < tree_count(list.tree)) {
        tree_set_at(list.tree, rank, next_arg(op));
        collection_notify(list.collection, "lset");
    } else {
        OP_REFUSE(op, tree_count(list.tree) == 0 ? REFUSAL_NO_KEY : REFUSAL_LIST_INDEX);
    }
}

void apply_lremat(struct operation *op) {
    struct members list;
    uint64_t rank;
    if (members_open(op, next_arg(op), &list) && next_rank(op, list.tree, &rank)) {
        bool exists = rank < tree_count(list.tree);
        tree_remove_range(list.tree, exists ? rank : 0, exists);
        members_reply_and_notify(op, list.collection, exists, "lrem");
    }
}

static struct range next_range(struct operation *op, struct tree *list) {
    int64_t start = (int64_t)next_number(op);
    return range_of_indexes(list, start, (int64_t)next_number(op));
}

void read_lrange(struct operation *op) {
    struct members list;
    if (members_open(op, next_arg(op), &list)) {
        const struct range range = next_range(op, list.tree);
        (void)range_reply(op, &range, RESULT_TAG_ARRAY, SHOW_VALUE, "LRANGE");
    }
}

void apply_ltrim(struct operation *op) {
    struct members list;
    if (members_open(op, next_arg(op), &list) && tree_count(list.tree) > 0) {
        const struct range kept = next_range(op, list.tree);
        uint64_t end = kept.first + kept.count;
        tree_remove_range(list.tree, end, tree_count(list.tree) - end);
        tree_remove_range(list.tree, 0, kept.first);
        collection_notify(list.collection, "ltrim");
    }
}

/* ---- searches ---- */

struct search {
    struct range rest; /* the elements that have not been compared yet */
    struct slice wanted;
    uint64_t length; /* the initial size of `rest` */
    uint64_t rank;   /* of the last match */
    bool is_refused;
};

/* A `max_length` of 0 means the whole list. */
static struct search search_begin(struct tree *list, struct slice wanted, bool is_reversed,
                                  uint64_t max_length) {
    const struct range all = {list, 0, tree_count(list), .is_reversed = is_reversed};
    const struct range rest = max_length > 0 ? range_limit(all, 0, max_length) : all;
    return (struct search){rest, wanted, .length = rest.count};
}

/* Stops before the element that would exceed the limit, which search_next() has to refuse. */
static void skip_mismatches(struct search *search, uint64_t last_rank) {
    struct range *rest = &search->rest;
    uint64_t allowed = LIMIT_ELEMENTS_READ - (search->length - rest->count);
    uint64_t n = tree_skip_unequal(rest->tree, last_rank, rest->is_reversed,
                                   allowed < rest->count ? allowed : rest->count, search->wanted);
    *rest = range_limit(*rest, n, UINT64_MAX);
}

/* Finds the next match. A search for all matches is refused at once if the list is too long. */
static bool search_next(struct operation *op, struct search *search, bool finds_all) {
    struct element element;
    while (range_at(&search->rest, 0, &element)) {
        search->rest = range_limit(search->rest, 1, UINT64_MAX);
        if (search->length - (finds_all ? 0 : search->rest.count) > LIMIT_ELEMENTS_READ) {
            search->is_refused = true;
            return range_check_count(op, search->length, LIMIT_ELEMENTS_READ, "LRANGE");
        }
        if (slice_equal(element.value, search->wanted)) {
            search->rank = element.rank;
            return true;
        }
        skip_mismatches(search, element.rank);
    }
    return false;
}

void apply_linsert(struct operation *op) {
    struct members list;
    if (!members_open(op, next_arg(op), &list)) {
        return;
    }
    struct search search = search_begin(list.tree, next_arg(op), false, 0);
    result_set_integer(op->result, search.length > 0 ? -1 : 0);
    if (search_next(op, &search, false)) {
        tree_insert_at(list.tree, search.rank + has_flag(op, PUSH_LAST), next_arg(op));
        members_reply_and_notify(op, list.collection, tree_count(list.tree), "linsert");
    }
}

void apply_lrem(struct operation *op) {
    struct members list;
    if (!members_open(op, next_arg(op), &list)) {
        return;
    }
    int64_t count = (int64_t)next_number(op);
    struct search search = search_begin(list.tree, next_arg(op), count < 0, 0);
    uint64_t removed = 0;
    while ((count == 0 || removed < magnitude(count)) && search_next(op, &search, count == 0)) {
        tree_remove_range(list.tree, search.rank, 1);
        search.rest.first -= count >= 0; /* The later elements have moved down. */
        removed++;
    }
    if (!search.is_refused) {
        members_reply_and_notify(op, list.collection, removed, "lrem");
    }
}

void read_lpos(struct operation *op) {
    struct members list;
    if (!members_open(op, next_arg(op), &list)) {
        return;
    }
    struct slice wanted = next_arg(op);
    int64_t nth = (int64_t)next_number(op);
    uint64_t count = next_number(op), matches = 0, found = 0;
    struct search search = search_begin(list.tree, wanted, nth < 0, next_number(op));
    op->result->kind = has_flag(op, REPLY_SINGLE) ? RESULT_NIL : RESULT_INTEGERS;
    while ((count == 0 || found < count) && search_next(op, &search, count == 0)) {
        if (++matches < magnitude(nth)) {
            continue;
        }
        found++;
        if (has_flag(op, REPLY_SINGLE)) {
            result_set_integer(op->result, (int64_t)search.rank);
        } else {
            buffer_put_u64(&op->result->data, search.rank);
        }
    }
}
