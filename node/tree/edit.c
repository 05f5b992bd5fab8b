/* Inserts and removes elements, and keeps the tree balanced. Scan cursors (lookup.c) depend on
 * which page keeps its number in a split or a merge. */
#include "node/tree/internal.h"

enum { MERGE_THRESHOLD_BYTES = PAGE_TARGET_SIZE / 4, MIN_LEAF_ENTRY_SIZE = 2 };

/* Which pages rebalance() tries to merge, which may require reading their siblings. */
enum merge_policy {
    MERGE_NONE,
    MERGE_IF_SHRUNK, /* the changed page, and each ancestor that loses an entry */
    MERGE_ALL
};

/* `size` is that of the page after the change. */
static inline void charge_change(struct tree *tree, struct tree_node *node, size_t size) {
    tree_mark_dirty(tree, node);
    forest_spend_bytes(tree->forest, size);
    forest_charge_node(tree->forest, node, size);
}

static void splice(struct tree *tree, struct tree_node *node, size_t first, size_t end,
                   struct slice entries, size_t n_new) {
    size_t size =
        node->page.encoded.size - page_entries(&node->page, first, end).size + entries.size;
    charge_change(tree, node, size);
    page_splice(&node->page, first, end, entries, n_new);
}

static struct page_entry entry_for(const struct tree_node *child, struct slice key) {
    return (struct page_entry){.key = key,
                               .child = child->cached.hash,
                               .count = child->page.count,
                               .bytes = child->page.bytes};
}

/* Replaces a range of an interior page, which may be empty, with one entry. */
static void put_child(struct tree *tree, struct tree_node *parent, size_t first, size_t end,
                      struct page_entry entry) {
    struct slice encoded = page_encode_entry(&tree->forest->scratch, parent->page.height, &entry);
    if (!slice_equal(encoded, page_entries(&parent->page, first, end))) {
        splice(tree, parent, first, end, encoded, 1);
    }
}

/* Like put_child(), and keeps the range's lower bound. */
static void replace_children(struct tree *tree, struct tree_node *parent, size_t first, size_t end,
                             const struct tree_node *child) {
    put_child(tree, parent, first, end, entry_for(child, page_entry(&parent->page, first).key));
}

static void update_child(struct tree *tree, struct tree_node *parent, size_t position,
                         const struct tree_node *child) {
    enum page_update update =
        page_update_child(&parent->page, position, child->cached.hash, &child->page);
    if (update == PAGE_UPDATED) {
        charge_change(tree, parent, parent->page.encoded.size);
    } else if (update == PAGE_NEEDS_SPLICE) {
        replace_children(tree, parent, position, position + 1, child);
    }
}

static void set_first_key(struct tree *tree, struct tree_node *node, struct slice key) {
    if (node->page.height > 0 && node->page.n > 0) {
        struct page_entry entry = page_entry(&node->page, 0);
        entry.key = key;
        put_child(tree, node, 0, 1, entry);
    }
}

static void remove_entries(struct tree *tree, struct tree_node *node, size_t first, size_t end) {
    splice(tree, node, first, end, (struct slice){0}, 0);
    set_first_key(tree, node, (struct slice){0});
}

/* ---- splits and merges ---- */

static struct slice shortest_separator(const struct page *left, const struct page *right) {
    struct slice high = page_entry(right, 0).key;
    if (right->height > 0) {
        return high;
    }
    struct slice low = page_entry(left, left->n - 1).key;
    size_t size = 0;
    while (size < low.size && size < high.size && low.data[size] == high.data[size]) {
        size++;
    }
    return slice_make(high.data, size < high.size ? size + 1 : size);
}

/* Replaces one child with two. */
static void link_pair(struct tree *tree, struct tree_node *parent, size_t position,
                      struct tree_node *left, struct tree_node *right) {
    replace_children(tree, parent, position, position + 1, left);
    put_child(tree, parent, position + 1, position + 1,
              entry_for(right, shortest_separator(&left->page, &right->page)));
    set_first_key(tree, right, (struct slice){0});
    left->parent = right->parent = parent;
    left->position = position;
    right->position = position + 1;
}

static bool is_oversized(const struct page *page) {
    return page->encoded.size > PAGE_TARGET_SIZE;
}

/* Both halves of an interior page keep two children, so that long keys cannot make a tree deep. */
static bool needs_split(const struct page *page) {
    return is_oversized(page) && page->n >= (page->height > 0 ? 4U : 2U);
}

static size_t split_point(const struct page *page) {
    if (page->height > 0) {
        return page->n / 2;
    }
    size_t point = 1;
    while (point + 1 < page->n &&
           page->slots[point].offset + page->slots[point + 1].offset < page->encoded.size) {
        point++;
    }
    return point;
}

/* Splits a child, and then its parts, until they fit. A large element ends up alone in a leaf. */
static void split(struct tree *tree, struct tree_node *node) {
    struct tree_node *parent = node->parent;
    size_t n_following = parent->page.n - node->position - 1;
    while (node != NULL) {
        while (needs_split(&node->page)) {
            size_t point = split_point(&node->page), n = node->page.n;
            struct tree_node *right = tree_new_node(tree, node->page.height);
            splice(tree, right, 0, 0, page_entries(&node->page, point, n), n - point);
            remove_entries(tree, node, point, n);
            link_pair(tree, parent, node->position, node, right);
        }
        size_t next = node->position + 1;
        node = next + n_following < parent->page.n ? tree_child(tree, parent, next) : NULL;
    }
}

/* Returns a lower bound for the size of a child's entries, without reading the child. */
static uint64_t min_child_size(const struct page *parent, size_t position) {
    const struct page_ref ref = page_child(parent, position);
    return ref.height == 0 ? ref.bytes + MIN_LEAF_ENTRY_SIZE * ref.count : 0;
}

/* Merges a child into the next one if the result fits in a page. */
static bool try_merge(struct tree *tree, struct tree_node *parent, size_t position) {
    const struct page *page = &parent->page;
    if (position + 1 >= page->n ||
        min_child_size(page, position) + min_child_size(page, position + 1) > PAGE_TARGET_SIZE) {
        return false;
    }
    struct tree_node *left = tree_child(tree, parent, position);
    struct tree_node *right = tree_child(tree, parent, position + 1);
    if (left == NULL || right == NULL || left == right) {
        return forest_fail(tree->forest, FOREST_CORRUPT);
    }
    struct slice key = page->height > 1 ? page_entry(page, position + 1).key : (struct slice){0};
    if (left->page.encoded.size + right->page.encoded.size + key.size > PAGE_TARGET_SIZE) {
        return false;
    }
    set_first_key(tree, right, key);
    splice(tree, right, 0, 0, page_entries(&left->page, 0, left->page.n), left->page.n);
    tree_remove_node(tree, left);
    replace_children(tree, parent, position, position + 2, right);
    return true;
}

static void swap_pages(struct tree_node *a, struct tree_node *b) {
    struct page page = a->page;
    uint32_t charged_bytes = a->charged_bytes;
    a->page = b->page;
    a->charged_bytes = b->charged_bytes;
    b->page = page;
    b->charged_bytes = charged_bytes;
}

/* Every change rewrites the head, so even a single oversized element moves out of the root. */
static void grow_root(struct tree *tree) {
    struct tree_node *root = &tree->root;
    while (root->page.height > 0 ? needs_split(&root->page) : is_oversized(&root->page)) {
        if (root->page.height == UINT8_MAX) {
            (void)forest_fail(tree->forest, FOREST_OVER_BUDGET);
            return;
        }
        struct tree_node *child = tree_new_node(tree, (uint8_t)(root->page.height + 1));
        swap_pages(root, child);
        child->parent = root;
        put_child(tree, root, 0, 0, entry_for(child, (struct slice){0}));
        split(tree, child);
    }
}

static void shrink_root(struct tree *tree) {
    struct page *root = &tree->root.page;
    while (root->height > 0 && root->n == 1 && min_child_size(root, 0) <= PAGE_TARGET_SIZE) {
        struct tree_node *child = tree_child(tree, &tree->root, 0);
        if (child == NULL || is_oversized(&child->page)) {
            return;
        }
        swap_pages(&tree->root, child);
        tree_remove_node(tree, child);
    }
    if (root->height > 0 && root->n == 0) {
        uint8_t index = root->tree;
        page_free(root);
        page_init(root, index, 0);
    }
}

/* Propagates a change from `node` to the root, along the path of the previous descent. */
static void rebalance(struct tree *tree, struct tree_node *node, enum merge_policy merge_policy) {
    tree->leaf = NULL;
    if (node->page.height == 0) {
        tree_note_change(tree, node);
    }
    for (struct tree_node *parent; (parent = node->parent) != NULL; node = parent) {
        size_t position = node->position, n_children = parent->page.n;
        if (node->page.n == 0) {
            tree_remove_node(tree, node);
            remove_entries(tree, parent, position, position + 1);
        } else if (needs_split(&node->page)) {
            split(tree, node);
        } else {
            update_child(tree, parent, position, node);
            if (merge_policy != MERGE_NONE && node->page.encoded.size < MERGE_THRESHOLD_BYTES &&
                !try_merge(tree, parent, position) && position > 0) {
                (void)try_merge(tree, parent, position - 1);
            }
        }
        if (merge_policy == MERGE_IF_SHRUNK && parent->page.n >= n_children) {
            merge_policy = MERGE_NONE;
        }
    }
    grow_root(tree);
    shrink_root(tree);
}

/* ---- insertions ---- */

/* A new leaf beside the old one keeps the pages of a queue full, and avoids rewriting a large
 * element when it gets a neighbor. */
static bool starts_leaf(const struct tree *tree, struct tree_position at, size_t size) {
    const struct page *page = &at.leaf->page;
    uint64_t rank = at.leaf->first_rank + at.index;
    return !at.exists && at.leaf != &tree->root && page->encoded.size + size > PAGE_TARGET_SIZE &&
           (at.index == 0 || at.index == page->n) &&
           (rank == 0 || rank == tree_count(tree) || size > PAGE_TARGET_SIZE || is_oversized(page));
}

/* Inserts an encoded leaf entry, or replaces the one that exists at this position. */
static void store(struct tree *tree, struct tree_position at, struct slice entry) {
    struct tree_node *leaf = at.leaf;
    if (leaf == NULL ||
        !forest_spend(tree->forest, FOREST_COST_CHANGE + entry.size / FOREST_BYTES_PER_COST)) {
        return;
    }
    size_t end = at.index + (at.exists ? 1 : 0);
    struct slice old = page_entries(&leaf->page, at.index, end);
    if (starts_leaf(tree, at, entry.size)) {
        struct tree_node *added = tree_new_node(tree, 0);
        splice(tree, added, 0, 0, entry, 1);
        link_pair(tree, leaf->parent, leaf->position, at.index == 0 ? added : leaf,
                  at.index == 0 ? leaf : added);
        rebalance(tree, added, MERGE_IF_SHRUNK);
    } else if (!slice_equal(old, entry)) {
        splice(tree, leaf, at.index, end, entry, 1);
        rebalance(tree, leaf, entry.size < old.size ? MERGE_IF_SHRUNK : MERGE_NONE);
    }
}

/* Arguments may point into the previous leaf, so they are copied before a seek can evict it. */
static struct slice encode_element(struct tree *tree, struct slice key, struct slice value) {
    return page_encode_entry(&tree->forest->scratch, 0,
                             &(struct page_entry){.key = key, .value = value});
}

bool tree_put(struct tree *tree, struct slice key, struct slice value) {
    if (key.size > TREE_KEY_MAX) {
        return forest_fail(tree->forest, FOREST_KEY_TOO_LARGE);
    }
    struct slice entry = encode_element(tree, key, value);
    struct tree_position at = tree_seek_key(tree, key);
    store(tree, at, entry);
    return at.leaf != NULL && !at.exists;
}

void tree_insert_at(struct tree *tree, uint64_t rank, struct slice value) {
    struct slice entry = encode_element(tree, (struct slice){0}, value);
    struct tree_position at = tree_seek_rank(tree, rank);
    at.exists = false;
    store(tree, at, entry);
}

void tree_set_at(struct tree *tree, uint64_t rank, struct slice value) {
    struct buffer copy = {0};
    buffer_assign(&copy, value);
    struct tree_position at = tree_seek_rank(tree, rank);
    if (at.exists) {
        struct slice key = page_entry(&at.leaf->page, at.index).key;
        store(tree, at, encode_element(tree, key, buffer_slice(&copy)));
    }
    buffer_free(&copy);
}

/* ---- removals ---- */

bool tree_delete(struct tree *tree, struct slice key) {
    struct tree_position at = tree_seek_key(tree, key);
    if (at.exists && forest_spend(tree->forest, FOREST_COST_CHANGE)) {
        tree->removed++;
        remove_entries(tree, at.leaf, at.index, at.index + 1);
        rebalance(tree, at.leaf, MERGE_IF_SHRUNK);
    }
    return at.exists;
}

void tree_remove_matching(struct tree *tree, uint64_t count,
                          bool (*matches)(const struct element *element, void *data), void *data) {
    struct buffer kept = {0};
    for (uint64_t rank = 0; count > 0 && rank < tree_count(tree);) {
        const struct tree_position at = tree_seek_rank(tree, rank);
        if (at.leaf == NULL) {
            break;
        }
        const struct page *page = &at.leaf->page;
        size_t n_removed = 0, end = at.index; /* `end` follows the last match. */
        kept.size = 0;
        for (size_t i = at.index; i < page->n && n_removed < count; i++) {
            const struct page_entry entry = page_entry(page, i);
            if (matches(&(struct element){entry.key, entry.value, rank}, data)) {
                buffer_append_slice(&kept, page_entries(page, end, i));
                end = i + 1;
                n_removed++;
            } else {
                rank++;
            }
        }
        if (forest_spend(tree->forest, (page->n - at.index) * FOREST_COST_STEP) && n_removed > 0) {
            count -= n_removed;
            tree->removed += n_removed;
            splice(tree, at.leaf, at.index, end, buffer_slice(&kept), end - at.index - n_removed);
            rebalance(tree, at.leaf, MERGE_IF_SHRUNK);
        }
    }
    buffer_free(&kept);
}

/* Descends to the highest page in which whole entries start the range, and removes those entries.
 * Reduces *count accordingly, and returns the page, or NULL after a failure. */
static struct tree_node *remove_prefix(struct tree *tree, uint64_t first, uint64_t *count) {
    for (struct tree_node *node = tree_root(tree); node != NULL;) {
        const struct page *page = &node->page;
        uint64_t rank = first - node->first_rank;
        size_t start = page_locate(page, rank);
        size_t end = rank + *count < page->count ? page_locate(page, rank + *count) : page->n;
        if (page->slots[start].rank != rank || end == start) {
            node = tree_child(tree, node, start);
            continue;
        }
        for (size_t i = start; page->height > 0 && i < end; i++) {
            const struct page_ref ref = page_child(page, i);
            tree_remove_subtree(tree, &ref);
        }
        *count -= page->slots[end].rank - rank;
        remove_entries(tree, node, start, end);
        return forest_spend(tree->forest, FOREST_COST_CHANGE) ? node : NULL;
    }
    return NULL;
}

static void merge_around(struct tree *tree, uint64_t rank) {
    struct tree_node *leaf = rank < tree_count(tree) ? tree_seek_rank(tree, rank).leaf : NULL;
    if (leaf != NULL) {
        rebalance(tree, leaf, MERGE_ALL);
    }
}

void tree_remove_range(struct tree *tree, uint64_t first, uint64_t count) {
    uint64_t available = first < tree_count(tree) ? tree_count(tree) - first : 0;
    count = count < available ? count : available;
    tree->removed += count;
    tree->leaf = NULL;
    unsigned n_steps = 0;
    for (struct tree_node *node;
         count > 0 && (node = remove_prefix(tree, first, &count)) != NULL;) {
        /* Merging between the steps would read the range one leaf at a time. */
        n_steps++;
        rebalance(tree, node, n_steps == 1 && count == 0 ? MERGE_IF_SHRUNK : MERGE_NONE);
    }
    /* The pages at the two ends become siblings only after their parents have merged. */
    for (unsigned level = n_steps > 1 ? tree->root.page.height : 0; level > 0; level--) {
        merge_around(tree, first - 1);
        merge_around(tree, first);
    }
}
