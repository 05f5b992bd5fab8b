/* An SSTable is an immutable file of sorted rows. It is an SQLite database with these tables:
 *
 *     blocks   packed rows (block.h), numbered from 1 in key order
 *     firsts   the first key of each block
 *     due      a sorted list of (expiry, block), in pieces
 *     filter   the Bloom filter of all keys
 *     about    struct sstable_meta and the checksum of the filter
 *
 * The checksum of each piece also covers its number and the file's salt. A lookup verifies its
 * position against the neighboring keys. Each writer or open file is used by one thread at a
 * time. */
#pragma once

#include "node/lsm/file/btree_writer.h"
#include "node/lsm/file/immutable_db.h"
#include "node/lsm/sstable/block.h"
#include "node/lsm/sstable/block_index.h"
#include "node/lsm/sstable/bloom.h"

struct sstable_meta {
    uint64_t salt;
    uint64_t bytes; /* of the file */
    uint64_t blocks;
    uint64_t rows; /* including tombstones */
    uint64_t tombstones;
    uint64_t n_due;      /* entries of the list */
    uint64_t blob_bytes; /* of values that are in blob files */
    struct buffer first; /* keys */
    struct buffer last;
};
void sstable_meta_free(struct sstable_meta *meta);

/* ---- writing ---- */

enum { SSTABLE_SLICE_BYTES = 256 << 10 };

struct sstable_writer {
    struct btree_writer file;
    struct block_writer block;
    struct buffer packed;
    struct buffer firsts; /* size and bytes of each */
    struct buffer due;
    struct buffer hashes;     /* of all keys, for the filter */
    struct sstable_meta meta; /* its bytes are nearly those that it would end with now */
    /* Set after the beginning: */
    unsigned pause_us; /* after each SSTABLE_SLICE_BYTES */
    bool is_oldest; /* it is asked last, and mostly has what is looked for: a smaller filter does */
};

/* On error there is no file. */
enum error_code sstable_writer_begin(struct sstable_writer *writer, const char *path,
                                     struct error *error);
/* Rows come in their order. */
enum error_code sstable_writer_add(struct sstable_writer *writer, const struct packed_row *row,
                                   struct error *error);
/* The file is synced, its name is not. Fills in `meta`. On error there is no file. */
enum error_code sstable_writer_end(struct sstable_writer *writer, struct sstable_meta *meta,
                                   struct error *error);
void sstable_writer_abandon(struct sstable_writer *writer);

/* ---- reading: one thread for each that is open ---- */

struct sstable {
    struct database file;
    sqlite3_stmt *find;
    sqlite3_stmt *get_block;
    uint64_t next_block; /* that it answers with its next step; 0: it is reset */
    sqlite3_stmt *get_due;
    sqlite3_stmt *next_epoch; /* of an old table */
    bool is_legacy;           /* see legacy_table.c */
    struct sstable_meta meta;
    struct bloom_filter filter; /* without words: any key may be there */
    uint64_t filter_size;       /* as the file has it */
    uint32_t filter_sum;
    struct block_index index;
    struct cached_file cached; /* covers the connection and its statements */
};

/* Bytes of memory that a file may take once it has its index, and with its filter too. It does
 * without what does not fit. */
struct sstable_budget {
    uint64_t index_bytes;
    uint64_t all_bytes;
};

/* ERROR_CORRUPT unless it has that salt. */
enum error_code sstable_open(struct sstable *file, const char *path, uint64_t salt,
                             struct sstable_budget room, struct error *error);
/* Copies the metadata of `from`, without I/O. The copy needs a path and a cache to be read. */
struct sstable sstable_copy_metadata(const struct sstable *from);
/* Lets the cache close the file between reads. The struct must not move afterwards. */
void sstable_use_cache(struct sstable *file, struct file_cache *cache);
/* Index and filter of a file that was opened without room for them. */
enum error_code sstable_load_filter(struct sstable *file, struct sstable_budget room,
                                    struct error *error);
void sstable_close(struct sstable *file);
/* Reads all of a file that need not be open. ERROR_CORRUPT names what is damaged. */
enum error_code sstable_check(const char *path, uint64_t salt, struct error *error);
/* Memory of filter and index. */
uint64_t sstable_memory(const struct sstable *file);

/* One page of the expiry list, which is sorted by time and block. The last may have fewer entries.
 */
enum { DUE_PIECE = 337 };
struct due_piece {
    uint64_t number;
    uint64_t expires_at_ms[DUE_PIECE];
    uint32_t blocks[DUE_PIECE];
};
enum error_code sstable_due(struct sstable *file, uint64_t number, struct due_piece *piece,
                            struct error *error);

/* A place in the file: a row, or none before the first and behind the last. Zeroed it is valid once
 * `file` is set. */
struct sstable_cursor {
    struct sstable *file;
    uint64_t number; /* of the block that was read; 0: none */
    struct block block;
    unsigned at;
    bool has_row;
    bool must_not_wait; /* ERROR_BUSY where it would for the disk */
    struct buffer key;
    struct packed_row row;
};

/* Has it look into this file from now on. */
void sstable_cursor_set_file(struct sstable_cursor *cursor, struct sstable *file);
/* To the first row at or behind the key. */
enum error_code sstable_seek(struct sstable_cursor *cursor, struct slice key, struct error *error);
/* To the row with this key, or to none. */
enum error_code sstable_find(struct sstable_cursor *cursor, struct slice key, struct error *error);
enum error_code sstable_next(struct sstable_cursor *cursor, struct error *error);
/* From behind the last row too. */
enum error_code sstable_previous(struct sstable_cursor *cursor, struct error *error);
/* To a row of a block that sstable_due() named; the place is none when it has fewer. */
enum error_code sstable_go(struct sstable_cursor *cursor, uint64_t block, unsigned at,
                           struct error *error);
/* Goes to the block's first row from `at` on that has this expiry, or to none. */
enum error_code sstable_go_expiring(struct sstable_cursor *cursor, uint64_t block, unsigned at,
                                    uint64_t expires_at_ms, struct error *error);
void sstable_cursor_free(struct sstable_cursor *cursor);

/* ---- legacy_table.c: reads the table `kv` of a legacy database as an SSTable ---- */

/* Its rows come in blocks that are packed on the way. */
enum error_code legacy_table_open(struct sstable *file, const char *path, struct error *error);
/* A legacy file has no block checksums. Until compaction has replaced it, the manifest stores a
 * checksum of the whole file in place of the salt. This function reads the file and compares it
 * with *checksum, or sets *checksum if that is 0. Earlier releases ignore the field and write 0. */
enum error_code legacy_table_check(const char *path, uint64_t *checksum, struct error *error);

/* The cursor's places, as those of sstable.h. */
enum error_code legacy_table_seek(struct sstable_cursor *cursor, struct slice key,
                                  struct error *error);
enum error_code legacy_table_next(struct sstable_cursor *cursor, struct error *error);
enum error_code legacy_table_previous(struct sstable_cursor *cursor, struct error *error);

/* The first row, by time and key, that expires behind this place in that order; *key has where it
 * was, and gets where it is. *expires_at_ms is UINT64_MAX when there is none. Unless
 * only.project is 0, just that project and epoch are searched. Adds its work to *lookups. */
enum error_code legacy_table_due(struct sstable *file, struct row_place only,
                                 uint64_t *expires_at_ms, struct buffer *key, uint64_t *lookups,
                                 struct error *error);
