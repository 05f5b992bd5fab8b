#include "node/tree/small_tree.h"

#include "node/tree/page.h"

/* The search is linear. */
enum { ELEMENTS_MAX = 32 };

static struct page_ref find_child(struct slice page, struct slice key) {
    struct reader entries = reader_make(page);
    struct page_ref found = {0}, next = {0};
    (void)reader_take(&entries, PAGE_HEADER_SIZE);
    while (entries.rest.size > 0 && !entries.failed) {
        uint64_t key_size = reader_varint(&entries);
        next.number = reader_varint(&entries);
        next.count = reader_varint(&entries);
        next.bytes = reader_varint(&entries);
        if (slice_compare(reader_take(&entries, key_size), key) > 0) {
            break;
        }
        found = next;
    }
    found.number = entries.failed ? 0 : found.number;
    return found;
}

static enum small_tree_lookup find_value(struct slice page, struct slice key, struct slice *value) {
    struct reader entries = reader_make(page);
    bool is_found = false;
    (void)reader_take(&entries, PAGE_HEADER_SIZE);
    while (!is_found && entries.rest.size > 0 && !entries.failed) {
        uint64_t key_size = reader_varint(&entries);
        uint64_t value_size = reader_varint(&entries);
        is_found = slice_equal(reader_take(&entries, key_size), key);
        *value = reader_take(&entries, value_size);
    }
    return entries.failed ? SMALL_TREE_NEEDS_FOREST
           : is_found     ? SMALL_TREE_FOUND
                          : SMALL_TREE_MISSING;
}

enum small_tree_lookup small_tree_find(struct slice head, struct slice key,
                                       struct slice (*get_page)(void *data, uint64_t number),
                                       void *data, struct slice *value) {
    struct head_reader trees = head_read(head);
    struct head_tree tree;
    if (!head_next(&trees, &tree) || tree.ref.tree != 0 || tree.ref.height > 1 ||
        tree.ref.count > ELEMENTS_MAX) {
        return SMALL_TREE_NEEDS_FOREST;
    }
    if (tree.ref.height == 0) {
        return find_value(tree.root, key, value);
    }
    const struct page_ref leaf = find_child(tree.root, key);
    return leaf.number != 0 && leaf.bytes <= PAGE_TARGET_SIZE
               ? find_value(get_page(data, leaf.number), key, value)
               : SMALL_TREE_NEEDS_FOREST;
}
