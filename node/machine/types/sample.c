/* Chooses random members. Replicas must pop the same ones, so the way in which a seed becomes ranks
 * can change only with a feature level. That includes base/prng.c. */
#include <stdlib.h>

#include "base/limits.h"
#include "base/number.h"
#include "base/prng.h"
#include "node/machine/types/range.h"

struct sample {
    struct members from;
    uint64_t *ranks; /* ascending, unless they may repeat */
    uint64_t count;
};

/* Considers each rank in turn (selection sampling), which suits a large share of the members. */
static void draw_dense(struct sample *sample, struct prng *prng, uint64_t length) {
    for (uint64_t rank = 0, n = 0; n < sample->count; rank++) {
        if (prng_below(prng, length - rank) < sample->count - n) {
            sample->ranks[n++] = rank;
        }
    }
}

/* Draws independent ranks, and then replaces the duplicates until there are none. */
static void draw_sparse(struct sample *sample, struct prng *prng, uint64_t length,
                        bool may_repeat) {
    for (uint64_t n = 0; n < sample->count;) {
        while (n < sample->count) {
            sample->ranks[n++] = prng_below(prng, length);
        }
        if (may_repeat) {
            return;
        }
        qsort(sample->ranks, n, sizeof sample->ranks[0], number_compare);
        n = 1;
        for (uint64_t i = 1; i < sample->count; i++) {
            if (sample->ranks[i] != sample->ranks[n - 1]) {
                sample->ranks[n++] = sample->ranks[i];
            }
        }
    }
}

/* Reads a key, a count and a seed from the arguments. The caller frees sample->ranks. */
static bool next_sample(struct operation *op, struct sample *sample) {
    enum { DENSE_RATIO = 32, UNITS_PER_RANK = 4 };
    if (!members_open(op, next_arg(op), &sample->from)) {
        return false;
    }
    int64_t count = (int64_t)next_number(op);
    uint64_t wanted = has_flag(op, REPLY_SINGLE) ? 1 : magnitude(count);
    uint64_t length = tree_count(sample->from.tree);
    bool may_repeat = count < 0 && length > 0 && !command_is_write(op->command->kind);
    sample->count = may_repeat || wanted < length ? wanted : length;
    if (!range_check_count(op, sample->count, LIMIT_ELEMENTS_CHANGED, "COUNT") ||
        !keyspace_charge_work(op, sample->count * UNITS_PER_RANK)) {
        return false;
    }
    struct prng prng;
    prng_seed(&prng, next_number(op));
    sample->ranks = mem_zalloc(sample->count + 1, sizeof sample->ranks[0]);
    if (!may_repeat && sample->count > 1 + length / DENSE_RATIO) {
        draw_dense(sample, &prng, length);
    } else {
        draw_sparse(sample, &prng, length, may_repeat);
    }
    return true;
}

/* Returns true if the reply has members. */
static bool reply_with_sample(struct operation *op, const struct sample *sample,
                              enum result_tag tag, unsigned shown) {
    struct tree *tree = sample->from.tree;
    struct element element;
    if (has_flag(op, REPLY_SINGLE)) {
        return range_reply_one(op, tree_at(tree, sample->ranks[0], &element), &element.key);
    }
    range_begin_reply(op->result, tag, sample->count);
    for (uint64_t i = 0; i < sample->count && tree_at(tree, sample->ranks[i], &element); i++) {
        range_add_element(op->result, &element, shown);
        if (!range_check_reply_size(op, 0, "COUNT")) {
            return false;
        }
    }
    return sample->count > 0;
}

void read_random_members(struct operation *op) {
    struct sample sample;
    if (!next_sample(op, &sample)) {
        return;
    }
    if (has_flag(op, REPLY_WITH_VALUES)) {
        unsigned value = members_type(op) == KEY_ZSET ? SHOW_SCORE : SHOW_VALUE;
        (void)reply_with_sample(op, &sample, RESULT_TAG_PAIRS, SHOW_AS_PAIR | SHOW_KEY | value);
    } else {
        (void)reply_with_sample(op, &sample, RESULT_TAG_ARRAY, SHOW_KEY);
    }
    mem_free(sample.ranks);
}

void apply_spop(struct operation *op) {
    struct sample sample;
    if (!next_sample(op, &sample)) {
        return;
    }
    if (reply_with_sample(op, &sample, RESULT_TAG_SET, SHOW_KEY)) {
        /* Runs of adjacent ranks are removed from the end, so that lower ranks stay valid. */
        for (uint64_t i = sample.count, end = i; i-- > 0;) {
            if (i == 0 || sample.ranks[i - 1] + 1 != sample.ranks[i]) {
                tree_remove_range(sample.from.tree, sample.ranks[i], end - i);
                end = i;
            }
        }
        collection_notify(sample.from.collection, "spop");
    }
    mem_free(sample.ranks);
}
