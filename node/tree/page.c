#include "node/tree/page.h"

/* Decoded totals and page numbers stay below this, so that arithmetic on them cannot overflow. */
#define NUMBER_LIMIT (UINT64_C(1) << 56)

enum { INITIAL_SLOTS = 64 };

__attribute__((always_inline)) static inline struct page_entry read_entry(struct reader *reader,
                                                                          uint8_t height) {
    struct page_entry entry = {.count = 1};
    uint64_t key_size = reader_varint(reader);
    if (height == 0) {
        uint64_t value_size = reader_varint(reader);
        entry.key = reader_take(reader, key_size);
        entry.value = reader_take(reader, value_size);
        entry.bytes = key_size + value_size;
    } else {
        entry.child = reader_varint(reader);
        entry.count = reader_varint(reader);
        entry.bytes = reader_varint(reader);
        entry.key = reader_take(reader, key_size);
    }
    return entry;
}

static inline void reserve_slots(struct page *page, size_t n_entries) {
    if (n_entries >= page->capacity) {
        page->capacity = n_entries < INITIAL_SLOTS ? INITIAL_SLOTS : 2 * n_entries;
        page->slots = mem_realloc(page->slots, page->capacity * sizeof *page->slots);
    }
}

void page_init(struct page *page, uint8_t tree, uint8_t height) {
    *page = (struct page){.tree = tree, .height = height};
    buffer_put_u8(&page->encoded, tree);
    buffer_put_u8(&page->encoded, height);
    reserve_slots(page, 0);
    page->slots[0] = (struct page_slot){.offset = PAGE_HEADER_SIZE};
}

/* This is the hottest loop of most commands, so it is compiled once for each kind of page. */
__attribute__((always_inline)) static inline bool
index_entries(struct page *page, struct slice entries, uint8_t height) {
    struct reader reader = reader_make(entries);
    size_t n = 0, size = page->encoded.size;
    uint64_t count = 0, bytes = 0;
    do {
        reserve_slots(page, n + 1);
        page->slots[n++] = (struct page_slot){.offset = size - reader.rest.size, .rank = count};
        struct page_entry entry = read_entry(&reader, height);
        count += entry.count;
        bytes += entry.bytes;
        /* Subtracting 1 also rejects a count or a page number of 0. */
        if (reader.failed || (height > 0 && ((entry.child - 1) | (entry.count - 1) | entry.bytes |
                                             count | bytes) >= NUMBER_LIMIT)) {
            return false;
        }
    } while (reader.rest.size > 0);
    page->slots[n] = (struct page_slot){.offset = size, .rank = count};
    page->n = n;
    page->count = count;
    page->bytes = bytes;
    return true;
}

bool page_decode(struct page *page) {
    struct reader reader = reader_make(buffer_slice(&page->encoded));
    page->tree = reader_u8(&reader);
    page->height = reader_u8(&reader);
    return page->height == 0 ? index_entries(page, reader.rest, 0)
                             : index_entries(page, reader.rest, 1);
}

void page_pack(struct page *page) {
    mem_free(page->slots);
    page->slots = NULL;
    page->capacity = 0;
    page->encoded.data = mem_realloc(page->encoded.data, page->encoded.size);
    page->encoded.capacity = page->encoded.size;
}

void page_free(struct page *page) {
    buffer_free(&page->encoded);
    mem_free(page->slots);
    *page = (struct page){0};
}

bool page_matches(const struct page *page, const struct page_ref *ref) {
    return page->tree == ref->tree && page->height == ref->height && page->count == ref->count &&
           page->bytes == ref->bytes;
}

struct slice page_entries(const struct page *page, size_t first, size_t end) {
    ASSERT(first <= end && end <= page->n);
    size_t offset = page->slots[first].offset;
    return (struct slice){page->encoded.data + offset, page->slots[end].offset - offset};
}

struct page_entry page_entry(const struct page *page, size_t position) {
    struct reader reader = reader_make(page_entries(page, position, position + 1));
    return read_entry(&reader, page->height);
}

struct page_ref page_child(const struct page *page, size_t position) {
    ASSERT(page->height > 0);
    struct page_entry entry = page_entry(page, position);
    return (struct page_ref){.number = entry.child,
                             .count = entry.count,
                             .bytes = entry.bytes,
                             .tree = page->tree,
                             .height = (uint8_t)(page->height - 1)};
}

static inline struct slice key_at(const struct page *page, size_t position) {
    struct reader reader = reader_make(page_entries(page, position, position + 1));
    size_t size = reader_varint(&reader);
    size_t value_size = page->height == 0 ? reader_varint(&reader) : 0;
    return (struct slice){reader.rest.data + reader.rest.size - value_size - size, size};
}

size_t page_search(const struct page *page, struct slice key, bool *is_equal) {
    size_t low = 0, high = page->n;
    *is_equal = false;
    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = slice_compare(key_at(page, middle), key);
        if (order == 0) {
            *is_equal = true;
            return middle;
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    return low;
}

size_t page_locate(const struct page *page, uint64_t rank) {
    size_t low = 0, high = page->n;
    while (high - low > 1) {
        size_t middle = (low + high) / 2;
        bool is_before = page->slots[middle].rank <= rank;
        low = is_before ? middle : low;
        high = is_before ? high : middle;
    }
    return low;
}

struct slice page_encode_entry(struct buffer *out, uint8_t height, const struct page_entry *entry) {
    out->size = 0;
    buffer_reserve(out, (size_t)4 * VARINT_MAX + entry->key.size + entry->value.size);
    uint8_t *at = varint_put(out->data, entry->key.size);
    if (height == 0) {
        at = varint_put(at, entry->value.size);
    } else {
        at = varint_put(varint_put(varint_put(at, entry->child), entry->count), entry->bytes);
    }
    out->size = (size_t)(at - out->data);
    buffer_append_slice(out, entry->key);
    buffer_append_slice(out, entry->value);
    return buffer_slice(out);
}

void page_splice(struct page *page, size_t first, size_t end, struct slice entries, size_t n_new) {
    ASSERT(first <= end && end <= page->n);
    for (size_t i = first; i < end; i++) {
        page->bytes -= page_entry(page, i).bytes;
    }
    struct page_slot next = page->slots[first], old_end = page->slots[end];
    size_t tail_size = page->encoded.size - old_end.offset, n_tail = page->n - end;
    size_t size = next.offset + entries.size + tail_size;
    buffer_reserve(&page->encoded, size > page->encoded.size ? size - page->encoded.size : 0);
    memmove(page->encoded.data + size - tail_size, page->encoded.data + old_end.offset, tail_size);
    page->encoded.size = next.offset;
    buffer_append_slice(&page->encoded, entries);
    page->encoded.size = size;

    page->n = first + n_new + n_tail;
    reserve_slots(page, page->n);
    struct page_slot *tail = page->slots + first + n_new;
    memmove(tail, page->slots + end, (n_tail + 1) * sizeof *tail);
    struct reader reader = reader_make(entries);
    for (size_t i = 0; i < n_new; i++) {
        page->slots[first + i] = next;
        struct page_entry entry = read_entry(&reader, page->height);
        next.offset = size - tail_size - reader.rest.size;
        next.rank += entry.count;
        page->bytes += entry.bytes;
    }
    ASSERT(reader_done(&reader));
    for (size_t i = 0; i <= n_tail; i++) {
        tail[i].offset += next.offset - old_end.offset;
        tail[i].rank += next.rank - old_end.rank;
    }
    page->count = tail[n_tail].rank;
}

/* ---- heads ---- */

struct head_reader head_read(struct slice head) {
    struct head_reader result = {.reader = reader_make(head)};
    uint8_t format = reader_u8(&result.reader);
    result.next_page = reader_varint(&result.reader);
    result.reader.failed |= format != HEAD_FORMAT || result.next_page - 1 >= NUMBER_LIMIT;
    return result;
}

bool head_next(struct head_reader *head, struct head_tree *tree) {
    if (head->reader.failed || head->reader.rest.size == 0) {
        return false;
    }
    /* The compiler can keep a local reader in registers. */
    struct reader local = reader_make(head->reader.rest), *reader = &local;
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
                      ((tree->ref.count - 1) | tree->ref.bytes) >= NUMBER_LIMIT;
    head->next_tree = tree->ref.tree + 1U;
    head->reader = local;
    return !local.failed;
}

void head_begin(struct buffer *head, uint64_t next_page) {
    buffer_put_u8(head, HEAD_FORMAT);
    buffer_put_varint(head, next_page);
}

void head_add(struct buffer *head, const struct head_tree *tree) {
    buffer_put_varint(head, tree->ref.count);
    buffer_put_varint(head, tree->ref.bytes);
    buffer_put_varint(head, tree->removed);
    buffer_put_varint(head, tree->root.size);
    buffer_append_slice(head, tree->root);
}
