/* A blob file is an immutable file of large values, each with a number and a checksum. Numbers
 * ascend from file to file, and garbage collection preserves them, so it never rewrites an
 * SSTable. The values are in the SQLite table `large`. Each writer or open file is used by one
 * thread at a time. */
#pragma once

#include "base/bytes.h"
#include "node/lsm/file/btree_writer.h"
#include "node/lsm/file/file_cache.h"
#include "node/lsm/file/immutable_db.h"

/* A file of values of similar size is larger than these by up to this fraction. */
enum { BLOB_OVERHEAD_DIVISOR = 7 };

struct blob_file_meta {
    uint64_t salt;
    uint64_t first; /* the file's range of value numbers, which may have gaps */
    uint64_t last;
    uint64_t value_bytes;
};

struct blob_file_writer {
    struct btree_writer file;
    struct blob_file_meta meta;
};

/* Creates the file. An error leaves no file. */
enum error_code blob_file_writer_begin(struct blob_file_writer *writer, const char *path,
                                       struct error *error);
/* Values must be added in ascending order of their numbers. */
enum error_code blob_file_writer_add(struct blob_file_writer *writer, uint64_t number,
                                     struct slice value, struct error *error);
/* Syncs the file, but not its directory. An error removes the file. */
enum error_code blob_file_writer_end(struct blob_file_writer *writer, struct blob_file_meta *meta,
                                     struct error *error);
void blob_file_writer_abandon(struct blob_file_writer *writer);

struct blob_file {
    struct database file;
    sqlite3_stmt *get;
    sqlite3_stmt *next;
    uint64_t salt; /* 0: a database in the legacy format, which has no checksums */
    struct cached_file cached;
};

enum error_code blob_file_open(struct blob_file *file, const char *path, uint64_t salt,
                               struct error *error);
/* Lets the cache close the file between reads. The struct must not move afterwards. A legacy file
 * stays open. */
void blob_file_use_cache(struct blob_file *file, struct file_cache *cache);
/* Like blob_file_open() and blob_file_use_cache(), but the first read opens the file. `salt` is not
 * 0. */
void blob_file_open_lazily(struct blob_file *file, const char *path, uint64_t salt,
                           struct file_cache *cache);
void blob_file_close(struct blob_file *file);
/* Appends the value. Returns ERROR_CORRUPT if it is corrupt or missing. */
enum error_code blob_file_read(struct blob_file *file, uint64_t number, struct buffer *value,
                               struct error *error);
/* Sets *number to the file's first value number at or after it, or to 0 if there is none. */
enum error_code blob_file_next(struct blob_file *file, uint64_t *number, struct error *error);
/* Verifies every value of a file, which need not be open, and that none is missing. `salt` and
 * `value_bytes` come from the manifest. *n_values receives the number of values. */
enum error_code blob_file_check(const char *path, uint64_t salt, uint64_t value_bytes,
                                uint64_t *n_values, struct error *error);
/* Returns ERROR_CORRUPT. */
enum error_code blob_missing_values_error(const struct blob_file *file, struct error *error);
