/* A file of rows in their order.
 *
 *     | table  |                                                                              |
 *     |--------|------------------------------------------------------------------------------|
 *     | blocks | packed rows (block.h), numbered from 1 in the order of their keys            |
 *     | firsts | the first key of each block                                                  |
 *     | due    | pieces of a list of (expiry, block), sorted: what expires next               |
 *     | filter | bits of all keys (node/lsm/sstable/bloom.h)                                 |
 *     | about  | what struct sorted_about has, and the checksum of the filter                 |
 *
 * Each piece has a checksum over itself, its number and the file's random number, the salt. That
 * the search for a key was not led astray is seen from the neighbours' keys. */
#pragma once

#include "node/lsm/file/btree_writer.h"
#include "node/lsm/file/immutable_db.h"
#include "node/lsm/sstable/block.h"
#include "node/lsm/sstable/block_index.h"
#include "node/lsm/sstable/bloom.h"

struct sorted_about {
    uint64_t salt;
    uint64_t bytes; /* of the file */
    uint64_t blocks;
    uint64_t rows;        /* with marks */
    uint64_t marks;       /* of deleted rows */
    uint64_t n_due;       /* entries of the list */
    uint64_t apart_bytes; /* of values that stand apart */
    struct buffer first;  /* keys */
    struct buffer last;
};
void sorted_about_free(struct sorted_about *about);

/* ---- writing ---- */

enum { SORTED_TURN_BYTES = 256 << 10 };

struct sorted_writer {
    struct table_writer file;
    struct block_writer block;
    struct buffer packed;
    struct buffer firsts; /* size and bytes of each */
    struct buffer due;
    struct buffer hashes;      /* of all keys, for the filter */
    struct sorted_about about; /* its bytes are nearly those that it would end with now */
    /* Set after the beginning: */
    unsigned pause_us; /* after each SORTED_TURN_BYTES */
    bool is_oldest; /* it is asked last, and mostly has what is looked for: a smaller filter does */
};

/* On error there is no file. */
enum error_code sorted_writer_begin(struct sorted_writer *writer, const char *path,
                                    struct error *error);
/* Rows come in their order. */
enum error_code sorted_writer_add(struct sorted_writer *writer, const struct packed_row *row,
                                  struct error *error);
/* The file is synced, its name is not. Fills in `about`. On error there is no file. */
enum error_code sorted_writer_end(struct sorted_writer *writer, struct sorted_about *about,
                                  struct error *error);
void sorted_writer_abandon(struct sorted_writer *writer);

/* ---- reading: one thread for each that is open ---- */

struct sorted_file {
    struct database file;
    sqlite3_stmt *find;
    sqlite3_stmt *get_block;
    uint64_t next_block; /* that it answers with its next step; 0: it is reset */
    sqlite3_stmt *get_due;
    sqlite3_stmt *next_epoch; /* of an old table */
    bool is_old_table;        /* see legacy_table.c */
    struct sorted_about about;
    struct key_filter filter; /* without words: any key may be there */
    uint64_t filter_size;     /* as the file has it */
    uint32_t filter_sum;
    struct block_index index;
    struct cached_file cached; /* covers the connection and its statements */
};

/* Bytes of memory that a file may take once it has its index, and with its filter too. It does
 * without what does not fit. */
struct sorted_room {
    uint64_t index_bytes;
    uint64_t all_bytes;
};

/* ERROR_CORRUPT unless it has that salt. */
enum error_code sorted_open(struct sorted_file *file, const char *path, uint64_t salt,
                            struct sorted_room room, struct error *error);
/* Copies the metadata of `from`, without I/O. The copy needs a path and a cache to be read. */
struct sorted_file sorted_copy_metadata(const struct sorted_file *from);
/* Lets the cache close the file between reads. The struct must not move afterwards. */
void sorted_use_cache(struct sorted_file *file, struct file_cache *cache);
/* Index and filter of a file that was opened without room for them. */
enum error_code sorted_load_filter(struct sorted_file *file, struct sorted_room room,
                                   struct error *error);
void sorted_close(struct sorted_file *file);
/* Reads all of a file that need not be open. ERROR_CORRUPT names what is damaged. */
enum error_code sorted_check(const char *path, uint64_t salt, struct error *error);
/* Memory of filter and index. */
uint64_t sorted_memory(const struct sorted_file *file);

/* One page of the expiry list, which is sorted by time and block. The last may have fewer entries.
 */
enum { DUE_PIECE = 337 };
struct due_piece {
    uint64_t number;
    uint64_t expires_at_ms[DUE_PIECE];
    uint32_t blocks[DUE_PIECE];
};
enum error_code sorted_due(struct sorted_file *file, uint64_t number, struct due_piece *piece,
                           struct error *error);

/* A place in the file: a row, or none before the first and behind the last. Zeroed it is valid once
 * `file` is set. */
struct sorted_cursor {
    struct sorted_file *file;
    uint64_t number; /* of the block that was read; 0: none */
    struct block block;
    unsigned at;
    bool has_row;
    bool must_not_wait; /* ERROR_BUSY where it would for the disk */
    struct buffer key;
    struct packed_row row;
};

/* Has it look into this file from now on. */
void sorted_cursor_turn(struct sorted_cursor *cursor, struct sorted_file *file);
/* To the first row at or behind the key. */
enum error_code sorted_seek(struct sorted_cursor *cursor, struct slice key, struct error *error);
/* To the row with this key, or to none. */
enum error_code sorted_find(struct sorted_cursor *cursor, struct slice key, struct error *error);
enum error_code sorted_next(struct sorted_cursor *cursor, struct error *error);
/* From behind the last row too. */
enum error_code sorted_previous(struct sorted_cursor *cursor, struct error *error);
/* To a row of a block that sorted_due() named; the place is none when it has fewer. */
enum error_code sorted_go(struct sorted_cursor *cursor, uint64_t block, unsigned at,
                          struct error *error);
/* Goes to the block's first row from `at` on that has this expiry, or to none. */
enum error_code sorted_go_expiring(struct sorted_cursor *cursor, uint64_t block, unsigned at,
                                   uint64_t expires_at_ms, struct error *error);
void sorted_cursor_free(struct sorted_cursor *cursor);

/* ---- legacy_table.c: the table `kv` of a database of the old form, as if it were such a file ----
 */

/* Its rows come in blocks that are packed on the way. */
enum error_code old_table_open(struct sorted_file *file, const char *path, struct error *error);
/* A legacy file has no block checksums. Until compaction has replaced it, the manifest stores a
 * checksum of the whole file in place of the salt. This function reads the file and compares it
 * with *checksum, or sets *checksum if that is 0. Earlier releases ignore the field and write 0. */
enum error_code old_table_check(const char *path, uint64_t *checksum, struct error *error);

/* The cursor's places, as those of sstable.h. */
enum error_code old_table_seek(struct sorted_cursor *cursor, struct slice key, struct error *error);
enum error_code old_table_next(struct sorted_cursor *cursor, struct error *error);
enum error_code old_table_previous(struct sorted_cursor *cursor, struct error *error);

/* The first row, by time and key, that expires behind this place in that order; *key has where it
 * was, and gets where it is. *expires_at_ms is UINT64_MAX when there is none. Unless
 * only.project is 0, just that project and epoch are searched. Adds its work to *lookups. */
enum error_code old_table_due(struct sorted_file *file, struct row_place only,
                              uint64_t *expires_at_ms, struct buffer *key, uint64_t *lookups,
                              struct error *error);
