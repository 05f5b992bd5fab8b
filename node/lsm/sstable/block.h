/* Encodes and decodes the data blocks of an SSTable.
 *
 *     | bytes  |                                                                        |
 *     |--------|------------------------------------------------------------------------|
 *     | 4      | CRC-32C of the file's salt, the block's number and all that follows    |
 *     | 2      | number of rows, n                                                      |
 *     | n      | the tag of each: a byte of its key's hash, see block_tag()             |
 *     | 2 n    | where each begins, counted from the first                              |
 *     | v      | size of what all keys begin with, and that                             |
 *     | rows   | kind; v: size of the rest of the key, and that; version v, hash 8,     |
 *     |        | expiry 8 if it has one, size v and number v of a value in a blob       |
 *     |        | file, else the value                                                   |
 *
 * v: seven bits a byte, the lowest first; all but the last have the highest bit set. A key is that
 * of place_encode(). A tombstone has only a key.
 *
 * A row's hash covers key, value and expiry (digest_row()). It is stored mixed with project, epoch,
 * version and the file's salt, and so vouches for these too: a row can be found by its tag and
 * trusted, without a look at the rest of the page, which its checksum would need.
 *
 * Pure. */
#pragma once

#include "node/lsm/row/row.h"

enum {
    BLOCK_SIZE = 4057, /* fills a page of 4096 bytes in a table with row ids */
    BLOCK_ROWS_MAX = 512,
    PLACE_PREFIX = 16
};

/* Project and epoch in big-endian order, then the key: bytes in the order of places. */
void place_encode(struct buffer *bytes, struct row_place place);
/* Points into the bytes, which have at least PLACE_PREFIX. */
struct row_place place_decode(struct slice bytes);

/* A row, or a tombstone (row.exists is false). */
struct packed_row {
    struct slice key; /* encoded place */
    struct row row;   /* row.large: number of the value where that is in a blob file, else 0 */
    struct slice value;
};

/* From bloom_hash(), bits that the filter does not use. */
static inline uint8_t block_tag(uint64_t key_hash) {
    return (uint8_t)(key_hash >> 24);
}

/* ---- writing ---- */

/* A zeroed struct is a valid, empty block. */
struct block_writer {
    uint64_t salt;
    uint64_t mixed_epoch;            /* salt, project and epoch of the last row */
    struct buffer rows;              /* with whole keys: what they have in common is known last */
    uint32_t ends[BLOCK_ROWS_MAX];   /* of the rows there */
    uint32_t key_at[BLOCK_ROWS_MAX]; /* of the keys */
    uint32_t key_sizes[BLOCK_ROWS_MAX];
    uint8_t tags[BLOCK_ROWS_MAX];
    unsigned n;
    size_t common; /* what all keys begin with */
    size_t extra;  /* bytes that tags, offsets and sizes of keys take */
};

/* False when the row belongs into the next block. Rows come in their order. */
bool block_add(struct block_writer *block, const struct packed_row *row, uint8_t tag);
/* The keys of the first and the last row. */
struct slice block_first(const struct block_writer *block);
struct slice block_last(const struct block_writer *block);
/* Appends the block to `out`, and empties the writer. */
void block_finish(struct block_writer *block, uint64_t number, struct buffer *out);
void block_writer_free(struct block_writer *block);

/* ---- reading ---- */

/* A zeroed struct is a valid, empty block. */
struct block {
    struct buffer bytes; /* what the others point into, if it was copied */
    uint64_t salt;
    uint64_t mixed_epoch; /* salt, project and epoch of all rows; 0: not known */
    unsigned n;
    const uint8_t *tags;
    const uint8_t *offsets;
    struct slice common;
    struct slice rows;
};

/* Copies and checks the block; false when it is damaged. */
bool block_read(struct block *block, uint64_t salt, uint64_t number, struct slice bytes);
/* The row at `at`, whose key is put together in `key`. False when it is damaged. */
bool block_row(const struct block *block, unsigned at, struct buffer *key, struct packed_row *row);
/* The same where `key` has that of a row of this block. */
bool block_other_row(const struct block *block, unsigned at, struct buffer *key,
                     struct packed_row *row);
/* How many rows stand before the key. *is_equal tells that the next one has it. */
unsigned block_find(const struct block *block, struct slice key, bool *is_equal);
/* Returns the first row from `at` on that has this expiry or is corrupt, or else block->n. */
unsigned block_find_expiring(const struct block *block, unsigned at, uint64_t expires_at_ms);

/* ---- one row of a block that is neither copied nor checked ---- */

/* The bytes of the first row with this tag; empty: there is none. */
struct slice block_tagged(struct slice bytes, uint8_t tag);
/* A row that has the key and its value, and points into the bytes. Nothing of it may be trusted
 * before its hash was checked; nor does false mean that there is none. */
bool block_peek(struct slice bytes, uint64_t salt, struct slice key, uint8_t tag,
                struct packed_row *row);
