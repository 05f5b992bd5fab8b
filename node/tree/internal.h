/* The in-memory state of a forest, which only this folder uses. */
#pragma once

#include "base/hash_table.h"
#include "node/tree/page.h"
#include "node/tree/page_cache.h"

/* A page in memory. */
struct tree_node {
    struct page page;
    struct hash_node cached; /* Its hash is the page number, or 0 for a root. */
    struct tree_node *next_dirty;
    uint32_t charged_bytes; /* see forest_charge_node() */
    bool is_dirty;
    bool is_removed;
    bool is_allocated; /* It is not one of forest.first_nodes. */

    /* These describe the most recent descent through the node. */
    struct tree_node *parent;
    size_t position;
    uint64_t first_rank;
};

struct tree {
    struct forest *forest;
    struct tree_node root;    /* Until it is decoded, its page has only the header and totals. */
    struct slice stored_root; /* in the head */
    struct tree_node *leaf;   /* of the previous lookup, unless a change has followed */
    struct tree_node *changed_leaf; /* of the previous change */
    uint64_t removed;               /* the number of elements ever removed, for scan cursors */
};

enum { FOREST_FIRST_NODES = 3 };

struct forest {
    const struct page_store *store;
    void *data;
    struct forest_budget *budget;
    enum forest_status status;
    bool is_changed;
    bool discounts_interior;
    uint64_t first_new_page;
    uint64_t next_page;
    struct tree *trees[FOREST_TREES];
    struct hash_table nodes;
    size_t loaded_bytes;
    struct tree_node *first_dirty;
    struct tree_node **dirty_end;
    struct buffer garbage;
    struct buffer scratch;
    struct page_cache *cache; /* may be NULL */
    uint64_t cache_base;      /* Adding a page number gives the page's name in the cache. */
    unsigned n_trees;         /* The trees from this index on are NULL. */
    unsigned n_first_nodes;

    /* These save most commands an allocation each. They are initialized when they are first used.
     */
    struct tree first_tree;
    struct tree_node first_nodes[FOREST_FIRST_NODES];
};

/* Records the first failure, and returns false. */
static inline bool forest_fail(struct forest *forest, enum forest_status status) {
    forest->status = forest->status == FOREST_OK ? status : forest->status;
    return false;
}

/* Returns false if the forest has failed, now or earlier. */
static inline bool forest_spend(struct forest *forest, uint64_t cost) {
    if (cost > forest->budget->work) {
        forest->budget->work = 0;
        return forest_fail(forest, FOREST_OVER_BUDGET);
    }
    bool has_progress = cost > (forest->budget->work - 1) % FOREST_PROGRESS_COST;
    forest->budget->work -= cost;
    if (has_progress && forest->store->on_progress != NULL) {
        forest->store->on_progress(forest->data,
                                   cost > FOREST_PROGRESS_COST ? cost : FOREST_PROGRESS_COST);
    }
    return forest->status == FOREST_OK;
}

/* Charges for comparing or moving bytes, which matters only with very large keys or pages. */
static inline void forest_spend_bytes(struct forest *forest, size_t size) {
    enum { BYTES_PER_COST = 256 };
    if (size > (size_t)2 * PAGE_TARGET_SIZE && forest->budget->max_bytes != 0) {
        (void)forest_spend(forest, size / BYTES_PER_COST);
    }
}

/* Charges for a page that is about to have this encoded size, or refunds it if the size is 0. */
void forest_charge_node(struct forest *forest, struct tree_node *node, size_t size);

static inline unsigned node_cache_slot(const struct forest *forest, uint64_t number,
                                       uint8_t height) {
    return page_cache_slot(forest->cache_base + number, height == 0);
}

static inline unsigned root_cache_slot(const struct forest *forest, unsigned tree) {
    return page_cache_slot(forest->cache_base - tree, false);
}

/* Caches or frees a page. A forest that has failed may have pages that are only partly indexed. */
static inline void forest_release_page(struct forest *forest, unsigned slot, struct page *page) {
    if (page->encoded.data == NULL) {
        return;
    }
    if (forest->cache != NULL && forest->status == FOREST_OK) {
        page_cache_release(forest->cache, slot, page);
    } else {
        page_free(page);
    }
}

static inline void forest_release_node_page(struct forest *forest, struct tree_node *node) {
    forest_release_page(forest, node_cache_slot(forest, node->cached.hash, node->page.height),
                        &node->page);
}

static inline void forest_free_node(struct forest *forest, struct tree_node *node) {
    forest_release_node_page(forest, node);
    if (node->is_allocated) {
        mem_free(node);
    }
}

static inline struct page_ref tree_root_ref(const struct tree *tree) {
    const struct page *root = &tree->root.page;
    return (struct page_ref){
        .count = root->count, .bytes = root->bytes, .tree = root->tree, .height = root->height};
}

/* Reads a page from the store into a zeroed struct, which the caller frees in either case. With
 * `is_probe`, the number comes from a scan cursor, and it is normal for the page to be missing. */
bool forest_read_page(struct forest *forest, uint64_t number, uint8_t expected_height,
                      bool is_probe, struct page *page);

/* These two start and continue a descent. They return NULL after a failure. */
struct tree_node *tree_root(struct tree *tree);
struct tree_node *tree_child(struct tree *tree, struct tree_node *parent, size_t position);
/* Sets tree->leaf, which may evict the previous leaf from memory. */
void tree_hold_leaf(struct tree *tree, struct tree_node *leaf);

/* Follows each change to a leaf, and may pack the leaf of the change before it. */
void tree_note_change(struct tree *tree, struct tree_node *leaf);

struct tree_node *tree_new_node(struct tree *tree, uint8_t height);
void tree_mark_dirty(struct tree *tree, struct tree_node *node);
void tree_remove_node(struct tree *tree, struct tree_node *node);
/* Removes a subtree without reading it. The caller removes the parent's entry. */
void tree_remove_subtree(struct tree *tree, const struct page_ref *ref);

/* The position of an element, or the position at which it would be inserted. */
struct tree_position {
    struct tree_node *leaf; /* NULL after a failure */
    size_t index;
    bool exists;
};

struct tree_position tree_seek_key(struct tree *tree, struct slice key);
struct tree_position tree_seek_rank(struct tree *tree, uint64_t rank);
