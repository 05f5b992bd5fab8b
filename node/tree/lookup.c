/* Finds elements by key, by rank and by scan cursor. */
#include "node/tree/internal.h"

uint64_t tree_count(const struct tree *tree) {
    return tree->forest->status == FOREST_OK ? tree->root.page.count : 0;
}

uint64_t tree_bytes(const struct tree *tree) {
    return tree->forest->status == FOREST_OK ? tree->root.page.bytes : 0;
}

struct tree_position tree_seek_key(struct tree *tree, struct slice key) {
    struct tree_position at = {0};
    /* Keys with a long common prefix make the tree tall, and are compared in full at each level. */
    forest_spend_bytes(tree->forest, key.size * (tree->root.page.height + 1U));
    for (struct tree_node *node = tree_root(tree); node != NULL;) {
        bool is_equal;
        size_t index = page_search(&node->page, key, &is_equal);
        if (node->page.height == 0) {
            at = (struct tree_position){.leaf = node, .index = index, .exists = is_equal};
            break;
        }
        node = tree_child(tree, node, is_equal || index == 0 ? index : index - 1);
    }
    tree_hold_leaf(tree, at.leaf);
    return at;
}

struct tree_position tree_seek_rank(struct tree *tree, uint64_t rank) {
    struct tree_node *node = tree->leaf;
    if (node == NULL || rank - node->first_rank >= node->page.n) {
        for (node = tree_root(tree); node != NULL && node->page.height > 0;) {
            node = tree_child(tree, node, page_locate(&node->page, rank - node->first_rank));
        }
        tree_hold_leaf(tree, node);
    }
    if (node == NULL || !forest_spend(tree->forest, FOREST_COST_STEP)) {
        return (struct tree_position){0};
    }
    bool exists = rank - node->first_rank < node->page.n;
    return (struct tree_position){
        .leaf = node, .index = exists ? rank - node->first_rank : node->page.n, .exists = exists};
}

static bool read_element(struct tree_position at, struct element *element) {
    *element = (struct element){.rank = at.leaf != NULL ? at.leaf->first_rank + at.index : 0};
    if (at.leaf != NULL && at.exists) {
        struct page_entry entry = page_entry(&at.leaf->page, at.index);
        element->key = entry.key;
        element->value = entry.value;
    }
    return at.exists;
}

bool tree_at(struct tree *tree, uint64_t rank, struct element *element) {
    const struct tree_position none = {0};
    return read_element(rank < tree_count(tree) ? tree_seek_rank(tree, rank) : none, element);
}

/* Values such as IDs tend to share a prefix, so the last byte decides most comparisons. */
static inline bool is_same_value(struct slice a, struct slice b) {
    return a.size == b.size && (a.size == 0 || a.data[a.size - 1] == b.data[a.size - 1]) &&
           slice_equal(a, b);
}

uint64_t tree_skip_unequal(struct tree *tree, uint64_t rank, bool is_reversed, uint64_t limit,
                           struct slice value) {
    const struct tree_node *leaf = tree->leaf;
    if (tree->forest->status != FOREST_OK || leaf == NULL ||
        rank - leaf->first_rank >= leaf->page.n) {
        return 0;
    }
    size_t index = rank - leaf->first_rank;
    uint64_t in_leaf = is_reversed ? index : leaf->page.n - 1 - index;
    uint64_t affordable = tree->forest->budget->work / FOREST_COST_STEP, n = 0;
    limit = limit < in_leaf ? limit : in_leaf;
    limit = limit < affordable ? limit : affordable;
    for (; n < limit; n++) {
        index = is_reversed ? index - 1 : index + 1;
        if (is_same_value(page_entry(&leaf->page, index).value, value)) {
            break;
        }
    }
    (void)forest_spend(tree->forest, n * FOREST_COST_STEP);
    return n;
}

bool tree_find(struct tree *tree, struct slice key, struct element *element) {
    return read_element(tree_seek_key(tree, key), element);
}

uint64_t tree_rank(struct tree *tree, struct slice key) {
    struct element element;
    (void)tree_find(tree, key, &element);
    return element.rank;
}

static uint64_t bytes_before(struct tree *tree, uint64_t rank) {
    if (rank == 0 || rank >= tree_count(tree)) {
        return rank == 0 ? 0 : tree_bytes(tree);
    }
    uint64_t bytes = 0;
    for (struct tree_node *node = tree_root(tree); node != NULL;) {
        size_t index = page_locate(&node->page, rank - node->first_rank);
        for (size_t i = 0; i < index; i++) {
            bytes += page_entry(&node->page, i).bytes;
        }
        bool is_boundary = node->first_rank + node->page.slots[index].rank == rank;
        node = is_boundary ? NULL : tree_child(tree, node, index);
    }
    return bytes;
}

uint64_t tree_range_bytes(struct tree *tree, uint64_t first, uint64_t count) {
    struct tree_position at = {0};
    uint64_t bytes = 0;
    /* A short range is usually read next, and summing its elements is cheaper than two descents. */
    if (count > 0 && count < tree_count(tree) && first < tree_count(tree)) {
        at = tree_seek_rank(tree, first);
    }
    if (at.leaf != NULL && count <= at.leaf->page.n - at.index) {
        for (size_t i = 0; i < count; i++) {
            bytes += page_entry(&at.leaf->page, at.index + i).bytes;
        }
    } else if (count > 0) {
        tree_hold_leaf(tree, NULL);
        bytes = bytes_before(tree, count < UINT64_MAX - first ? first + count : UINT64_MAX);
        bytes -= bytes_before(tree, first);
    }
    return tree->forest->status == FOREST_OK ? bytes : 0;
}

/* ---- scans ----
 *
 * A cursor names the next leaf, and the scan resumes at that leaf's first key. This skips nothing,
 * because no element ever moves to a leaf further left: a split keeps the page number for its left
 * half, and a merge keeps that of the right page.
 *
 * In case the leaf disappears, the cursor's low bits hold the sum of its rank and the number of
 * elements removed so far, rounded down. An element's rank drops by at most one per removal, so
 * subtracting the current number of removals gives a safe rank, at the price of repeating some
 * elements. With page numbers below 2^32, a cursor fits in a JavaScript number. */

enum { CURSOR_RANK_BITS = 21, CURSOR_RANK_SHIFT = 9 };

static uint64_t low_bits(uint64_t number, unsigned n) {
    return number & ((UINT64_C(1) << n) - 1);
}

static uint64_t resume_rank(struct tree *tree, uint64_t cursor) {
    uint64_t rank = low_bits((cursor << CURSOR_RANK_SHIFT) - tree->removed,
                             CURSOR_RANK_BITS + CURSOR_RANK_SHIFT);
    rank = rank <= tree_count(tree) ? rank : 0; /* The difference was negative. */
    uint64_t number = cursor >> CURSOR_RANK_BITS;
    struct page page = {0};
    if (number != 0 && forest_read_page(tree->forest, number, 0, true, &page) && page.height == 0 &&
        page.tree == tree->root.page.tree) {
        rank = tree_rank(tree, page_entry(&page, 0).key);
    }
    page_free(&page);
    return rank;
}

struct tree_scan tree_scan(struct tree *tree, uint64_t cursor, uint64_t count, uint64_t max_bytes) {
    bool resumes = cursor != 0 && tree_count(tree) > 0 && tree->root.page.height > 0;
    struct tree_scan scan = {.first = resumes ? resume_rank(tree, cursor) : 0};
    uint64_t bytes = 0;
    for (scan.end = scan.first; scan.end < tree_count(tree);) {
        const struct tree_node *leaf = tree_seek_rank(tree, scan.end).leaf;
        if (leaf == NULL) {
            return (struct tree_scan){0};
        }
        bytes += leaf->page.bytes;
        if (scan.end > scan.first && (scan.end - scan.first >= count || bytes > max_bytes)) {
            uint64_t rank = (scan.end + tree->removed) >> CURSOR_RANK_SHIFT;
            scan.cursor = leaf->cached.hash << CURSOR_RANK_BITS | low_bits(rank, CURSOR_RANK_BITS);
            break;
        }
        scan.end = leaf->first_rank + leaf->page.n;
    }
    return scan;
}
