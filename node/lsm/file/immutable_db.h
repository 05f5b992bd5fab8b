/* SQLite files that are written once and then only read. They need no journal, because nothing
 * refers to a file before it is synced, and startup removes unreferenced files. */
#pragma once

#include "node/lsm/file/database.h"

/* Creates the file, which must not exist, and begins its only transaction. An error leaves no file.
 * For tables without indexes, use btree_writer.h instead. */
enum error_code immutable_db_create(struct database *file, const char *path, const char *schema,
                                    struct error *error);
/* Commits, syncs and closes the file. The caller must still call files_sync_directory_of(). An
 * error closes and removes the file. */
enum error_code immutable_db_finish(struct database *file, uint64_t *bytes, struct error *error);
void immutable_db_abandon(struct database *file);

/* Opens file->path for reading. On error the file stays disconnected. */
enum error_code immutable_db_connect(struct database *file, struct error *error);

/* Returns NULL on error, and stores the error code in file->failed. */
sqlite3_stmt *immutable_db_prepare(struct database *file, const char *sql, struct error *error);
/* Runs a statement that returns no rows, and resets it. */
enum error_code immutable_db_run(struct database *file, sqlite3_stmt *statement,
                                 struct error *error);
/* Writes one row of a number and bytes. */
enum error_code immutable_db_put(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                 struct slice bytes, struct error *error);
/* Runs a query for `number`. The returned bytes are valid until the statement is reset. Returns
 * ERROR_CORRUPT if there is no row. */
enum error_code immutable_db_get(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                 struct slice *bytes, struct error *error);
/* Like immutable_db_get() for the query's next row, which is expected to be `number`. */
enum error_code immutable_db_next(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                  struct slice *bytes, struct error *error);
enum error_code immutable_db_corrupt_error(const struct database *file, const char *what,
                                           uint64_t number, struct error *error);
