/* SQLite files that are written once and then only read. They need no journal, because nothing
 * refers to a file before it is synced, and startup removes unreferenced files. */
#pragma once

#include "node/lsm/file/database.h"

/* For tables with indexes; btree_writer.h is for others. Creates the file, which must not be there,
 * and opens its only transaction. On error there is no file. */
enum error_code immutable_db_create(struct database *file, const char *path, const char *schema,
                                    struct error *error);
/* Ends the transaction and syncs the file; its name still wants files_sync_directory_of(). Closes
 * it in any case, and removes it on error. */
enum error_code immutable_db_finish(struct database *file, uint64_t *bytes, struct error *error);
void immutable_db_abandon(struct database *file);

/* Opens file->path for reading. On error the file stays disconnected. */
enum error_code immutable_db_connect(struct database *file, struct error *error);

/* NULL on error, which file->failed tells. */
sqlite3_stmt *immutable_db_prepare(struct database *file, const char *sql, struct error *error);
/* Runs a statement that answers nothing, and resets it. */
enum error_code immutable_db_run(struct database *file, sqlite3_stmt *statement,
                                 struct error *error);
/* Writes one row of a number and bytes. */
enum error_code immutable_db_put(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                 struct slice bytes, struct error *error);
/* The bytes that a statement answers for a number; they live until it is reset. ERROR_CORRUPT when
 * it answers none. */
enum error_code immutable_db_get(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                 struct slice *bytes, struct error *error);
/* The same of its next row, which is to have that number. */
enum error_code immutable_db_next(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                  struct slice *bytes, struct error *error);
enum error_code immutable_db_damaged(const struct database *file, const char *what, uint64_t number,
                                     struct error *error);
