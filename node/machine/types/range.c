#include "node/machine/types/range.h"

#include "base/limits.h"

struct range range_of_indexes(struct tree *tree, int64_t start, int64_t stop) {
    int64_t length = (int64_t)tree_count(tree);
    start = start >= 0 ? start : start < -length ? 0 : start + length;
    stop = stop < 0 ? stop + length : stop < length ? stop : length - 1;
    if (start > stop) {
        return (struct range){.tree = tree};
    }
    return (struct range){tree, (uint64_t)start, .count = (uint64_t)(stop - start + 1)};
}

struct range range_limit(struct range range, uint64_t offset, uint64_t count) {
    uint64_t rest = offset < range.count ? range.count - offset : 0;
    uint64_t kept = count < rest ? count : rest;
    range.first += range.is_reversed ? rest - kept : range.count - rest;
    range.count = kept;
    return range;
}

bool range_at(const struct range *range, uint64_t i, struct element *element) {
    uint64_t rank = range->first + (range->is_reversed ? range->count - 1 - i : i);
    if (i >= range->count || !tree_at(range->tree, rank, element)) {
        return false;
    }
    if (range->is_by_score) {
        zset_split_score(element);
    }
    return true;
}

/* ---- limits ---- */

bool range_check_count(struct operation *op, uint64_t count, uint64_t limit, const char *remedy) {
    return count <= limit ||
           OP_REFUSE(op, REFUSAL_RANGE_COUNT, .numbers = {count, limit}, .name = slice_of(remedy));
}

bool range_check_reply_size(struct operation *op, uint64_t size, const char *remedy) {
    uint64_t room = keyspace_max_reply_size(op);
    return op->result->data.size + size <= room ||
           OP_REFUSE(op, REFUSAL_RANGE_REPLY, .numbers = {room}, .name = slice_of(remedy));
}

/* Returns an upper bound for the size of a range, which is exact if it exceeds `enough`. */
static uint64_t size_bound(const struct range *range, uint64_t enough) {
    uint64_t total = tree_bytes(range->tree);
    return total <= enough ? total : tree_range_bytes(range->tree, range->first, range->count);
}

bool range_check_totals(struct operation *op, uint64_t count, uint64_t bytes, const char *remedy) {
    return range_check_count(op, count, LIMIT_ELEMENTS_CHANGED, remedy) &&
           (bytes <= LIMIT_ELEMENTS_BYTES ||
            OP_REFUSE(op, REFUSAL_RANGE_BYTES, .numbers = {LIMIT_ELEMENTS_BYTES},
                      .name = slice_of(remedy)));
}

bool range_check_work(struct operation *op, const struct range *range, const char *remedy) {
    return range_check_totals(op, range->count, size_bound(range, LIMIT_ELEMENTS_BYTES), remedy);
}

/* ---- replies ---- */

void range_add_element(struct result *result, const struct element *element, unsigned shown) {
    if ((shown & SHOW_AS_PAIR) != 0) {
        result_add_pair(result);
    } else if ((shown & SHOW_AS_ARRAY) != 0) {
        result_add_array(result, 2);
    }
    if ((shown & SHOW_KEY) != 0) {
        result_add_bulk(result, element->key);
    }
    if ((shown & SHOW_VALUE) != 0) {
        result_add_bulk(result, element->value);
    } else if ((shown & SHOW_SCORE) != 0) {
        result_add_double(result, score_decode(element->value));
    } else if ((shown & SHOW_SCORE_TEXT) != 0) {
        result_add_double_text(result, score_decode(element->value));
    }
}

bool range_add_to_reply(struct operation *op, const struct range *range, unsigned shown,
                        const char *remedy) {
    enum { STRING_HEADER = 5, PAIR_HEADERS = 11, SMALL_REPLY = 512 };
    uint64_t headers = range->count * (shown <= SHOW_VALUE ? STRING_HEADER : PAIR_HEADERS);
    uint64_t used = op->result->data.size + headers, room = keyspace_max_reply_size(op);
    if (!range_check_count(op, range->count, LIMIT_ELEMENTS_READ, remedy) ||
        !range_check_reply_size(op, headers + size_bound(range, used < room ? room - used : 0),
                                remedy)) {
        return false;
    }
    /* One allocation suffices for most replies. */
    uint64_t expected = headers + tree_bytes(range->tree);
    buffer_reserve(&op->result->data, expected < SMALL_REPLY ? expected : SMALL_REPLY);
    struct element element;
    for (uint64_t i = 0; range_at(range, i, &element); i++) {
        range_add_element(op->result, &element, shown);
    }
    return true;
}

void range_begin_reply(struct result *result, enum result_tag tag, uint64_t count) {
    result_begin_element(result);
    /* A count that does not fit is refused when the elements are added. */
    result_close(result, result_open(result, tag), (uint32_t)count);
}

bool range_reply(struct operation *op, const struct range *range, enum result_tag tag,
                 unsigned shown, const char *remedy) {
    range_begin_reply(op->result, tag, range->count);
    return range_add_to_reply(op, range, shown, remedy);
}

bool range_reply_one(struct operation *op, bool is_found, const struct slice *string) {
    if (!is_found) {
        op->result->kind = RESULT_NIL;
        return false;
    }
    if (string->size > keyspace_max_reply_size(op)) {
        return OP_REFUSE(op, REFUSAL_TRANSACTION_SIZE, .numbers = {LIMIT_TRANSACTION_REPLY});
    }
    result_set_bulk(op->result, *string);
    return true;
}
