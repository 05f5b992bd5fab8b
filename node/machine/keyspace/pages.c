#include "node/machine/keyspace/pages.h"

#include <endian.h>

#include "protocol/commands/operation.h"

bool head_decode_prefix(struct slice value, struct head *head) {
    struct reader reader = reader_make(value);
    uint8_t has_id = reader_u8(&reader);
    *head = (struct head){.id = has_id != 0 ? reader_u64(&reader) : 0};
    head->forest = reader.rest;
    return !reader.failed && has_id == (head->id != 0) && head->forest.size > 0;
}

bool head_decode(uint8_t type, struct slice value, struct head *head) {
    struct forest_totals totals;
    if (!head_decode_prefix(value, head) || !forest_head_totals(head->forest, &totals)) {
        return false;
    }
    head->size = head_quota_size(type, &totals);
    head->length = totals.count[0];
    head->has_pages = totals.has_pages;
    return head->id != 0 || !head->has_pages;
}

void head_put_id(struct buffer *value, uint64_t id) {
    buffer_put_u8(value, id != 0);
    if (id != 0) {
        buffer_put_u64(value, id);
    }
}

uint64_t head_quota_size(uint8_t type, const struct forest_totals *totals) {
    if (type == KEY_ZSET) {
        return totals->bytes[0] + ELEMENT_OVERHEAD_BYTES * totals->count[0];
    }
    uint64_t size = 0;
    for (unsigned i = 0; i < FOREST_TREES; i++) {
        size += totals->bytes[i] + ELEMENT_OVERHEAD_BYTES * totals->count[i];
    }
    return size;
}

struct slice page_key(uint64_t id, uint64_t number, uint8_t bytes[PAGE_KEY_SIZE]) {
    const uint64_t words[] = {htobe64(id), htobe64(number)};
    memcpy(bytes, words, PAGE_KEY_SIZE);
    return slice_make(bytes, PAGE_KEY_SIZE);
}

bool page_key_decode(struct slice key, uint64_t *id, uint64_t *number) {
    struct reader reader = reader_make(key);
    *id = __builtin_bswap64(reader_u64(&reader));
    *number = __builtin_bswap64(reader_u64(&reader));
    return reader_done(&reader);
}

bool garbage_decode(struct slice value, uint64_t *id, struct slice *list) {
    struct reader reader = reader_make(value);
    *id = reader_u64(&reader);
    *list = reader.rest;
    return !reader.failed && *id != GARBAGE_ID && list->size % PAGE_REF_SIZE == 0;
}
