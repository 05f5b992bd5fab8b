#include "node/tree/page.h"

enum { INITIAL_SLOTS = 64 };
/* The four varints of a truncated entry end in these zeros, so reading them needs no bounds check.
 */
enum { PADDING_SIZE = 4 };

static inline void reserve_slots(struct page *page, size_t n_entries) {
    if (n_entries >= page->capacity) {
        page->capacity = n_entries < INITIAL_SLOTS ? INITIAL_SLOTS : 2 * n_entries;
        page->slots = mem_realloc(page->slots, page->capacity * sizeof *page->slots);
    }
}

/* Unlike buffer_reserve(), this does not double the memory of a page that is only read. */
static inline void reserve_bytes(struct page *page, size_t size) {
    enum { TYPICAL_ELEMENT_SIZE = 64 };
    if (size > page->encoded.capacity) {
        page->encoded.capacity = size + TYPICAL_ELEMENT_SIZE;
        page->encoded.data = mem_realloc(page->encoded.data, page->encoded.capacity);
    }
}

void page_init(struct page *page, uint8_t tree, uint8_t height) {
    *page = (struct page){.tree = tree, .height = height};
    buffer_put_u8(&page->encoded, tree);
    buffer_put_u8(&page->encoded, height);
    reserve_slots(page, 0);
    page->slots[0] = (struct page_slot){.offset = PAGE_HEADER_SIZE};
}

/* This is a hot loop of most commands, so it is compiled once for each kind of page. */
__attribute__((always_inline)) static inline bool index_entries(struct page *page, bool is_leaf) {
    const uint8_t *data = page->encoded.data;
    uint64_t offset = PAGE_HEADER_SIZE, size = page->encoded.size, count = 0, bytes = 0;
    size_t n = 0;
    while (offset < size) {
        reserve_slots(page, n + 1);
        struct page_slot *slots = page->slots;
        for (size_t last = page->capacity - 1; n < last && offset < size; n++) {
            const uint8_t *at = data + offset;
            slots[n] = (struct page_slot){.offset = offset, .rank = is_leaf ? n : count};
            if (is_leaf && __builtin_expect((at[0] | at[1]) < 128, 1)) {
                bytes += (uint64_t)at[0] + at[1];
                offset += (uint64_t)at[0] + at[1] + 2;
                continue;
            }
            uint64_t length = page_take_varint(&at), all_bits = length;
            if (is_leaf) {
                uint64_t value_size = page_take_varint(&at);
                all_bits |= value_size;
                length += value_size;
                bytes += length;
            } else {
                uint64_t child = page_take_varint(&at);
                uint64_t child_count = page_take_varint(&at);
                uint64_t child_bytes = page_take_varint(&at);
                count += child_count;
                bytes += child_bytes;
                /* Subtracting 1 also rejects a count or a page number of 0. */
                all_bits |= (child - 1) | (child_count - 1) | child_bytes | count | bytes;
            }
            if (all_bits >= PAGE_NUMBER_LIMIT) {
                return false;
            }
            offset = (uint64_t)(at - data) + length;
        }
    }
    if (n == 0 || offset != size) {
        return false;
    }
    page->n = n;
    page->count = is_leaf ? n : count;
    page->bytes = bytes;
    page->slots[n] = (struct page_slot){.offset = size, .rank = page->count};
    return true;
}

bool page_decode(struct page *page) {
    reserve_bytes(page, page->encoded.size + PADDING_SIZE);
    memset(page->encoded.data + page->encoded.size, 0, PADDING_SIZE);
    page->tree = page->encoded.data[0];
    page->height = page->encoded.data[1];
    return page->height == 0 ? index_entries(page, true) : index_entries(page, false);
}

bool page_load(struct page *page, struct slice encoded) {
    page->encoded.size = 0;
    reserve_bytes(page, encoded.size + PADDING_SIZE);
    buffer_append_slice(&page->encoded, encoded);
    return page_decode(page);
}

void page_pack(struct page *page) {
    mem_free(page->slots);
    page->slots = NULL;
    page->capacity = 0;
    page->encoded.capacity = page->encoded.size + PADDING_SIZE;
    page->encoded.data = mem_realloc(page->encoded.data, page->encoded.capacity);
}

void page_free(struct page *page) {
    buffer_free(&page->encoded);
    mem_free(page->slots);
    *page = (struct page){0};
}

static inline struct slice key_at(const struct page *page, size_t position) {
    const uint8_t *at = page->encoded.data + page->slots[position].offset;
    size_t size = page_take_varint(&at);
    size_t value_size = page->height == 0 ? page_take_varint(&at) : 0;
    return (struct slice){page->encoded.data + page->slots[position + 1].offset - value_size - size,
                          size};
}

size_t page_search(const struct page *page, struct slice key, bool *is_equal) {
    size_t low = 0, high = page->n;
    *is_equal = false;
    while (low < high) {
        size_t middle = (low + high) / 2;
        struct slice other = key_at(page, middle);
        /* This is slice_compare(), whose call would add a quarter to the cost of a search. */
        size_t common = other.size < key.size ? other.size : key.size;
        int order = common > 0 ? memcmp(other.data, key.data, common) : 0;
        if (order == 0 && other.size == key.size) {
            *is_equal = true;
            return middle;
        }
        if (order < 0 || (order == 0 && other.size < key.size)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

size_t page_locate(const struct page *page, uint64_t rank) {
    /* Queues use only the two ends. */
    if (page->n <= 1 || rank < page->slots[1].rank) {
        return 0;
    }
    size_t high = page->n, low = rank >= page->slots[high - 1].rank ? high - 1 : 1;
    while (high - low > 1) {
        size_t middle = (low + high) / 2;
        bool is_before = page->slots[middle].rank <= rank;
        low = is_before ? middle : low;
        high = is_before ? high : middle;
    }
    return low;
}

struct slice page_encode_entry(struct buffer *out, uint8_t height, const struct page_entry *entry) {
    /* The buffer is reused for other entries, which should rarely have to enlarge it. */
    enum { CAPACITY_MIN = 256 };
    size_t most = (size_t)4 * VARINT_MAX + entry->key.size + entry->value.size;
    out->size = 0;
    buffer_reserve(out, most > CAPACITY_MIN ? most : CAPACITY_MIN);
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

/* Adds to both fields of each slot with one vector instruction. */
static void shift_slots(struct page_slot *slots, size_t n, uint64_t offset, uint64_t rank) {
    typedef uint64_t slot_vector __attribute__((vector_size(sizeof(struct page_slot))));
    const slot_vector shift = {offset, rank};
#pragma GCC unroll 4
    for (size_t i = 0; i < n; i++) {
        slot_vector slot;
        memcpy(&slot, &slots[i], sizeof slot);
        slot += shift;
        memcpy(&slots[i], &slot, sizeof slot);
    }
}

void page_splice(struct page *page, size_t first, size_t end, struct slice entries, size_t n_new) {
    ASSERT(first <= end && end <= page->n);
    for (size_t i = first; i < end; i++) {
        page->bytes -= page_entry(page, i).bytes;
    }
    struct page_slot next = page->slots[first], old_end = page->slots[end];
    size_t tail_offset = next.offset + entries.size, n_tail = page->n - end;
    if (tail_offset != old_end.offset) {
        size_t tail_size = page->encoded.size - old_end.offset;
        buffer_reserve(&page->encoded,
                       tail_offset > old_end.offset ? tail_offset - old_end.offset : 0);
        memmove(page->encoded.data + tail_offset, page->encoded.data + old_end.offset, tail_size);
        page->encoded.size = tail_offset + tail_size;
    }
    if (entries.size > 0) {
        memcpy(page->encoded.data + next.offset, entries.data, entries.size);
    }

    if (first + n_new != end) {
        page->n = first + n_new + n_tail;
        reserve_slots(page, page->n);
        memmove(page->slots + first + n_new, page->slots + end, (n_tail + 1) * sizeof *page->slots);
    }
    for (size_t i = first; i < first + n_new; i++) {
        page->slots[i] = next;
        struct page_entry entry = page_entry(page, i);
        next.offset = (size_t)(entry.value.data - page->encoded.data) + entry.value.size;
        next.rank += entry.count;
        page->bytes += entry.bytes;
    }
    ASSERT(next.offset == tail_offset);
    if (next.offset != old_end.offset || next.rank != old_end.rank) {
        shift_slots(page->slots + first + n_new, n_tail + 1, next.offset - old_end.offset,
                    next.rank - old_end.rank);
    }
    page->count = page->slots[page->n].rank;
}

enum page_update page_update_child(struct page *page, size_t position, uint64_t number,
                                   const struct page *child) {
    const struct page_entry old = page_entry(page, position);
    uint8_t header[4 * VARINT_MAX], *stored = page->encoded.data + page->slots[position].offset;
    uint8_t *at = varint_put(varint_put(header, old.key.size), number);
    size_t size = (size_t)(varint_put(varint_put(at, child->count), child->bytes) - header);
    if (size != (size_t)(old.key.data - stored)) {
        return PAGE_NEEDS_SPLICE;
    }
    if (old.child == number && old.count == child->count && old.bytes == child->bytes) {
        return PAGE_UNCHANGED;
    }
    memcpy(stored, header, size);
    page->bytes += child->bytes - old.bytes;
    page->count += child->count - old.count;
    if (child->count != old.count) {
        shift_slots(page->slots + position + 1, page->n - position, 0, child->count - old.count);
    }
    return PAGE_UPDATED;
}

/* ---- heads ---- */

void head_begin(struct buffer *head, uint64_t next_page) {
    buffer_put_u8(head, HEAD_FORMAT);
    buffer_put_varint(head, next_page);
}

void head_add(struct buffer *head, const struct head_tree *tree) {
    buffer_reserve(head, (size_t)4 * VARINT_MAX);
    uint8_t *at = varint_put(varint_put(head->data + head->size, tree->ref.count), tree->ref.bytes);
    head->size = (size_t)(varint_put(varint_put(at, tree->removed), tree->root.size) - head->data);
    buffer_append_slice(head, tree->root);
}
