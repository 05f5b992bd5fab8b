/* The metadata database of a shard. It holds all state except the rows, and the manifest
 * (node/lsm/manifest/manifest.c).
 *
 * Entries change the state in memory and queue SQL statements, which the next flush executes.
 * Applying an entry therefore never waits for this file, and the statements of a failed COMMIT are
 * retried by the next flush.
 *
 * Databases of earlier releases and exports have the same tables, plus a table `kv` with the rows:
 * see old_form.c. */
#pragma once

#include "node/lsm/file/database.h"
#include "node/machine/persist/checksum.h"

/* X(symbol, SQL). */
#define STATEMENT_LIST(X)                                                                          \
    X(STATEMENT_META_GET, "SELECT cluster, shard, applied_index, applied_term, clock, digest, "    \
                          "keys, used_bytes, config_index, config, last_project, wall_offset "     \
                          "FROM meta WHERE id = 1")                                                \
    X(STATEMENT_META_PUT, "UPDATE meta SET applied_index = ?1, applied_term = ?2, clock = ?3, "    \
                          "digest = ?4, keys = ?5, used_bytes = ?6, wall_offset = ?7, "            \
                          "config_index = ?8, config = ?9, last_project = ?10 WHERE id = 1")       \
    X(STATEMENT_LEVEL_PUT, "UPDATE form SET level = ?1")                                           \
    X(STATEMENT_SPLITS_MAKE,                                                                       \
      "CREATE TABLE IF NOT EXISTS splits (id INTEGER PRIMARY KEY, list BLOB NOT NULL)")            \
    X(STATEMENT_SPLITS_GET, "SELECT list FROM splits")                                             \
    X(STATEMENT_SPLITS_PUT, "INSERT OR REPLACE INTO splits VALUES (1, ?1)")                        \
    X(STATEMENT_PURGED_MAKE,                                                                       \
      "CREATE TABLE IF NOT EXISTS purged (id INTEGER PRIMARY KEY, until INTEGER NOT NULL)")        \
    X(STATEMENT_PURGED_GET, "SELECT until FROM purged")                                            \
    X(STATEMENT_PURGED_PUT, "INSERT OR REPLACE INTO purged VALUES (1, ?1)")                        \
    X(STATEMENT_BIRTH_GET, "SELECT log_index, term, entry FROM birth")                             \
    X(STATEMENT_BIRTH_CLEAR, "DELETE FROM birth")                                                  \
    X(STATEMENT_BIRTH_DROP, "DROP TABLE birth")                                                    \
    X(STATEMENT_PROJECT_ALL, "SELECT id, name, epoch, quota, used_bytes, keys, digest "            \
                             "FROM projects ORDER BY id")                                          \
    X(STATEMENT_PROJECT_PUT, "INSERT OR REPLACE INTO projects "                                    \
                             "(id, name, epoch, quota, used_bytes, keys, digest) "                 \
                             "VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)")                                \
    X(STATEMENT_PROJECT_REMOVE, "DELETE FROM projects WHERE id = ?1")                              \
    X(STATEMENT_TOKEN_ALL, "SELECT project, id, access, created, expires_at, salt, hash "          \
                           "FROM tokens ORDER BY project, id")                                     \
    X(STATEMENT_TOKEN_ADD, "INSERT INTO tokens "                                                   \
                           "(project, id, access, created, expires_at, salt, hash) "               \
                           "VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)")                                  \
    X(STATEMENT_TOKEN_REMOVE, "DELETE FROM tokens WHERE project = ?1 AND id = ?2")                 \
    X(STATEMENT_SESSION_ALL, "SELECT number, id, ttl, expires_at, low FROM once_sessions "         \
                             "ORDER BY number")                                                    \
    X(STATEMENT_SESSION_PUT, "INSERT OR REPLACE INTO once_sessions "                               \
                             "(number, id, ttl, expires_at, low) VALUES (?1, ?2, ?3, ?4, ?5)")     \
    X(STATEMENT_SESSION_REMOVE, "DELETE FROM once_sessions WHERE number = ?1")                     \
    X(STATEMENT_RESULTS_ALL, "SELECT id, session, chunk, results FROM once_results ORDER BY id")   \
    X(STATEMENT_RESULTS_PUT, "INSERT OR REPLACE INTO once_results (id, session, chunk, results) "  \
                             "VALUES (?1, ?2, ?3, ?4)")                                            \
    X(STATEMENT_RESULTS_REMOVE, "DELETE FROM once_results WHERE id = ?1")

enum statement {
#define STATEMENT_ENUM(symbol, sql) symbol,
    STATEMENT_LIST(STATEMENT_ENUM)
#undef STATEMENT_ENUM
        STATEMENT_COUNT
};

enum { TABLES_PARAMETERS_MAX = 10 };

struct tables_value {
    uint64_t number;
    struct slice bytes;
    bool is_bytes;
};

struct tables {
    struct database database;
    sqlite3_stmt *statements[STATEMENT_COUNT];
    struct checksum_transaction transaction;
    bool is_old_form;
    unsigned level;                                    /* feature level when opened */
    struct tables_value values[TABLES_PARAMETERS_MAX]; /* parameters of the next queued statement */
    unsigned n_values;
    struct buffer noted;  /* statements queued for the next flush */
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
/* Checkpoints the WAL into the database file. Closing does that too, but cannot report a full disk.
 * The WAL remains if another process is reading the database. */
enum error_code tables_empty_wal(const struct tables *tables, struct error *error);
/* Harmless on a zeroed struct. */
void tables_close(struct tables *tables);
/* Verifies the checksum, the format and the pages of tables->database, as opening does. */
enum error_code tables_verify(struct tables *tables, unsigned level_max, struct error *error);

/* These append a parameter for the next statement. Bytes must stay valid until tables_note(). */
void tables_u64_is(struct tables *tables, uint64_t value);
void tables_bytes_are(struct tables *tables, struct slice bytes);
/* Queues the statement for the next flush. */
void tables_note(struct tables *tables, enum statement statement);

/* A flush executes the statements queued before tables_freeze(). Other modules may add to its
 * transaction until tables_end_transaction(). Call tables_take_back() after an error. */
void tables_freeze(struct tables *tables);
enum error_code tables_write(struct tables *tables, struct error *error);
enum error_code tables_end_transaction(struct tables *tables, struct error *error);
void tables_take_back(struct tables *tables);

/* Fetches the next row of a query. *has_row is false at the end. The statement is reset at the end
 * and on error. */
enum error_code tables_step(struct tables *tables, enum statement statement, bool *has_row,
                            struct error *error);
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
