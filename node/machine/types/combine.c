/* Unions, intersections and differences. A set counts as a sorted set whose scores are all 1. */
#include <math.h>
#include <stdlib.h>

#include "base/limits.h"
#include "base/number.h"
#include "node/machine/types/range.h"

struct source {
    struct tree *tree;
    double weight;
    uint32_t position; /* among the arguments */
};

struct item {
    size_t offset; /* of the member in `names` */
    double score;
};

struct combination {
    struct operation *op;
    struct source *sources;
    uint32_t n_sources;
    struct buffer names; /* each a u32 length and the bytes */
    struct item *items;
    size_t count;
    size_t capacity;
};

static void combination_free(struct combination *all) {
    mem_free(all->sources);
    mem_free(all->items);
    buffer_free(&all->names);
}

static bool has_scores(const struct operation *op) {
    return members_type(op) != KEY_SET;
}

static const char *suggested_scan_command(const struct operation *op) {
    return has_scores(op) ? "ZSCAN" : "SSCAN";
}

/* ---- sources ---- */

static int compare_lengths(const void *a, const void *b) {
    const struct source *x = a, *y = b;
    uint64_t left = tree_count(x->tree), right = tree_count(y->tree);
    return left != right ? number_compare(&left, &right) : (int)x->position - (int)y->position;
}

/* An empty source subtracts nothing, but would be charged for a search per member. */
static void drop_empty_subtrahends(struct combination *all) {
    uint32_t kept = 1;
    for (uint32_t i = 1; i < all->n_sources; i++) {
        if (tree_count(all->sources[i].tree) > 0) {
            all->sources[kept++] = all->sources[i];
        }
    }
    all->n_sources = kept;
}

/* Opens the keys in the remaining arguments. */
static bool open_sources(struct combination *all) {
    struct operation *op = all->op;
    unsigned step = command_rules[op->command->kind].repeats;
    bool are_weights_valid = true;
    all->sources = mem_zalloc(op->command->n_args, sizeof all->sources[0]);
    for (; op->args.rest.size > 0; all->n_sources++) {
        if (all->n_sources == LIMIT_COMBINED_KEYS) {
            return OP_REFUSE(op, REFUSAL_COMBINED_KEYS, .numbers = {LIMIT_COMBINED_KEYS});
        }
        struct slice name = next_arg(op);
        bool is_zset = has_scores(op) && keyspace_find(op, name).type != KEY_SET;
        struct collection *collection = collection_open(op, name, is_zset ? KEY_ZSET : KEY_SET);
        if (collection == NULL) {
            return false;
        }
        struct source *source = &all->sources[all->n_sources];
        *source = (struct source){collection_tree(collection, MEMBER_TREE), 1, all->n_sources};
        if (step == 2 && !number_parse_double(next_arg(op), &source->weight)) {
            are_weights_valid = false;
        }
    }
    if (!are_weights_valid || has_flag(op, COMBINE_MALFORMED)) {
        return OP_REFUSE(op, are_weights_valid ? REFUSAL_SYNTAX : REFUSAL_WEIGHT);
    }
    /* An intersection iterates over the smallest source. Redis also adds scores in this order. */
    if (!has_flag(op, COMBINE_DIFF)) {
        qsort(all->sources, all->n_sources, sizeof all->sources[0], compare_lengths);
    } else if (keyspace_charges(op)->skips_empty_subtrahends) {
        drop_empty_subtrahends(all);
    }
    return true;
}

/* Checks the totals of the first `n` sources, which will be read completely. */
static bool check_totals(const struct combination *all, uint32_t n) {
    uint64_t count = 0, bytes = 0;
    for (uint32_t i = 0; i < n; i++) {
        count += tree_count(all->sources[i].tree);
        bytes += tree_bytes(all->sources[i].tree);
    }
    return range_check_totals(all->op, count, bytes, suggested_scan_command(all->op));
}

/* ---- items ---- */

static double weighted_score(const struct source *source, const struct element *element) {
    return source->weight * (element->value.size > 0 ? score_decode(element->value) : 1);
}

static double aggregate(const struct operation *op, double total, double score) {
    if (has_flag(op, COMBINE_MIN | COMBINE_MAX)) {
        return (has_flag(op, COMBINE_MIN) ? score < total : score > total) ? score : total;
    }
    return isnan(total + score) ? 0 : total + score;
}

static struct item *add_item(struct combination *all, const struct source *source,
                             const struct element *element) {
    double score = weighted_score(source, element);
    if (all->names.capacity == 0) { /* Growing a large buffer would copy it. */
        uint64_t bytes = tree_bytes(source->tree) + tree_count(source->tree) * sizeof(uint32_t);
        buffer_reserve(&all->names, bytes < LIMIT_REPLY_SIZE ? bytes : LIMIT_REPLY_SIZE);
    }
    ARRAY_GROW(all->items, all->count, all->capacity, 16);
    all->items[all->count] = (struct item){all->names.size, isnan(score) ? 0 : score};
    buffer_put_bytes(&all->names, element->key);
    return &all->items[all->count++];
}

static struct slice member_of(const struct combination *all, const struct item *item) {
    const uint8_t *name = all->names.data + item->offset;
    return slice_make(name + sizeof(uint32_t), bytes_get_u32(name));
}

static int compare_members(const void *a, const void *b, void *all) {
    const struct item *x = a, *y = b;
    int order = slice_compare(member_of(all, x), member_of(all, y));
    return order != 0 ? order : (x->offset > y->offset) - (x->offset < y->offset);
}

static int compare_scores(const void *a, const void *b, void *all) {
    const struct item *x = a, *y = b;
    return x->score == y->score ? compare_members(a, b, all) : x->score < y->score ? -1 : 1;
}

static bool sort_items(struct combination *all, item_comparator compare) {
    return keyspace_sort(all->op, all->items, all->count, sizeof all->items[0], compare, all);
}

/* ---- operators ---- */

/* Sorting needs a second array of items. */
static bool afford_items(const struct combination *all, uint64_t count, uint64_t bytes) {
    return keyspace_charge_memory(all->op,
                                  bytes + count * (sizeof(uint32_t) + 2 * sizeof(struct item)));
}

static bool compute_union(struct combination *all) {
    for (uint32_t i = 0; i < all->n_sources; i++) {
        struct element element;
        const struct tree *tree = all->sources[i].tree;
        if (!afford_items(all, tree_count(tree), tree_bytes(tree))) {
            return false;
        }
        for (uint64_t rank = 0; tree_at(all->sources[i].tree, rank, &element); rank++) {
            (void)add_item(all, &all->sources[i], &element);
        }
    }
    if (!sort_items(all, compare_members)) {
        return false;
    }
    size_t kept = 0;
    for (size_t i = 0; i < all->count; i++) {
        const struct item *item = &all->items[i];
        if (kept > 0 && slice_equal(member_of(all, &all->items[kept - 1]), member_of(all, item))) {
            all->items[kept - 1].score =
                aggregate(all->op, all->items[kept - 1].score, item->score);
        } else {
            all->items[kept++] = *item;
        }
    }
    all->count = kept;
    return true;
}

/* Returns the position of the first source that excludes the item, or the number of sources. */
static uint32_t probe_sources(const struct combination *all, struct item *item) {
    bool must_exist = !has_flag(all->op, COMBINE_DIFF);
    struct element element;
    uint32_t i = 1;
    for (; i < all->n_sources &&
           tree_find(all->sources[i].tree, member_of(all, item), &element) == must_exist;
         i++) {
        if (must_exist) {
            item->score =
                aggregate(all->op, item->score, weighted_score(&all->sources[i], &element));
        }
    }
    return i;
}

/* Keeps up to `limit` members of the first source that are in all other sources, or in none. */
static bool intersect_or_subtract(struct combination *all, uint64_t limit) {
    const struct source *first = &all->sources[0];
    struct element element;
    for (uint64_t rank = 0; all->count < limit && tree_at(first->tree, rank, &element); rank++) {
        /* The member is copied first, because another source may be the same tree. */
        struct item *item = add_item(all, first, &element);
        uint32_t passed = probe_sources(all, item);
        if (passed < all->n_sources) {
            all->names.size = item->offset;
            all->count--;
        } else if (!afford_items(all, 1, member_of(all, item).size)) {
            return false;
        }
        uint64_t bytes = all->names.size - all->count * sizeof(uint32_t);
        if (!keyspace_charge_work(all->op, passed) ||
            !range_check_totals(all->op, rank + 1, bytes, suggested_scan_command(all->op))) {
            return false;
        }
    }
    return true;
}

/* Leaves the items sorted by member. */
static bool combine(struct combination *all) {
    if (!open_sources(all)) {
        return false;
    }
    return has_flag(all->op, COMBINE_OPERATOR)
               ? check_totals(all, 1) && intersect_or_subtract(all, UINT64_MAX)
               : check_totals(all, all->n_sources) && compute_union(all);
}

/* ---- commands ---- */

static void reply_with_items(const struct combination *all) {
    struct operation *op = all->op;
    bool shows_scores = has_flag(op, REPLY_WITH_VALUES);
    enum result_tag tag = has_scores(op) ? RESULT_TAG_ARRAY : RESULT_TAG_SET;
    range_begin_reply(op->result, shows_scores ? RESULT_TAG_PAIRS : tag, all->count);
    for (size_t i = 0; range_check_reply_size(op, 0, suggested_scan_command(op)) && i < all->count;
         i++) {
        const struct item *item = &all->items[i];
        const struct element element = {.key = member_of(all, item)};
        range_add_element(op->result, &element, SHOW_KEY | (shows_scores ? SHOW_AS_PAIR : 0));
        if (shows_scores) {
            result_add_double(op->result, item->score == 0 ? 0 : item->score);
        }
    }
}

void read_combination(struct operation *op) {
    struct combination all = {.op = op};
    if (combine(&all) && (!has_scores(op) || sort_items(&all, compare_scores))) {
        reply_with_items(&all);
    }
    combination_free(&all);
}

static void store_items(const struct combination *all, struct slice name) {
    static const char *const events[2][3] = {{"sunionstore", "sinterstore", "sdiffstore"},
                                             {"zunionstore", "zinterstore", "zdiffstore"}};
    struct operation *op = all->op;
    struct collection *to = collection_replace(op, name, has_scores(op) ? KEY_ZSET : KEY_SET);
    struct zset_edit edit = zset_begin_edit(op, to, MEMBER_TREE, all->count);
    for (size_t i = 0; i < all->count; i++) {
        struct slice member = member_of(all, &all->items[i]);
        if (has_scores(op)) {
            zset_add_new(&edit, member, all->items[i].score);
        } else {
            (void)tree_put(collection_tree(to, MEMBER_TREE), member, (struct slice){0});
        }
    }
    zset_end_edit(&edit);
    unsigned kind = has_flag(op, COMBINE_DIFF) ? COMBINE_DIFF : has_flag(op, COMBINE_INTER);
    members_reply_and_notify(op, to, all->count, events[has_scores(op)][kind]);
}

void apply_combination(struct operation *op) {
    struct slice name = next_arg(op);
    struct combination all = {.op = op};
    if (combine(&all)) {
        store_items(&all, name);
    }
    combination_free(&all);
}

void read_intersection_size(struct operation *op) {
    uint64_t limit = 0;
    bool is_valid = number_parse_range(next_arg(op), 0, INT64_MAX, &limit);
    struct combination all = {.op = op};
    if (open_sources(&all) && (is_valid || OP_REFUSE(op, REFUSAL_NEGATIVE_LIMIT)) &&
        (limit > 0 ? intersect_or_subtract(&all, limit)
                   : check_totals(&all, 1) && intersect_or_subtract(&all, UINT64_MAX))) {
        result_set_integer(op->result, (int64_t)all.count);
    }
    combination_free(&all);
}
