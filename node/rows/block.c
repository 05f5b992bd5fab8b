#include "node/rows/block.h"

#include "base/assert.h"
#include "base/crc32c.h"

enum { HAS_VALUE = 1, IS_APART = 2, EXPIRES = 4, KINDS = 8 };
enum { HEADER = 6, VARINT_MAX = 10 };

/* ---- places and numbers ---- */

static void put_big_endian(uint8_t *at, uint64_t value) {
    value = __builtin_bswap64(value);
    memcpy(at, &value, sizeof value);
}

static uint64_t get_big_endian(const uint8_t *at) {
    uint64_t value;
    memcpy(&value, at, sizeof value);
    return __builtin_bswap64(value);
}

void place_encode(struct buffer *bytes, struct row_place place) {
    uint8_t prefix[PLACE_PREFIX];
    put_big_endian(prefix, place.project);
    put_big_endian(prefix + 8, place.epoch);
    bytes->size = 0;
    buffer_append(bytes, prefix, sizeof prefix);
    buffer_append_slice(bytes, place.key);
}

struct row_place place_decode(struct slice bytes) {
    ASSERT(bytes.size >= PLACE_PREFIX);
    return (struct row_place){.project = get_big_endian(bytes.data),
                              .epoch = get_big_endian(bytes.data + 8),
                              .key =
                                  slice_make(bytes.data + PLACE_PREFIX, bytes.size - PLACE_PREFIX)};
}

static void put_varint(struct buffer *bytes, uint64_t value) {
    while (value >= 128) {
        buffer_put_u8(bytes, (uint8_t)(value | 128));
        value >>= 7;
    }
    buffer_put_u8(bytes, (uint8_t)value);
}

static size_t varint_size(uint64_t value) {
    return value == 0 ? 1 : (size_t)(70 - __builtin_clzll(value)) / 7;
}

static uint64_t get_varint(struct reader *reader) {
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 64; shift += 7) {
        uint8_t byte = reader_u8(reader);
        value |= (uint64_t)(byte & 127) << shift;
        if (byte < 128) {
            return value;
        }
    }
    reader->failed = true;
    return 0;
}

static size_t common_of(struct slice a, struct slice b, size_t most) {
    size_t common = 0;
    while (common < most && common < b.size && a.data[common] == b.data[common]) {
        common++;
    }
    return common;
}

/* ---- writing ---- */

static void put_body(struct buffer *bytes, const struct packed_row *packed) {
    const struct row *row = &packed->row;
    put_varint(bytes, row->version);
    buffer_put_u64(bytes, row->hash);
    if (row->expires_at_ms != 0) {
        buffer_put_u64(bytes, row->expires_at_ms);
    }
    if (row->large != 0) {
        put_varint(bytes, row->size);
        put_varint(bytes, row->large);
    } else {
        buffer_append_slice(bytes, packed->value);
    }
}

struct slice block_first(const struct block_writer *block) {
    ASSERT(block->n > 0);
    return slice_make(block->rows.data + block->key_at[0], block->key_sizes[0]);
}

/* What the rows take once what their keys have in common stands there once. */
static size_t packed_size(const struct block_writer *block, size_t common, unsigned n) {
    return HEADER + 2 + block->rows.size + block->sizes + common - n * common;
}

/* A block may be longer than a page where it would leave much of that empty: what is beyond goes to
 * pages of its own, which are full. */
static bool is_full(const struct block_writer *block, size_t size, size_t size_before) {
    return block->n == BLOCK_ROWS_MAX || (size > BLOCK_SIZE && size_before > BLOCK_SIZE / 4 * 3);
}

bool block_add(struct block_writer *block, const struct packed_row *packed) {
    const struct row *row = &packed->row;
    size_t start = block->rows.size;
    size_t size_before = packed_size(block, block->common, block->n);
    size_t common = block->n == 0 ? packed->key.size
                                  : common_of(block_first(block), packed->key, block->common);
    unsigned kind = !row->exists ? 0
                                 : HAS_VALUE | (row->large != 0 ? IS_APART : 0) |
                                       (row->expires_at_ms != 0 ? EXPIRES : 0);
    ASSERT(!row->exists || row->large != 0 || row->size == packed->value.size);
    buffer_reserve(&block->rows, packed->key.size + packed->value.size + 64);
    buffer_put_u8(&block->rows, (uint8_t)kind);
    size_t key_at = block->rows.size;
    buffer_append_slice(&block->rows, packed->key);
    if (row->exists) {
        put_body(&block->rows, packed);
    }
    size_t body_size = block->rows.size - key_at - packed->key.size;
    size_t sizes = varint_size(packed->key.size) + varint_size(body_size);
    size_t size = packed_size(block, common, block->n + 1) + sizes;
    if (block->n > 0 && is_full(block, size, size_before)) {
        block->rows.size = start;
        return false;
    }
    block->sizes += sizes;
    block->key_at[block->n] = (uint32_t)key_at;
    block->key_sizes[block->n] = (uint32_t)packed->key.size;
    block->ends[block->n] = (uint32_t)block->rows.size;
    block->common = common;
    block->n++;
    return true;
}

static uint32_t checksum(uint64_t salt, uint64_t number, struct slice bytes) {
    uint8_t place[16];
    bytes_put_u64(place, salt);
    bytes_put_u64(place + 8, number);
    return crc32c(crc32c(0, place, sizeof place), bytes.data, bytes.size);
}

void block_finish(struct block_writer *block, uint64_t salt, uint64_t number, struct buffer *out) {
    size_t start = out->size;
    size_t row_at = 0;
    buffer_reserve(out, block->rows.size + HEADER + VARINT_MAX);
    buffer_put_u32(out, 0);
    buffer_put_u16(out, (uint16_t)block->n);
    put_varint(out, block->common);
    buffer_append_slice(out, slice_make(block_first(block).data, block->common));
    for (unsigned i = 0; i < block->n; i++) {
        const uint8_t *rows = block->rows.data;
        size_t key_end = block->key_at[i] + block->key_sizes[i];
        size_t rest = block->key_sizes[i] - block->common;
        buffer_put_u8(out, rows[row_at]);
        put_varint(out, rest);
        put_varint(out, block->ends[i] - key_end);
        buffer_append(out, rows + key_end - rest, rest);
        buffer_append(out, rows + key_end, block->ends[i] - key_end);
        row_at = block->ends[i];
    }
    struct slice checked = slice_make(out->data + start + 4, out->size - start - 4);
    bytes_put_u32(out->data + start, checksum(salt, number, checked));
    block->rows.size = 0;
    block->n = 0;
    block->common = 0;
    block->sizes = 0;
}

void block_writer_free(struct block_writer *block) {
    buffer_free(&block->rows);
    block->n = 0;
}

/* ---- reading ---- */

/* What a row begins with: its kind, the rest of its key, and its body behind it. */
static unsigned read_head(struct reader *reader, struct slice *rest, struct slice *body) {
    unsigned kind = reader_u8(reader);
    uint64_t rest_size = get_varint(reader);
    uint64_t body_size = get_varint(reader);
    *rest = reader_take(reader, rest_size);
    *body = reader_take(reader, body_size);
    return kind;
}

bool block_read(struct block *block, uint64_t salt, uint64_t number, struct slice bytes) {
    block->n = 0;
    block->bytes.size = 0;
    buffer_append_slice(&block->bytes, bytes);
    struct reader reader = reader_make(buffer_slice(&block->bytes));
    uint32_t sum = reader_u32(&reader);
    if (reader.failed || sum != checksum(salt, number, reader.rest)) {
        return false;
    }
    unsigned n = reader_u16(&reader);
    block->common = reader_take(&reader, get_varint(&reader));
    if (n == 0 || n > BLOCK_ROWS_MAX) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        struct slice rest;
        struct slice body;
        block->offsets[i] = (uint32_t)(block->bytes.size - reader.rest.size);
        unsigned kind = read_head(&reader, &rest, &body);
        if (reader.failed || kind >= KINDS || block->common.size + rest.size < PLACE_PREFIX) {
            return false;
        }
    }
    block->n = n;
    return reader_done(&reader);
}

static struct reader reader_at(const struct block *block, unsigned at) {
    ASSERT(at < block->n);
    uint32_t offset = block->offsets[at];
    return reader_make(slice_make(block->bytes.data + offset, block->bytes.size - offset));
}

bool block_row(const struct block *block, unsigned at, struct buffer *key,
               struct packed_row *packed) {
    struct reader head = reader_at(block, at);
    struct slice rest;
    struct slice body;
    unsigned kind = read_head(&head, &rest, &body);
    key->size = 0;
    buffer_append_slice(key, block->common);
    buffer_append_slice(key, rest);
    *packed = (struct packed_row){.key = buffer_slice(key)};
    if ((kind & HAS_VALUE) == 0) {
        return body.size == 0;
    }
    struct reader reader = reader_make(body);
    packed->row.exists = true;
    packed->row.version = get_varint(&reader);
    packed->row.hash = reader_u64(&reader);
    packed->row.expires_at_ms = (kind & EXPIRES) != 0 ? reader_u64(&reader) : 0;
    if ((kind & IS_APART) != 0) {
        packed->row.size = get_varint(&reader);
        packed->row.large = get_varint(&reader);
        return reader_done(&reader);
    }
    packed->value = reader.rest;
    packed->row.size = packed->value.size;
    return !reader.failed;
}

unsigned block_find(const struct block *block, struct slice key, bool *is_equal) {
    size_t common = common_of(block->common, key, block->common.size);
    *is_equal = false;
    if (common < block->common.size) {
        return common == key.size || key.data[common] < block->common.data[common] ? 0 : block->n;
    }
    struct slice wanted = slice_make(key.data + common, key.size - common);
    unsigned low = 0;
    unsigned high = block->n;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        struct reader reader = reader_at(block, middle);
        struct slice rest;
        struct slice body;
        (void)read_head(&reader, &rest, &body);
        int order = slice_compare(rest, wanted);
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
            *is_equal = order == 0;
            if (order == 0) {
                return middle;
            }
        }
    }
    return low;
}
