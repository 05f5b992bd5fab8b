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
    uint64_t n_expiry_entries; /* entries in the expiry list */
    uint64_t blob_bytes;       /* of values that are in blob files */
    struct buffer first;       /* the first and the last key */
    struct buffer last;
};
void sstable_meta_free(struct sstable_meta *meta);

/* ---- writing ---- */

enum { SSTABLE_SLICE_BYTES = 256 << 10 };

struct sstable_writer {
    struct btree_writer file;
    struct block_writer block;
    struct buffer packed;
    struct buffer first_keys; /* the length-prefixed first key of each block */
    struct buffer due;
    struct buffer hashes;     /* of all keys, for the filter */
    struct sstable_meta meta; /* meta.bytes estimates the size if the file ended now */
    /* The caller sets these after sstable_writer_begin(). */
    unsigned pause_us; /* after each SSTABLE_SLICE_BYTES */
    /* The oldest run is searched last and usually has the key, so a smaller filter suffices. */
    bool is_oldest;
};

/* Creates the file. An error leaves no file. */
enum error_code sstable_writer_begin(struct sstable_writer *writer, const char *path,
                                     struct error *error);
/* Rows must be added in key order. */
enum error_code sstable_writer_add(struct sstable_writer *writer, const struct sstable_row *row,
                                   struct error *error);
/* Syncs the file, but not its directory, and fills in `meta`. An error removes the file. */
enum error_code sstable_writer_end(struct sstable_writer *writer, struct sstable_meta *meta,
                                   struct error *error);
void sstable_writer_abandon(struct sstable_writer *writer);

/* ---- reading ---- */

struct sstable {
    struct database file;
    sqlite3_stmt *find;
    sqlite3_stmt *get_block;
    uint64_t next_block; /* the block that `get_block` returns next; 0 if it is reset */
    sqlite3_stmt *get_expiry_page;
    sqlite3_stmt *next_epoch;     /* only for a legacy table */
    bool is_legacy;               /* see legacy_table.c */
    struct buffer page_checksums; /* only for a legacy table; see file/page_checksums.h */
    struct sstable_meta meta;
    struct bloom_filter filter; /* matches every key if it is not loaded */
    uint64_t filter_size;       /* the stored size */
    uint32_t filter_checksum;
    struct block_index index;
    struct cached_file cached; /* covers the connection and its statements */
};

/* Memory limits for a file's index, and for its index and filter together. An index or filter that
 * does not fit is not loaded. */
struct sstable_budget {
    uint64_t index_bytes;
    uint64_t all_bytes;
};

/* Returns ERROR_CORRUPT if the file has a different salt. */
enum error_code sstable_open(struct sstable *file, const char *path, uint64_t salt,
                             struct sstable_budget room, struct error *error);
/* Copies the metadata of `from`, without I/O. The copy needs a path and a cache to be read. */
struct sstable sstable_copy_metadata(const struct sstable *from);
/* Lets the cache close the file between reads. The struct must not move afterwards. */
void sstable_use_cache(struct sstable *file, struct file_cache *cache);
/* Loads the index and filter of a file that was opened without them. */
enum error_code sstable_load_filter(struct sstable *file, struct sstable_budget room,
                                    struct error *error);
void sstable_close(struct sstable *file);
/* Verifies a whole file, which need not be open. ERROR_CORRUPT names the corrupt part. */
enum error_code sstable_check(const char *path, uint64_t salt, struct error *error);
/* Returns the memory that the filter, the index and the page checksums use. */
uint64_t sstable_memory(const struct sstable *file);

/* One page of the expiry list, which is sorted by time and block. The last may have fewer entries.
 */
enum { EXPIRY_PAGE_ENTRIES = 337 };
struct expiry_page {
    uint64_t number;
    uint64_t expires_at_ms[EXPIRY_PAGE_ENTRIES];
    uint32_t blocks[EXPIRY_PAGE_ENTRIES];
};
enum error_code sstable_read_expiry_page(struct sstable *file, uint64_t number,
                                         struct expiry_page *piece, struct error *error);

/* A position in an SSTable: on a row, before the first row or after the last. A zeroed cursor is
 * valid once `file` is set. */
struct sstable_cursor {
    struct sstable *file;
    uint64_t number; /* of the block that was read; 0: none */
    struct block block;
    unsigned at;
    bool has_row;
    bool must_not_wait; /* return ERROR_BUSY instead of blocking on the disk */
    struct buffer key;
    struct sstable_row row;
};

void sstable_cursor_set_file(struct sstable_cursor *cursor, struct sstable *file);
/* Moves to the first row at or after the key. */
enum error_code sstable_seek(struct sstable_cursor *cursor, struct slice key, struct error *error);
/* Moves to the row with this key. `has_row` is false if there is none. */
enum error_code sstable_find(struct sstable_cursor *cursor, struct slice key, struct error *error);
enum error_code sstable_next(struct sstable_cursor *cursor, struct error *error);
/* Also works from the position after the last row. */
enum error_code sstable_previous(struct sstable_cursor *cursor, struct error *error);
/* Moves to row `at` of a block. `has_row` is false if the block has fewer rows. */
enum error_code sstable_seek_position(struct sstable_cursor *cursor, uint64_t block, unsigned at,
                                      struct error *error);
/* Goes to the block's first row from `at` on that has this expiry, or to none. */
enum error_code sstable_seek_expiring(struct sstable_cursor *cursor, uint64_t block, unsigned at,
                                      uint64_t expires_at_ms, struct error *error);
void sstable_cursor_free(struct sstable_cursor *cursor);

/* ---- legacy_table.c: reads the table `kv` of a legacy database as an SSTable ---- */

/* The table's rows are packed into blocks as they are read. */
enum error_code legacy_table_open(struct sstable *file, const char *path, struct error *error);
/* A legacy file has no block checksums. Until compaction has replaced it, the manifest stores a
 * checksum of the whole file in place of the salt. This function reads the file and compares it
 * with *checksum, or sets *checksum if that is 0. Earlier releases ignore the field and write 0.
 * Unless `pages` is NULL, it receives the checksums of the pages (file/page_checksums.h). */
enum error_code legacy_table_check(const char *path, uint64_t *checksum, struct buffer *pages,
                                   struct error *error);

/* These implement sstable_seek(), sstable_next() and sstable_previous(). */
enum error_code legacy_table_seek(struct sstable_cursor *cursor, struct slice key,
                                  struct error *error);
enum error_code legacy_table_next(struct sstable_cursor *cursor, struct error *error);
enum error_code legacy_table_previous(struct sstable_cursor *cursor, struct error *error);

/* Advances (*expires_at_ms, *key) to the next expiring row, ordered by time and key. *expires_at_ms
 * is UINT64_MAX if there is none. Unless only.project is 0, just that project and epoch are
 * searched. Adds its work to *lookups. */
enum error_code legacy_table_next_expiring(struct sstable *file, struct internal_key only,
                                           uint64_t *expires_at_ms, struct buffer *key,
                                           uint64_t *lookups, struct error *error);
/* Whether the table `kv` has the column `type`. Without it, every row is a string. */
enum error_code legacy_table_has_types(const struct database *database, bool *has_types,
                                       struct error *error);
