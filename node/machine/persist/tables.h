/* The metadata database of a shard. It holds all state except the rows, and the manifest
 * (node/lsm/manifest/manifest.c).
 *
 * Entries change the state in memory and queue SQL statements, which the next flush executes.
 * Applying an entry therefore never waits for this file, and the statements of a failed COMMIT are
 * retried by the next flush.
 *
 * Databases of earlier releases and exports have the same tables, plus a table `kv` with the rows:
 * see legacy_format.c. */
#pragma once

#include "node/lsm/file/database.h"
#include "node/machine/codec/statements.h"
#include "node/machine/persist/checksum.h"

struct tables {
    struct database database;
    sqlite3_stmt *statements[STATEMENT_COUNT];
    struct checksum_transaction transaction;
    bool is_legacy;
    unsigned level;       /* feature level when opened */
    struct buffer frozen; /* statements of the running flush */
};

struct tables_options {
    const char *path;
    const char *cluster; /* the cluster name for a new database */
    unsigned shard;
    unsigned level_max; /* highest feature level that it may have */
    bool is_in_memory;
};

/* Opens or creates the database. An error leaves nothing open. Returns ERROR_LOCKED if another
 * connection holds it, ERROR_CORRUPT if it is not a valid shard database, and ERROR_VERSION if its
 * format is unsupported. */
enum error_code tables_open(struct tables *tables, const struct tables_options *options,
                            struct error *error);
/* Opens an immutable database of either format. It must have no WAL. */
enum error_code tables_open_to_read(struct tables *tables, const char *path, unsigned level_max,
                                    struct error *error);
/* Harmless on a zeroed struct. */
void tables_close(struct tables *tables);
/* Verifies the checksum, the format and the pages of tables->database, as opening does. */
enum error_code tables_verify(struct tables *tables, unsigned level_max, struct error *error);

/* A flush executes the statements queued before tables_freeze(). Other modules may add to its
 * transaction until tables_end_transaction(). Call tables_roll_back() after an error. */
void tables_freeze(struct tables *tables, struct buffer *queue);
enum error_code tables_write(struct tables *tables, struct error *error);
enum error_code tables_end_transaction(struct tables *tables, struct error *error);
void tables_roll_back(struct tables *tables, struct buffer *queue);

/* Fetches the next row of a query. *has_row is false at the end. The statement is reset at the end
 * and on error. */
enum error_code tables_step(struct tables *tables, enum statement statement, bool *has_row,
                            struct error *error);
/* Like tables_step(), for a table that need not exist. */
enum error_code tables_step_optional(struct tables *tables, const char *table,
                                     enum statement statement, bool *has_row, struct error *error);
/* Calls `visit` for each row of a query. It returns NULL, or a description of the corruption. */
enum error_code tables_each(struct tables *tables, enum statement statement,
                            const char *(*visit)(void *data), void *data, struct error *error);
void tables_reset(struct tables *tables, enum statement statement);
/* Columns of the current row; bytes live until the next step or reset. */
uint64_t tables_u64(const struct tables *tables, enum statement statement, int column);
struct slice tables_bytes(const struct tables *tables, enum statement statement, int column);

/* Creates the metadata schema and marks the file as a shard database. */
enum error_code tables_create(const struct database *database, const char *cluster, unsigned shard,
                              struct error *error);
/* Copies the contents of the metadata tables, which must exist in both databases. */
enum error_code tables_copy(const struct database *from, const struct database *to,
                            struct error *error);
/* Copies the database, as its open transaction sees it, to a file. Does not sync the file. */
enum error_code tables_copy_whole(const struct database *from, const char *path,
                                  struct error *error);
uint64_t tables_wal_bytes(const struct tables *tables);
