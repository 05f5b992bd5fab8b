/* Ranges of a collection, their limits, and the replies that list them.
 *
 * A function that returns false has refused the command. Its `remedy` names the command that does
 * the same in pages. ONCE stores that name, so it can change only with a feature level. */
#pragma once

#include "node/machine/types/members.h"

struct range {
    struct tree *tree;
    uint64_t first; /* the lowest rank */
    uint64_t count;
    bool is_reversed;
    bool is_by_score; /* The tree is a SCORE_TREE. */
};

/* The parts of an element that a reply shows. */
enum {
    SHOW_KEY = 1 << 0,
    SHOW_VALUE = 1 << 1,
    SHOW_SCORE = 1 << 2,
    SHOW_SCORE_TEXT = 1 << 3,
    SHOW_AS_PAIR = 1 << 4, /* for RESULT_TAG_PAIRS */
    SHOW_AS_ARRAY = 1 << 5,

    SHOW_SCORED_PAIR = SHOW_KEY | SHOW_SCORE | SHOW_AS_PAIR
};

static inline uint64_t magnitude(int64_t number) {
    return number < 0 ? 0 - (uint64_t)number : (uint64_t)number;
}

/* Takes inclusive indexes, which count from the end if they are negative. */
struct range range_of_indexes(struct tree *tree, int64_t start, int64_t stop);
/* Skips `offset` elements in the range's direction, and keeps at most `count`. */
struct range range_limit(struct range range, uint64_t offset, uint64_t count);
/* Looks up the element at position `i` in the range's direction. Returns false at the end. */
bool range_at(const struct range *range, uint64_t i, struct element *element);

bool range_check_count(struct operation *op, uint64_t count, uint64_t limit, const char *remedy);
/* Checks that the reply still fits if it grows by `size` bytes. */
bool range_check_reply_size(struct operation *op, uint64_t size, const char *remedy);
/* These two check elements that will be changed or combined one by one. */
bool range_check_totals(struct operation *op, uint64_t count, uint64_t bytes, const char *remedy);
bool range_check_work(struct operation *op, const struct range *range, const char *remedy);

void range_add_element(struct result *result, const struct element *element, unsigned shown);
/* Adds the elements to the reply. The limits are checked before any element is read. */
bool range_add_to_reply(struct operation *op, const struct range *range, unsigned shown,
                        const char *remedy);
/* Starts a reply that has `count` elements within `tag`. */
void range_begin_reply(struct result *result, enum result_tag tag, uint64_t count);
/* Replies with the elements within `tag`. */
bool range_reply(struct operation *op, const struct range *range, enum result_tag tag,
                 unsigned shown, const char *remedy);
/* Replies with a string, or with nil if it was not found. Returns true for a string. */
bool range_reply_one(struct operation *op, bool is_found, const struct slice *string);
