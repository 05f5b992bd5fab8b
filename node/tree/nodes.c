/* Keeps the pages of an open forest in memory, and tracks which have changed. */
#include "node/tree/internal.h"

/* Once this much was read, an unchanged leaf is evicted as soon as its tree moves on. */
enum { CACHED_BYTES = 1 << 20 };
/* Beyond this many pages, changed leaves are packed, which more than halves their memory. */
enum { UNPACKED_PAGES = 512 };

/* An interior page is never packed, so it keeps its index and the buffer of its largest size. */
void forest_charge_node(struct forest *forest, struct tree_node *node, size_t size) {
    enum { LEAF_OVERHEAD = 512, INTERIOR_OVERHEAD = 1280 };
    struct forest_budget *budget = forest->budget;
    size_t bytes = size > 0 ? size + LEAF_OVERHEAD : 0;
    if (size > 0 && node->page.height > 0) {
        bytes = size + size / 2 + INTERIOR_OVERHEAD;
        bytes = bytes > node->charged_bytes ? bytes : node->charged_bytes;
    }
    budget->used_bytes += (int64_t)bytes - node->charged_bytes;
    node->charged_bytes = (uint32_t)bytes;
    if (budget->used_bytes > budget->max_bytes && budget->max_bytes != 0) {
        budget->lacks_memory = true;
        (void)forest_fail(forest, FOREST_OVER_BUDGET);
    }
}

static bool spend_on_page(struct forest *forest, const struct page *page, uint64_t cost) {
    enum { INTERIOR_DIVISOR = 4 };
    return forest_spend(
        forest, page->height > 0 && forest->discounts_interior ? cost / INTERIOR_DIVISOR : cost);
}

/* ---- reading pages ---- */

static bool load_page(struct forest *forest, unsigned slot, struct slice encoded,
                      struct page *page) {
    if (page->encoded.data != NULL) {
        return page_decode(page); /* The store has made a copy. */
    }
    return forest->cache != NULL ? page_cache_load(forest->cache, slot, encoded, page)
                                 : page_load(page, encoded);
}

bool forest_read_page(struct forest *forest, uint64_t number, uint8_t expected_height,
                      bool is_probe, struct page *page) {
    struct slice encoded = {0};
    enum page_lookup lookup =
        number < forest->first_new_page
            ? forest->store->get(forest->data, number, &page->encoded, &encoded)
            : PAGE_MISSING;
    if (lookup == PAGE_UNREADABLE) {
        return forest_fail(forest, FOREST_UNREADABLE);
    }
    unsigned slot = node_cache_slot(forest, number, expected_height);
    if (lookup == PAGE_FOUND ? !load_page(forest, slot, encoded, page) : !is_probe) {
        return forest_fail(forest, FOREST_CORRUPT);
    }
    return spend_on_page(forest, page,
                         FOREST_COST_PAGE + page->encoded.size / FOREST_BYTES_PER_COST) &&
           lookup == PAGE_FOUND;
}

static bool decode_root(struct tree *tree) {
    const struct page_ref ref = tree_root_ref(tree);
    struct page *page = &tree->root.page;
    if (ref.count == 0) {
        page_init(page, ref.tree, 0);
        return true;
    }
    unsigned slot = root_cache_slot(tree->forest, ref.tree);
    return (load_page(tree->forest, slot, tree->stored_root, page) && page_matches(page, &ref)) ||
           forest_fail(tree->forest, FOREST_CORRUPT);
}

struct tree_node *tree_root(struct tree *tree) {
    bool is_usable = forest_spend(tree->forest, FOREST_COST_SEARCH) &&
                     (tree->root.page.slots != NULL || decode_root(tree));
    return is_usable ? &tree->root : NULL;
}

static struct tree_node *add_node(struct forest *forest, uint64_t number) {
    bool is_allocated = forest->n_first_nodes == FOREST_FIRST_NODES;
    struct tree_node *node =
        is_allocated ? mem_alloc(sizeof *node) : &forest->first_nodes[forest->n_first_nodes++];
    *node = (struct tree_node){.is_allocated = is_allocated};
    hash_table_insert(&forest->nodes, &node->cached, number);
    return node;
}

struct tree_node *tree_child(struct tree *tree, struct tree_node *parent, size_t position) {
    struct forest *forest = tree->forest;
    const struct page_ref ref = page_child(&parent->page, position);
    struct tree_node *node = HASH_FIND(struct tree_node, &forest->nodes, cached, ref.number);
    if (node == NULL && forest->status == FOREST_OK) {
        node = add_node(forest, ref.number);
        (void)forest_read_page(forest, ref.number, ref.height, false, &node->page);
        forest->loaded_bytes += node->page.encoded.size;
        forest_charge_node(forest, node, node->page.encoded.size);
    } else if (forest->status == FOREST_OK && node->page.slots == NULL && !node->is_removed) {
        (void)page_decode(&node->page);
    }
    if (forest->status != FOREST_OK || !page_matches(&node->page, &ref)) {
        (void)forest_fail(forest, FOREST_CORRUPT);
        return NULL;
    }
    node->parent = parent;
    node->position = position;
    node->first_rank = parent->first_rank + parent->page.slots[position].rank;
    return node;
}

void tree_hold_leaf(struct tree *tree, struct tree_node *leaf) {
    struct forest *forest = tree->forest;
    struct tree_node *old = tree->leaf;
    tree->leaf = leaf;
    if (forest->loaded_bytes > CACHED_BYTES && old != NULL && old != leaf && old != &tree->root &&
        !old->is_dirty) {
        forest->loaded_bytes -= old->page.encoded.size;
        forest_charge_node(forest, old, 0);
        hash_table_remove(&forest->nodes, &old->cached);
        forest_free_node(forest, old);
    }
}

/* ---- changing pages ---- */

void tree_mark_dirty(struct tree *tree, struct tree_node *node) {
    struct forest *forest = tree->forest;
    forest->is_changed = true;
    if (!node->is_dirty && node != &tree->root) {
        node->is_dirty = true;
        *forest->dirty_end = node;
        forest->dirty_end = &node->next_dirty;
        (void)spend_on_page(forest, &node->page, FOREST_COST_PAGE);
    }
}

void tree_note_change(struct tree *tree, struct tree_node *leaf) {
    struct tree_node *old = tree->changed_leaf;
    tree->changed_leaf = leaf->is_dirty ? leaf : NULL;
    if (tree->forest->nodes.count > UNPACKED_PAGES && old != NULL && old != leaf &&
        !old->is_removed) {
        page_pack(&old->page);
    }
}

struct tree_node *tree_new_node(struct tree *tree, uint8_t height) {
    struct tree_node *node = add_node(tree->forest, tree->forest->next_page++);
    page_init(&node->page, tree->root.page.tree, height);
    tree_mark_dirty(tree, node);
    return node;
}

void tree_remove_node(struct tree *tree, struct tree_node *node) {
    tree_mark_dirty(tree, node);
    node->is_removed = true;
    forest_charge_node(tree->forest, node, 0);
    page_free(&node->page);
}

void tree_remove_subtree(struct tree *tree, const struct page_ref *ref) {
    struct forest *forest = tree->forest;
    struct tree_node *node = HASH_FIND(struct tree_node, &forest->nodes, cached, ref->number);
    if (node != NULL ? !page_matches(&node->page, ref) : ref->number >= forest->first_new_page) {
        (void)forest_fail(forest, FOREST_CORRUPT);
    } else if (ref->height > 0) {
        /* Changed pages in the subtree are still written, so that the purge can follow them. */
        page_list_push(&forest->garbage, ref);
    } else {
        tree_remove_node(tree, node != NULL ? node : add_node(forest, ref->number));
    }
}
