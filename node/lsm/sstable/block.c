#include "node/lsm/sstable/block.h"

#include "base/assert.h"
#include "base/checked.h"
#include "base/crc32c.h"
#include "base/threshold.h"
#include "base/varint.h"
#include "node/lsm/row/digest.h"
#include "node/lsm/row/key_prefix.h"

enum { HAS_VALUE = 1, IS_IN_BLOB = 2, EXPIRES = 4, TYPE_SHIFT = 3 };
_Static_assert(ROW_TYPE_MAX == UINT8_MAX >> TYPE_SHIFT, "the type fills the rest of the kind byte");
enum { BLOCK_HEADER_SIZE = 6, OFFSET_SIZE = 2 };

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

void internal_key_encode(struct buffer *bytes, struct internal_key place) {
    bytes->size = 0;
    buffer_reserve(bytes, INTERNAL_KEY_PREFIX_SIZE);
    put_big_endian(bytes->data, place.project);
    put_big_endian(bytes->data + 8, place.epoch);
    bytes->size = INTERNAL_KEY_PREFIX_SIZE;
    buffer_append_slice(bytes, place.key);
}

struct internal_key internal_key_decode(struct slice bytes) {
    ASSERT(bytes.size >= INTERNAL_KEY_PREFIX_SIZE);
    return (struct internal_key){.project = get_big_endian(bytes.data),
                                 .epoch = get_big_endian(bytes.data + 8),
                                 .key = slice_make(bytes.data + INTERNAL_KEY_PREFIX_SIZE,
                                                   bytes.size - INTERNAL_KEY_PREFIX_SIZE)};
}

/* These functions return the position after the bytes that they wrote. */
static uint8_t *put_u64(uint8_t *at, uint64_t value) {
    bytes_put_u64(at, value);
    return at + sizeof value;
}

static uint8_t *put_slice(uint8_t *at, struct slice bytes) {
    if (bytes.size > 0) {
        memcpy(at, bytes.data, bytes.size);
    }
    return at + bytes.size;
}

static size_t varint_size(uint64_t value) {
    return value == 0 ? 1 : (size_t)(70 - __builtin_clzll(value)) / 7;
}

static uint64_t mix_epoch(uint64_t salt, struct slice key) {
    struct internal_key place = internal_key_decode(key);
    return digest_mix(digest_mix(salt + place.project) + place.epoch);
}

/* This function is its own inverse. */
static uint64_t mix_hash(uint64_t hash, uint64_t mixed_epoch, uint64_t version) {
    return hash ^ digest_mix(mixed_epoch + version);
}

/* ---- writing ---- */

static uint8_t *put_body(uint8_t *at, const struct sstable_row *packed, uint64_t mixed_epoch) {
    const struct row *row = &packed->row;
    at = put_u64(varint_put(at, row->version), mix_hash(row->hash, mixed_epoch, row->version));
    if (row->expires_at_ms != 0) {
        at = put_u64(at, row->expires_at_ms);
    }
    return row->large != 0 ? varint_put(varint_put(at, row->size), row->large)
                           : put_slice(at, packed->value);
}

struct slice block_last_key(const struct block_writer *block) {
    ASSERT(block->n > 0);
    unsigned last = block->n - 1;
    return slice_make(block->rows.data + block->key_at[last], block->key_sizes[last]);
}

struct slice block_first_key(const struct block_writer *block) {
    ASSERT(block->n > 0);
    return slice_make(block->rows.data + block->key_at[0], block->key_sizes[0]);
}

/* Returns the size of the block after prefix compression. */
static size_t packed_size(const struct block_writer *block, size_t common, unsigned n) {
    return BLOCK_HEADER_SIZE + 2 + block->rows.size + block->extra + common - n * common;
}

/* A block may exceed a page if it would otherwise leave much of the page empty. The excess goes to
 * overflow pages, which are filled completely. */
static bool is_full(const struct block_writer *block, size_t size, size_t size_before) {
    return block->n == THRESHOLD(BLOCK_ROWS_MAX) || size > UINT16_MAX ||
           (size > BLOCK_SIZE && size_before > BLOCK_SIZE / 4 * 3);
}

static unsigned kind_of(const struct row *row) {
    ASSERT(row->type <= ROW_TYPE_MAX);
    return HAS_VALUE | (row->large != 0 ? IS_IN_BLOB : 0U) |
           (row->expires_at_ms != 0 ? EXPIRES : 0U) | (unsigned)row->type << TYPE_SHIFT;
}

bool block_add(struct block_writer *block, const struct sstable_row *packed, uint8_t tag) {
    CHECKED_ASSERT(block->n == 0 || slice_compare(block_last_key(block), packed->key) < 0);
    const struct row *row = &packed->row;
    size_t start = block->rows.size;
    size_t size_before = packed_size(block, block->common, block->n);
    size_t common = block->n == 0
                        ? packed->key.size
                        : key_common_prefix_size(
                              slice_make(block_first_key(block).data, block->common), packed->key);
    unsigned kind = row->exists ? kind_of(row) : 0;
    ASSERT(!row->exists || row->large != 0 || row->size == packed->value.size);
    buffer_reserve(&block->rows, packed->key.size + packed->value.size + 64);
    size_t key_at = start + 1;
    block->rows.data[start] = (uint8_t)kind;
    uint8_t *end = put_slice(block->rows.data + key_at, packed->key);
    if (block->n == 0 || common < INTERNAL_KEY_PREFIX_SIZE) {
        block->mixed_epoch = mix_epoch(block->salt, packed->key);
    }
    end = row->exists ? put_body(end, packed, block->mixed_epoch) : end;
    block->rows.size = (size_t)(end - block->rows.data);
    size_t extra = sizeof tag + OFFSET_SIZE + varint_size(packed->key.size);
    size_t size = packed_size(block, common, block->n + 1) + extra;
    if (block->n > 0 && is_full(block, size, size_before)) {
        block->rows.size = start;
        return false;
    }
    block->extra += extra;
    block->tags[block->n] = tag;
    block->key_at[block->n] = (uint32_t)key_at;
    block->key_sizes[block->n] = (uint32_t)packed->key.size;
    block->ends[block->n] = (uint32_t)block->rows.size;
    block->common = common;
    block->n++;
    return true;
}

/* Writes the rows and records their offsets. */
static uint8_t *put_rows(const struct block_writer *block, uint8_t *first, uint8_t *offsets) {
    uint8_t *at = first;
    for (unsigned i = 0; i < block->n; i++) {
        size_t rest_at = block->key_at[i] + block->common;
        bytes_put_u16(offsets + (size_t)i * OFFSET_SIZE, (uint16_t)(at - first));
        *at = block->rows.data[block->key_at[i] - 1];
        at = varint_put(at + 1, block->key_sizes[i] - block->common);
        at = put_slice(at, slice_make(block->rows.data + rest_at, block->ends[i] - rest_at));
    }
    return at;
}

void block_finish(struct block_writer *block, uint64_t number, struct buffer *out) {
    buffer_reserve(out, block->rows.size + block->extra + BLOCK_HEADER_SIZE + VARINT_MAX);
    uint8_t *start = out->data + out->size;
    bytes_put_u16(start + 4, (uint16_t)block->n);
    uint8_t *offsets = put_slice(start + BLOCK_HEADER_SIZE, slice_make(block->tags, block->n));
    uint8_t *at = varint_put(offsets + (size_t)block->n * OFFSET_SIZE, block->common);
    at = put_slice(at, slice_make(block_first_key(block).data, block->common));
    size_t size = (size_t)(put_rows(block, at, offsets) - start);
    bytes_put_u32(start, crc32c_salted(block->salt, number, slice_make(start + 4, size - 4)));
    out->size += size;
    block->rows.size = 0;
    block->n = 0;
    block->common = 0;
    block->extra = 0;
}

void block_writer_free(struct block_writer *block) {
    buffer_free(&block->rows);
    block->n = 0;
}

/* ---- reading ---- */

/* Locates the sections of a block. Returns false if they exceed its size. */
static bool lay_out(struct block *block, uint64_t salt, struct slice bytes) {
    struct reader reader = reader_make(bytes);
    (void)reader_u32(&reader);
    unsigned n = reader_u16(&reader);
    block->salt = salt;
    block->tags = reader_take(&reader, n).data;
    block->offsets = reader_take(&reader, (size_t)n * OFFSET_SIZE).data;
    block->common = reader_take(&reader, reader_varint(&reader));
    block->rows = reader.rest;
    block->n = reader.failed || block->tags == NULL || block->offsets == NULL ? 0 : n;
    return block->n > 0;
}

bool block_read(struct block *block, uint64_t salt, uint64_t number, struct slice bytes) {
    block->n = 0;
    buffer_assign(&block->bytes, bytes);
    struct reader reader = reader_make(buffer_slice(&block->bytes));
    uint32_t sum = reader_u32(&reader);
    if (reader.failed || sum != crc32c_salted(salt, number, reader.rest) ||
        !lay_out(block, salt, buffer_slice(&block->bytes))) {
        return false;
    }
    block->mixed_epoch =
        block->common.size >= INTERNAL_KEY_PREFIX_SIZE ? mix_epoch(salt, block->common) : 0;
    return true;
}

/* Returns an empty slice if the offsets are invalid. */
static inline struct slice bytes_of_row(const struct block *block, unsigned at) {
    ASSERT(at < block->n);
    const uint8_t *offset = block->offsets + (size_t)at * OFFSET_SIZE;
    size_t start = bytes_get_u16(offset);
    size_t end = at + 1 < block->n ? bytes_get_u16(offset + OFFSET_SIZE) : block->rows.size;
    return start < end && end <= block->rows.size
               ? slice_make(block->rows.data + start, end - start)
               : (struct slice){0};
}

/* Reads a row's kind and key suffix, and leaves the reader at its body. */
static inline unsigned read_head(struct reader *reader, struct slice *rest) {
    unsigned kind = reader_u8(reader);
    *rest = reader_take(reader, reader_varint(reader));
    return kind;
}

static inline bool read_body(struct reader *reader, unsigned kind, uint64_t mixed_epoch,
                             struct sstable_row *packed) {
    struct row *row = &packed->row;
    if ((kind & HAS_VALUE) == 0) {
        return kind == 0 && reader_done(reader);
    }
    row->exists = true;
    row->type = (uint8_t)(kind >> TYPE_SHIFT);
    row->version = reader_varint(reader);
    row->hash = mix_hash(reader_u64(reader), mixed_epoch, row->version);
    row->expires_at_ms = (kind & EXPIRES) != 0 ? reader_u64(reader) : 0;
    if ((kind & IS_IN_BLOB) != 0) {
        row->size = reader_varint(reader);
        row->large = reader_varint(reader);
        return reader_done(reader);
    }
    packed->value = reader->rest;
    row->size = packed->value.size;
    return !reader->failed;
}

bool block_row_reusing_prefix(const struct block *block, unsigned at, struct buffer *key,
                              struct sstable_row *packed) {
    struct reader reader = reader_make(bytes_of_row(block, at));
    struct slice rest;
    unsigned kind = read_head(&reader, &rest);
    key->size = block->common.size;
    buffer_append_slice(key, rest);
    *packed = (struct sstable_row){.key = buffer_slice(key)};
    if (key->size < INTERNAL_KEY_PREFIX_SIZE) {
        return false;
    }
    uint64_t mixed =
        block->mixed_epoch != 0 ? block->mixed_epoch : mix_epoch(block->salt, packed->key);
    return read_body(&reader, kind, mixed, packed);
}

unsigned block_find_expiring(const struct block *block, unsigned at, uint64_t expires_at_ms) {
    for (; at < block->n; at++) {
        struct reader reader = reader_make(bytes_of_row(block, at));
        struct slice rest;
        if ((read_head(&reader, &rest) & EXPIRES) == 0) {
            continue;
        }
        (void)reader_varint(&reader); /* the version */
        (void)reader_u64(&reader);    /* the hash */
        if (reader_u64(&reader) == expires_at_ms || reader.failed) {
            break;
        }
    }
    return at;
}

bool block_row(const struct block *block, unsigned at, struct buffer *key,
               struct sstable_row *packed) {
    buffer_assign(key, block->common);
    return block_row_reusing_prefix(block, at, key, packed);
}

unsigned block_find(const struct block *block, struct slice key, bool *is_equal) {
    size_t common = key_common_prefix_size(block->common, key);
    *is_equal = false;
    if (common < block->common.size) {
        return common == key.size || key.data[common] < block->common.data[common] ? 0 : block->n;
    }
    struct slice wanted = slice_make(key.data + common, key.size - common);
    unsigned low = 0;
    unsigned high = block->n;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        struct reader reader = reader_make(bytes_of_row(block, middle));
        struct slice rest;
        (void)read_head(&reader, &rest);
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

/* ---- one row ---- */

/* Returns the first row from `from` on that has the tag, or block->n. */
static unsigned find_tag(const struct block *block, unsigned from, uint8_t tag) {
    const uint8_t *found = memchr(block->tags + from, tag, block->n - from);
    return found != NULL ? (unsigned)(found - block->tags) : block->n;
}

struct slice block_row_bytes_by_tag(struct slice bytes, uint8_t tag) {
    struct block block;
    unsigned at = lay_out(&block, 0, bytes) ? find_tag(&block, 0, tag) : 0;
    return at < block.n ? bytes_of_row(&block, at) : (struct slice){0};
}

bool block_find_unverified(struct slice bytes, uint64_t salt, struct slice key, uint8_t tag,
                           struct sstable_row *packed) {
    struct block block;
    if (!lay_out(&block, salt, bytes) || key.size < block.common.size ||
        !slice_equal(slice_make(key.data, block.common.size), block.common)) {
        return false;
    }
    struct slice wanted = slice_make(key.data + block.common.size, key.size - block.common.size);
    for (unsigned at = find_tag(&block, 0, tag); at < block.n; at = find_tag(&block, at + 1, tag)) {
        struct reader reader = reader_make(bytes_of_row(&block, at));
        struct slice rest;
        unsigned kind = read_head(&reader, &rest);
        if (slice_equal(rest, wanted)) {
            *packed = (struct sstable_row){.key = key};
            return (kind & (HAS_VALUE | IS_IN_BLOB)) == HAS_VALUE &&
                   read_body(&reader, kind, mix_epoch(salt, key), packed);
        }
    }
    return false;
}
