/* Opens, commits and closes a forest. */
#include "node/tree/internal.h"

struct tree *forest_tree(struct forest *forest, unsigned index) {
    ASSERT(index < FOREST_TREES);
    if (forest->trees[index] == NULL) {
        forest->trees[index] = index == 0 ? &forest->first_tree : mem_alloc(sizeof(struct tree));
        forest->n_trees = index < forest->n_trees ? forest->n_trees : index + 1;
        *forest->trees[index] = (struct tree){.forest = forest, .root.page.tree = (uint8_t)index};
    }
    return forest->trees[index];
}

struct forest *forest_open(struct slice head, const struct page_store *store, void *data,
                           struct forest_budget *budget) {
    struct head_reader trees =
        head.size > 0 ? head_read(head) : (struct head_reader){.next_page = 1};
    struct forest *forest = mem_alloc(sizeof *forest);
    memset(forest, 0, offsetof(struct forest, first_tree));
    forest->store = store;
    forest->data = data;
    forest->first_new_page = forest->next_page = trees.next_page;
    forest->dirty_end = &forest->first_dirty;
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

void forest_use_cache(struct forest *forest, struct page_cache *cache, uint64_t id) {
    forest->cache = cache;
    forest->cache_base = id << 20;
}

void forest_discount_interior_pages(struct forest *forest) {
    forest->discounts_interior = true;
}

void forest_close(struct forest *forest) {
    if (forest->nodes.count > 0) {
        HASH_EACH(struct tree_node, node, &forest->nodes, cached) {
            forest_free_node(forest, node);
        }
    }
    for (unsigned i = 0; i < forest->n_trees; i++) {
        if (forest->trees[i] != NULL) {
            forest_release_page(forest, root_cache_slot(forest, i), &forest->trees[i]->root.page);
        }
        if (i > 0) {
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

static void add_totals(struct forest_totals *totals, struct page_ref root) {
    totals->count[root.tree] = root.count;
    totals->bytes[root.tree] = root.bytes;
    totals->has_pages |= root.height > 0;
}

struct forest_totals forest_totals(const struct forest *forest) {
    struct forest_totals totals = {0};
    for (unsigned i = 0; i < forest->n_trees; i++) {
        if (forest->trees[i] != NULL) {
            add_totals(&totals, tree_root_ref(forest->trees[i]));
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
        forest_release_node_page(forest,
                                 node); /* A large commit should not hold its pages twice. */
    }
    head_begin(head, forest->next_page);
    for (unsigned i = 0; i < forest->n_trees; i++) {
        const struct tree *tree = forest->trees[i];
        if (tree != NULL && tree->root.page.count > 0) {
            struct slice root = buffer_slice(&tree->root.page.encoded);
            head_add(head, &(struct head_tree){.ref = tree_root_ref(tree),
                                               .removed = tree->removed,
                                               .root = root.size > 0 ? root : tree->stored_root});
        }
    }
    buffer_append_slice(garbage, buffer_slice(&forest->garbage));
}
