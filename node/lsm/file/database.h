/* An SQLite connection, with SQLite's errors translated to ours. For one thread at a time. */
#pragma once

#include <sqlite3.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"

/* A zeroed struct is closed. */
struct database {
    sqlite3 *handle;
    char *path;
    enum error_code
        failed; /* why the last statement could not be prepared: see immutable_db_prepare() */
};

/* Opens an immutable file, without a WAL, a journal or locks. */
enum error_code database_open_immutable(struct database *database, const char *path,
                                        const char *vfs, struct error *error);
/* Connects again after database_disconnect(), with the same assumption. On error the database stays
 * disconnected. */
enum error_code database_connect_immutable(struct database *database, const char *vfs,
                                           const char *pragmas, struct error *error);
/* Like database_close(), but keeps the path. */
void database_disconnect(struct database *database);
/* Finalizes all statements first. Harmless on a zeroed struct. */
void database_close(struct database *database);
/* Checkpoints the WAL into the database file, which must happen before that file is renamed or
 * copied. Closing also checkpoints, but ignores errors. The WAL remains if another process is
 * reading the database. */
enum error_code database_checkpoint(const struct database *database, struct error *error);

/* Translates the SQLite result code `rc`. A failed fsync ends the process, because the kernel may
 * have dropped data and a later fsync would report success. */
enum error_code database_error(const struct database *database, int rc, struct error *error);
/* SQLite's allocator calls this whenever it fails, on any thread. Until then, SQLITE_NOMEM means
 * that a file is corrupt. */
void database_note_failed_allocation(void);

/* Runs SQL without parameters. */
enum error_code database_execute(const struct database *database, const char *sql,
                                 struct error *error);
/* Runs a query that returns a single number. */
enum error_code database_query(const struct database *database, const char *sql, int64_t *number,
                               struct error *error);
enum error_code database_has_table(const struct database *database, const char *table, bool *exists,
                                   struct error *error);
/* Returns the file size, or 0 if the database is not open. */
uint64_t database_file_bytes(const struct database *database);
/* Detects a corrupt write version in the header. SQLite would treat such a file as read-only, so it
 * would pass every other check and then fail at the first flush. */
enum error_code database_check_header(const struct database *database, struct error *error);
/* Checks every page. Returns ERROR_CORRUPT if the file's structure is invalid or an index does not
 * match its table. */
enum error_code database_check_pages(const struct database *database, struct error *error);

/* The bytes stay valid until the statement is stepped or reset. NULL reads as empty. */
struct slice database_column(sqlite3_stmt *statement, int column);
static inline uint64_t database_column_u64(sqlite3_stmt *statement, int column) {
    return (uint64_t)sqlite3_column_int64(statement, column);
}
