/* Encodes and decodes the data blocks of an SSTable.
 *
 *     | bytes  |                                                                        |
 *     |--------|------------------------------------------------------------------------|
 *     | 4      | CRC-32C of the file's salt, the block's number and all that follows    |
 *     | 2      | number of rows, n                                                      |
 *     | n      | each row's tag: a byte of its key's hash, see block_tag()              |
 *     | 2 n    | each row's offset from the first row                                   |
 *     | v      | length of the keys' common prefix, followed by the prefix              |
 *     | rows   | kind; length v of the key's suffix; the suffix; version v; hash 8;     |
 *     |        | optional expiry 8; then the value, or size v and number v of a value   |
 *     |        | in a blob file                                                         |
 *
 * v is a varint: seven bits per byte, least significant first, with the top bit set in all but the
 * last byte. Keys are encoded with internal_key_encode(). A tombstone has only a key.
 *
 * The low three bits of the kind say whether the row has a value, has it in a blob file, and
 * expires. The high five bits are its type. Releases without types reject a row that has one.
 *
 * A row's hash covers its key, type, value and expiry (digest_row()). It is stored mixed with the
 * project, epoch, version and file salt, so it protects those too. A lookup can thus find a row by
 * its tag and verify it without reading the whole block for the checksum. */
#pragma once

#include "node/lsm/row/row.h"

enum {
    BLOCK_SIZE = 4057, /* fills a page of 4096 bytes in a table with row ids */
    BLOCK_ROWS_MAX = 512,
    INTERNAL_KEY_PREFIX_SIZE = 16
};

/* Encodes the big-endian project and epoch followed by the key, so that the bytes sort like
 * rows. */
void internal_key_encode(struct buffer *bytes, struct internal_key place);
/* The result points into `bytes`, which must be at least INTERNAL_KEY_PREFIX_SIZE long. */
struct internal_key internal_key_decode(struct slice bytes);

/* A row, or a tombstone (row.exists is false). */
struct sstable_row {
    struct slice key; /* encoded place */
    struct row row;
    struct slice value;
};

/* Takes bits of bloom_hash() that the Bloom filter does not use. */
static inline uint8_t block_tag(uint64_t key_hash) {
    return (uint8_t)(key_hash >> 24);
}

/* ---- writing ---- */

/* A zeroed struct is a valid, empty block. */
struct block_writer {
    uint64_t salt;
    uint64_t mixed_epoch;            /* salt, project and epoch of the last row */
    struct buffer rows;              /* with full keys, until the common prefix is known */
    uint32_t ends[BLOCK_ROWS_MAX];   /* end offset of each row in `rows` */
    uint32_t key_at[BLOCK_ROWS_MAX]; /* offset of each key in `rows` */
    uint32_t key_sizes[BLOCK_ROWS_MAX];
    uint8_t tags[BLOCK_ROWS_MAX];
    unsigned n;
    size_t common; /* length of the keys' common prefix */
    size_t extra;  /* bytes that tags, offsets and sizes of keys take */
};

/* Returns false if the row does not fit. Keys must be strictly ascending, so a caller that copies
 * rows without a checksum has to verify their order. */
bool block_add(struct block_writer *block, const struct sstable_row *row, uint8_t tag);
/* The keys of the first and the last row. */
struct slice block_first_key(const struct block_writer *block);
struct slice block_last_key(const struct block_writer *block);
/* Appends the block to `out`, and empties the writer. */
void block_finish(struct block_writer *block, uint64_t number, struct buffer *out);
void block_writer_free(struct block_writer *block);

/* ---- reading ---- */

/* A zeroed struct is a valid, empty block. */
struct block {
    struct buffer bytes; /* storage for the fields below, if the block was copied */
    uint64_t salt;
    uint64_t mixed_epoch; /* salt, project and epoch of all rows; 0: not known */
    unsigned n;
    const uint8_t *tags;
    const uint8_t *offsets;
    struct slice common;
    struct slice rows;
};

/* Copies and verifies the block. Returns false if it is corrupt. */
bool block_read(struct block *block, uint64_t salt, uint64_t number, struct slice bytes);
/* Decodes the row at `at`, and assembles its key in `key`. Returns false if it is corrupt. */
bool block_row(const struct block *block, unsigned at, struct buffer *key, struct sstable_row *row);
/* Like block_row(), but `key` must already hold the key of a row of this block. */
bool block_row_reusing_prefix(const struct block *block, unsigned at, struct buffer *key,
                              struct sstable_row *row);
/* Returns the number of rows before the key. *is_equal says whether the next row has that key. */
unsigned block_find(const struct block *block, struct slice key, bool *is_equal);
/* Returns the first row from `at` on that has this expiry or is corrupt, or else block->n. */
unsigned block_find_expiring(const struct block *block, unsigned at, uint64_t expires_at_ms);

/* ---- one row of a block that is neither copied nor checked ---- */

/* The bytes of the first row with this tag; empty: there is none. */
struct slice block_row_bytes_by_tag(struct slice bytes, uint8_t tag);
/* Finds the key's row if its value is inline. The row points into `bytes`, and must not be trusted
 * until its hash is verified. A false result does not prove that the key is absent. */
bool block_find_unverified(struct slice bytes, uint64_t salt, struct slice key, uint8_t tag,
                           struct sstable_row *row);
