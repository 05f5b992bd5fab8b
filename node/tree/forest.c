/* Opens and commits a forest, and keeps its pages in memory in between. */
#include "node/tree/internal.h"

/* Once this much was read, an unchanged leaf is evicted as soon as its tree moves on. */
enum { CACHED_BYTES = 1 << 20 };
/* Beyond this many pages, changed leaves are packed, which more than halves their memory. */
enum { UNPACKED_PAGES = 512 };

struct tree *forest_tree(struct forest *forest, unsigned index) {
    ASSERT(index < FOREST_TREES);
    if (forest->trees[index] == NULL) {
        forest->trees[index] = mem_alloc(sizeof(struct tree));
        *forest->trees[index] = (struct tree){.forest = forest, .root.page.tree = (uint8_t)index};
    }
    return forest->trees[index];
}

struct forest *forest_open(struct slice head, const struct page_store *store, void *data,
                           uint64_t *budget) {
    struct head_reader trees =
        head.size > 0 ? head_read(head) : (struct head_reader){.next_page = 1};
    struct forest *forest = mem_alloc(sizeof *forest);
    *forest = (struct forest){.store = store,
                              .data = data,
                              .first_new_page = trees.next_page,
                              .next_page = trees.next_page,
                              .dirty_end = &forest->first_dirty};
    forest->budget = budget;
    for (struct head_tree stored; head_next(&trees, &stored);) {
        struct tree *tree = forest_tree(forest, stored.ref.tree);
        tree->stored_root = stored.root;
        tree->removed = stored.removed;
        tree->root.page.height = stored.ref.height;
        tree->root.page.count = stored.ref.count;
        tree->root.page.bytes = stored.ref.bytes;
    }
    forest->status = trees.reader.failed ? FOREST_CORRUPT : FOREST_OK;
    return forest;
}

static void free_node(struct tree_node *node) {
    page_free(&node->page);
    mem_free(node);
}

void forest_close(struct forest *forest) {
    if (forest->nodes.count > 0) {
        HASH_EACH(struct tree_node, node, &forest->nodes, cached) {
            free_node(node);
        }
    }
    for (unsigned i = 0; i < FOREST_TREES; i++) {
        if (forest->trees[i] != NULL) {
            page_free(&forest->trees[i]->root.page);
            mem_free(forest->trees[i]);
        }
    }
    hash_table_free(&forest->nodes);
    buffer_free(&forest->garbage);
    buffer_free(&forest->scratch);
    mem_free(forest);
}

enum forest_status forest_status(const struct forest *forest) {
    return forest->status;
}

bool forest_is_changed(const struct forest *forest) {
    return forest->is_changed;
}

static struct page_ref root_ref(const struct tree *tree) {
    const struct page *root = &tree->root.page;
    return (struct page_ref){
        .count = root->count, .bytes = root->bytes, .tree = root->tree, .height = root->height};
}

static void add_totals(struct forest_totals *totals, struct page_ref root) {
    totals->count[root.tree] = root.count;
    totals->bytes[root.tree] = root.bytes;
    totals->has_pages |= root.height > 0;
}

struct forest_totals forest_totals(const struct forest *forest) {
    struct forest_totals totals = {0};
    for (unsigned i = 0; i < FOREST_TREES; i++) {
        if (forest->trees[i] != NULL) {
            add_totals(&totals, root_ref(forest->trees[i]));
        }
    }
    return totals;
}

bool forest_head_totals(struct slice head, struct forest_totals *totals) {
    *totals = (struct forest_totals){0};
    struct head_reader trees = head_read(head);
    for (struct head_tree tree; head_next(&trees, &tree);) {
        add_totals(totals, tree.ref);
    }
    return !trees.reader.failed;
}

void forest_commit(struct forest *forest, struct buffer *head, struct buffer *garbage) {
    ASSERT(forest->status == FOREST_OK);
    for (struct tree_node *node = forest->first_dirty; node != NULL; node = node->next_dirty) {
        uint64_t number = node->cached.hash;
        bool is_new = number >= forest->first_new_page;
        if (!node->is_removed) {
            forest->store->put(forest->data, number, is_new, buffer_slice(&node->page.encoded));
        } else if (!is_new) {
            forest->store->remove(forest->data, number);
        }
        page_free(&node->page); /* A large commit should not hold its pages twice. */
    }
    head_begin(head, forest->next_page);
    for (unsigned i = 0; i < FOREST_TREES; i++) {
        const struct tree *tree = forest->trees[i];
        if (tree != NULL && tree->root.page.count > 0) {
            struct slice root = buffer_slice(&tree->root.page.encoded);
            head_add(head, &(struct head_tree){.ref = root_ref(tree),
                                               .removed = tree->removed,
                                               .root = root.size > 0 ? root : tree->stored_root});
        }
    }
    buffer_append_slice(garbage, buffer_slice(&forest->garbage));
}

/* ---- reading pages ---- */

bool forest_read_page(struct forest *forest, uint64_t number, bool is_probe, struct page *page) {
    enum page_lookup lookup =
        number < forest->first_new_page
            ? forest->store->get(forest->data, number, is_probe, &page->encoded)
            : PAGE_MISSING;
    if (lookup == PAGE_UNREADABLE) {
        return forest_fail(forest, FOREST_UNREADABLE);
    }
    if (lookup == PAGE_FOUND ? !page_decode(page) : !is_probe) {
        return forest_fail(forest, FOREST_CORRUPT);
    }
    return forest_spend(forest, FOREST_COST_PAGE + page->encoded.size / FOREST_BYTES_PER_COST) &&
           lookup == PAGE_FOUND;
}

static bool decode_root(struct tree *tree) {
    const struct page_ref ref = root_ref(tree);
    struct page *page = &tree->root.page;
    if (ref.count == 0) {
        page_init(page, ref.tree, 0);
        return true;
    }
    buffer_assign(&page->encoded, tree->stored_root);
    return (page_decode(page) && page_matches(page, &ref)) ||
           forest_fail(tree->forest, FOREST_CORRUPT);
}

struct tree_node *tree_root(struct tree *tree) {
    bool is_usable = forest_spend(tree->forest, FOREST_COST_SEARCH) &&
                     (tree->root.page.slots != NULL || decode_root(tree));
    return is_usable ? &tree->root : NULL;
}

static struct tree_node *add_node(struct forest *forest, uint64_t number) {
    struct tree_node *node = mem_alloc(sizeof *node);
    *node = (struct tree_node){0};
    hash_table_insert(&forest->nodes, &node->cached, number);
    return node;
}

struct tree_node *tree_child(struct tree *tree, struct tree_node *parent, size_t position) {
    struct forest *forest = tree->forest;
    const struct page_ref ref = page_child(&parent->page, position);
    struct tree_node *node = HASH_FIND(struct tree_node, &forest->nodes, cached, ref.number);
    if (node == NULL && forest->status == FOREST_OK) {
        node = add_node(forest, ref.number);
        (void)forest_read_page(forest, ref.number, false, &node->page);
        forest->loaded_bytes += node->page.encoded.size;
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
        hash_table_remove(&forest->nodes, &old->cached);
        free_node(old);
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
        (void)forest_spend(forest, FOREST_COST_PAGE);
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
