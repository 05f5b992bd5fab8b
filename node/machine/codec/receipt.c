#include "node/machine/codec/receipt.h"

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"

struct slice receipt_row_key(enum receipt_row row, struct slice id, uint32_t part,
                             uint8_t bytes[RECEIPT_ROW_PART]) {
    ASSERT(id.size == RECEIPT_ID_SIZE);
    bytes[0] = RECEIPT_PREFIX;
    memcpy(bytes + 1, id.data, RECEIPT_ID_SIZE);
    bytes_put_u32(bytes + RECEIPT_ROW_HEAD, part);
    return slice_make(bytes, row);
}

void receipt_encode(struct buffer *out, const struct receipt *receipt) {
    buffer_reserve(out, sizeof *receipt + receipt->key.size + receipt->elements.size);
    buffer_put_u64(out, receipt->attempt);
    buffer_put_u64(out, receipt->key_expires_at_ms);
    buffer_put_u32(out, receipt->charge);
    buffer_put_u32(out, receipt->n_parts);
    buffer_put_u8(out, receipt->flags);
    buffer_put_bytes(out, receipt->key);
    buffer_append_slice(out, receipt->elements);
}

bool receipt_decode(struct slice value, struct receipt *receipt) {
    struct reader reader = reader_make(value);
    receipt->attempt = reader_u64(&reader);
    receipt->key_expires_at_ms = reader_u64(&reader);
    receipt->charge = reader_u32(&reader);
    receipt->n_parts = reader_u32(&reader);
    receipt->flags = reader_u8(&reader);
    receipt->key = reader_bytes(&reader);
    receipt->elements = reader.rest;
    return !reader.failed && receipt->n_parts <= 2 * LIMIT_REPLY_SIZE / RECEIPT_PART_BYTES;
}

/* Returns the next string or score of a result, regardless of how it is nested. */
static struct slice next_scalar(struct reader *reader) {
    uint8_t tag = reader_u8(reader);
    for (; tag == RESULT_TAG_ARRAY && !reader->failed; tag = reader_u8(reader)) {
        (void)reader_u32(reader);
    }
    return tag == RESULT_TAG_DOUBLE ? reader_take(reader, sizeof(uint64_t)) : reader_bytes(reader);
}

struct slice popped_key(const struct result *result, struct slice *elements) {
    struct reader reader = reader_make(buffer_slice(&result->data));
    (void)reader_u32(&reader);
    struct slice key = next_scalar(&reader);
    *elements = reader.rest;
    return key;
}

bool popped_next(struct reader *elements, bool is_zset, struct popped_element *element) {
    element->member = next_scalar(elements);
    element->score = is_zset ? next_scalar(elements) : (struct slice){0};
    return !elements->failed && (!is_zset || element->score.size == sizeof(uint64_t));
}

struct popped_element *popped_decode(struct slice elements, bool is_zset, size_t *count) {
    struct reader reader = reader_make(elements);
    struct popped_element *all = NULL;
    size_t capacity = 0, n = 0;
    for (struct popped_element next; popped_next(&reader, is_zset, &next);) {
        ARRAY_GROW(all, n, capacity, 4);
        all[n++] = next;
    }
    *count = n;
    return all;
}
