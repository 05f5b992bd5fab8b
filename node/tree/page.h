/* The encoding of pages and heads. v is a varint.
 *
 *     page            u8 tree, u8 height, then at least one entry
 *     leaf entry      v key size, v value size, key, value
 *     interior entry  v key size, v page number, v element count, v byte count, key
 *     head            u8 format (1), v next page number, then each tree that is not empty
 *     tree            v element count, v byte count, v elements removed so far, v size, root page
 *
 * The key of an interior entry is a lower bound for its subtree, and is empty in the first entry.
 * Pages are edited in their encoded form, because most commands change one entry per page. */
#pragma once

#include "base/varint.h"
#include "node/tree/forest.h"

/* Larger pages multiply the bytes written by random updates, and smaller ones slow down scans. */
enum { PAGE_TARGET_SIZE = 1024, PAGE_HEADER_SIZE = 2, HEAD_FORMAT = 1 };

/* Decoded totals and page numbers stay below this, so that arithmetic on them cannot overflow. */
#define PAGE_NUMBER_LIMIT (UINT64_C(1) << 56)

struct page_entry {
    struct slice key;
    struct slice value; /* only in a leaf */
    uint64_t child;     /* only in an interior page */
    uint64_t count;
    uint64_t bytes;
};

struct page_slot {
    uint64_t offset;
    uint64_t rank; /* of the entry's first element within the page's subtree */
};

struct page {
    struct buffer encoded;
    struct page_slot *slots; /* one per entry, and one for the end */
    size_t n;
    size_t capacity;
    uint64_t count;
    uint64_t bytes;
    uint8_t tree;
    uint8_t height;
};

void page_init(struct page *page, uint8_t tree, uint8_t height);
/* Checks and indexes a page that has only `encoded` set. The caller frees it in either case. */
bool page_decode(struct page *page);
/* Replaces the page with a copy of `encoded`, and decodes it. */
bool page_load(struct page *page, struct slice encoded);
/* Frees the index and any spare memory. page_decode() makes the page usable again. */
void page_pack(struct page *page);
void page_free(struct page *page);

static inline bool page_matches(const struct page *page, const struct page_ref *ref) {
    return page->tree == ref->tree && page->height == ref->height && page->count == ref->count &&
           page->bytes == ref->bytes;
}

/* Reads a varint that is known to end within the buffer. Returns UINT64_MAX if it is too long. */
__attribute__((always_inline)) static inline uint64_t page_take_varint(const uint8_t **at) {
    uint64_t value = *(*at)++;
    if (__builtin_expect(value < 128, 1)) {
        return value;
    }
    uint64_t byte = *(*at)++;
    value += (byte - 1) << 7; /* Subtracting 1 clears the top bit of the previous byte. */
    for (unsigned shift = 14; byte >= 128; shift += 7) {
        if (shift == 7 * VARINT_MAX) {
            return UINT64_MAX;
        }
        byte = *(*at)++;
        value += (byte - 1) << shift;
    }
    return value;
}

/* page_decode() has checked the sizes in each entry. */
__attribute__((always_inline)) static inline struct page_entry page_entry(const struct page *page,
                                                                          size_t position) {
    ASSERT(position < page->n);
    const uint8_t *at = page->encoded.data + page->slots[position].offset;
    struct page_entry entry = {.count = 1};
    entry.key.size = page_take_varint(&at);
    if (page->height == 0) {
        entry.value.size = page_take_varint(&at);
        entry.bytes = entry.key.size + entry.value.size;
    } else {
        entry.child = page_take_varint(&at);
        entry.count = page_take_varint(&at);
        entry.bytes = page_take_varint(&at);
    }
    entry.key.data = at;
    entry.value.data = at + entry.key.size;
    return entry;
}

/* Returns the encoded entries from `first` up to, but not including, `end`. */
static inline struct slice page_entries(const struct page *page, size_t first, size_t end) {
    ASSERT(first <= end && end <= page->n);
    size_t offset = page->slots[first].offset;
    return (struct slice){page->encoded.data + offset, page->slots[end].offset - offset};
}

static inline struct page_ref page_child(const struct page *page, size_t position) {
    ASSERT(page->height > 0);
    struct page_entry entry = page_entry(page, position);
    return (struct page_ref){.number = entry.child,
                             .count = entry.count,
                             .bytes = entry.bytes,
                             .tree = page->tree,
                             .height = (uint8_t)(page->height - 1)};
}

/* Returns the position of the first key that is not smaller than `key`. */
size_t page_search(const struct page *page, struct slice key, bool *is_equal);
/* Returns the position of the entry that contains a rank, or else that of the last entry. */
size_t page_locate(const struct page *page, uint64_t rank);

/* Replaces the contents of `out` with the encoded entry, and returns them. */
struct slice page_encode_entry(struct buffer *out, uint8_t height, const struct page_entry *entry);
/* Replaces a range of entries with `n_new` encoded ones, which must not lie in this page. */
void page_splice(struct page *page, size_t first, size_t end, struct slice entries, size_t n_new);

enum page_update { PAGE_UNCHANGED, PAGE_UPDATED, PAGE_NEEDS_SPLICE };
/* Sets an interior entry's page number and totals, unless that would change the entry's size. */
enum page_update page_update_child(struct page *page, size_t position, uint64_t number,
                                   const struct page *child);

/* One tree of a head. */
struct head_tree {
    struct page_ref ref;
    uint64_t removed;
    struct slice root;
};

struct head_reader {
    struct reader reader; /* `failed` means that the head is malformed */
    uint64_t next_page;
    unsigned next_tree;
};

__attribute__((always_inline)) static inline struct head_reader head_read(struct slice head) {
    struct reader reader = reader_make(head);
    uint8_t format = reader_u8(&reader);
    uint64_t next_page = reader_varint(&reader);
    bool failed = reader.failed || format != HEAD_FORMAT || next_page - 1 >= PAGE_NUMBER_LIMIT;
    return (struct head_reader){.reader = {reader.rest, failed}, .next_page = next_page};
}

/* Returns false at the end or at an error. It does not decode the root's entries. */
__attribute__((always_inline)) static inline bool head_next(struct head_reader *head,
                                                            struct head_tree *tree) {
    if (head->reader.failed || head->reader.rest.size == 0) {
        return false;
    }
    struct reader *reader = &head->reader;
    tree->ref.number = 0;
    tree->ref.count = reader_varint(reader);
    tree->ref.bytes = reader_varint(reader);
    tree->removed = reader_varint(reader);
    tree->root = reader_take(reader, reader_varint(reader));
    struct reader root = reader_make(tree->root);
    tree->ref.tree = reader_u8(&root);
    tree->ref.height = reader_u8(&root);
    reader->failed |= root.failed || tree->ref.tree < head->next_tree ||
                      tree->ref.tree >= FOREST_TREES ||
                      ((tree->ref.count - 1) | tree->ref.bytes) >= PAGE_NUMBER_LIMIT;
    head->next_tree = tree->ref.tree + 1U;
    return !reader->failed;
}

void head_begin(struct buffer *head, uint64_t next_page);
void head_add(struct buffer *head, const struct head_tree *tree);

void page_list_push(struct buffer *list, const struct page_ref *ref);
