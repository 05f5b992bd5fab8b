/* Implements the page lists of forest.h. Each subtree is stored as u64 page number, u64 element
 * count, u64 byte count, u8 tree and u8 height. */
#include "node/tree/page.h"

void page_list_push(struct buffer *list, const struct page_ref *ref) {
    buffer_put_u64(list, ref->number);
    buffer_put_u64(list, ref->count);
    buffer_put_u64(list, ref->bytes);
    buffer_put_u8(list, ref->tree);
    buffer_put_u8(list, ref->height);
}

bool page_list_pop(struct buffer *list, struct page_ref *ref) {
    if (list->size < PAGE_REF_SIZE) {
        return false;
    }
    list->size -= PAGE_REF_SIZE;
    struct reader reader = reader_make(slice_make(list->data + list->size, PAGE_REF_SIZE));
    ref->number = reader_u64(&reader);
    ref->count = reader_u64(&reader);
    ref->bytes = reader_u64(&reader);
    ref->tree = reader_u8(&reader);
    ref->height = reader_u8(&reader);
    return true;
}

/* Only the empty keys of a list may repeat. */
static bool is_ordered(const struct page *page) {
    struct slice previous = {0};
    for (size_t i = 0; i < page->n; i++) {
        struct slice key = page_entry(page, i).key;
        if (previous.size > 0 && slice_compare(previous, key) >= 0) {
            return false;
        }
        previous = key;
    }
    return true;
}

bool page_list_expand(struct buffer *list, const struct page_ref *ref, struct slice page) {
    struct page decoded = {0};
    bool is_valid =
        page_load(&decoded, page) && page_matches(&decoded, ref) && is_ordered(&decoded);
    for (size_t i = decoded.n; is_valid && decoded.height > 0 && i > 0; i--) {
        const struct page_ref child = page_child(&decoded, i - 1);
        page_list_push(list, &child);
    }
    page_free(&decoded);
    return is_valid;
}

bool page_list_of_head(struct buffer *list, struct slice head) {
    struct head_reader trees = head_read(head);
    for (struct head_tree tree; head_next(&trees, &tree);) {
        if (!page_list_expand(list, &tree.ref, tree.root)) {
            return false;
        }
    }
    return !trees.reader.failed;
}

bool page_describe(struct slice page, struct page_ref *ref) {
    struct page decoded = {0};
    bool is_valid = page_load(&decoded, page);
    ref->count = decoded.count;
    ref->bytes = decoded.bytes;
    ref->tree = decoded.tree;
    ref->height = decoded.height;
    page_free(&decoded);
    return is_valid;
}
