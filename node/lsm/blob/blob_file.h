/* A file of values that stand apart from their rows, by numbers that ascend from file to file. A
 * value keeps its number when files are joined, or written again without the dead ones, so that no
 * row has to change.
 *
 * The table is that of the old form, `large`, with a checksum beside each value. */
#pragma once

#include "base/bytes.h"
#include "node/lsm/file/btree_writer.h"
#include "node/lsm/file/file_cache.h"
#include "node/lsm/file/immutable_db.h"

/* A file of values of similar size is larger than these by up to this fraction. */
enum { VALUE_OVERHEAD_SHARE = 7 };

struct value_about {
    uint64_t salt;
    uint64_t first; /* numbers that belong to the file, whether it has them or not */
    uint64_t last;
    uint64_t value_bytes;
};

struct value_writer {
    struct table_writer file;
    struct value_about about;
};

/* On error there is no file. */
enum error_code value_writer_begin(struct value_writer *writer, const char *path,
                                   struct error *error);
/* Numbers ascend. */
enum error_code value_writer_add(struct value_writer *writer, uint64_t number, struct slice value,
                                 struct error *error);
/* The file is synced, its name is not. On error there is no file. */
enum error_code value_writer_end(struct value_writer *writer, struct value_about *about,
                                 struct error *error);
void value_writer_abandon(struct value_writer *writer);

/* One thread for each that is open. */
struct value_file {
    struct database file;
    sqlite3_stmt *get;
    sqlite3_stmt *next;
    uint64_t salt; /* 0: a database of the old form, which has no checksums */
    struct cached_file cached;
};

enum error_code value_open(struct value_file *file, const char *path, uint64_t salt,
                           struct error *error);
/* Lets the cache close the file between reads. The struct must not move afterwards. A legacy file
 * stays open. */
void value_use_cache(struct value_file *file, struct file_cache *cache);
/* Like value_open() and value_use_cache(), but the first read opens the file. `salt` is not 0. */
void value_open_lazily(struct value_file *file, const char *path, uint64_t salt,
                       struct file_cache *cache);
void value_close(struct value_file *file);
/* Appends the value. ERROR_CORRUPT when it is damaged or missing. */
enum error_code value_read(struct value_file *file, uint64_t number, struct buffer *value,
                           struct error *error);
/* The first number that the file has at or behind *number; 0: none. */
enum error_code value_next(struct value_file *file, uint64_t *number, struct error *error);
/* Reads all of a file that need not be open. ERROR_CORRUPT names what is damaged. */
enum error_code value_check(const char *path, uint64_t salt, struct error *error);
