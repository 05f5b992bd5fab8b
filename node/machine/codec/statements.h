/* The SQL statements of the metadata database. Entries only queue them, and the next flush executes
 * them (persist/tables.h). */
#pragma once

#include "base/bytes.h"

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
    X(STATEMENT_CREDITS_MAKE,                                                                      \
      "CREATE TABLE IF NOT EXISTS credits (id INTEGER PRIMARY KEY, list BLOB NOT NULL)")           \
    X(STATEMENT_CREDITS_GET, "SELECT list FROM credits")                                           \
    X(STATEMENT_CREDITS_PUT, "INSERT OR REPLACE INTO credits VALUES (1, ?1)")                      \
    X(STATEMENT_PURGED_MAKE,                                                                       \
      "CREATE TABLE IF NOT EXISTS purged (id INTEGER PRIMARY KEY, until INTEGER NOT NULL)")        \
    X(STATEMENT_PURGED_GET, "SELECT until FROM purged")                                            \
    X(STATEMENT_PURGED_PUT, "INSERT OR REPLACE INTO purged VALUES (1, ?1)")                        \
    X(STATEMENT_PENDING_SPLIT_GET, "SELECT log_index, term, entry FROM birth")                     \
    X(STATEMENT_PENDING_SPLIT_CLEAR, "DELETE FROM birth")                                          \
    X(STATEMENT_PENDING_SPLIT_DROP, "DROP TABLE birth")                                            \
    X(STATEMENT_PROJECT_ALL, "SELECT id, name, epoch, quota, used_bytes, keys, digest "            \
                             "FROM projects ORDER BY id")                                          \
    X(STATEMENT_PROJECT_PUT, "INSERT OR REPLACE INTO projects "                                    \
                             "(id, name, epoch, quota, used_bytes, keys, digest) "                 \
                             "VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)")                                \
    X(STATEMENT_PROJECT_REMOVE, "DELETE FROM projects WHERE id = ?1")                              \
    X(STATEMENT_REPLACED_MAKE,                                                                     \
      "CREATE TABLE IF NOT EXISTS replaced (project INTEGER PRIMARY KEY, "                         \
      "rows_id INTEGER NOT NULL, min_version INTEGER NOT NULL)")                                   \
    X(STATEMENT_REPLACED_ALL, "SELECT project, rows_id, min_version FROM replaced")                \
    X(STATEMENT_REPLACED_PUT, "INSERT OR REPLACE INTO replaced VALUES (?1, ?2, ?3)")               \
    X(STATEMENT_REPLACED_REMOVE, "DELETE FROM replaced WHERE project = ?1")                        \
    X(STATEMENT_EXPIRING_MAKE,                                                                     \
      "CREATE TABLE IF NOT EXISTS expiring (project INTEGER PRIMARY KEY, "                         \
      "keys INTEGER NOT NULL, sum INTEGER NOT NULL)")                                              \
    X(STATEMENT_EXPIRING_ALL, "SELECT project, keys, sum FROM expiring")                           \
    X(STATEMENT_EXPIRING_PUT, "INSERT OR REPLACE INTO expiring VALUES (?1, ?2, ?3)")               \
    X(STATEMENT_EXPIRING_REMOVE, "DELETE FROM expiring WHERE project = ?1")                        \
    X(STATEMENT_SETTINGS_MAKE,                                                                     \
      "CREATE TABLE IF NOT EXISTS settings (project INTEGER PRIMARY KEY, record BLOB NOT NULL)")   \
    X(STATEMENT_SETTINGS_ALL, "SELECT project, record FROM settings")                              \
    X(STATEMENT_SETTINGS_ADD, "INSERT INTO settings VALUES (?1, ?2)")                              \
    X(STATEMENT_SETTINGS_REMOVE, "DELETE FROM settings WHERE project = ?1")                        \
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

struct sql_value {
    uint64_t number;
    struct slice bytes;
    bool is_bytes;
};

#define SQL_NUMBER(value) ((struct sql_value){.number = (value)})
#define SQL_BYTES(value) ((struct sql_value){.bytes = (value), .is_bytes = true})

/* Appends u8 statement, u8 count, and for each parameter u8 is_bytes and its value. */
void statement_queue(struct buffer *queue, enum statement statement, const struct sql_value *values,
                     size_t n);
#define STATEMENT_QUEUE(queue, statement, ...)                                                     \
    statement_queue(queue, statement, (struct sql_value[]){__VA_ARGS__},                           \
                    sizeof((struct sql_value[]){__VA_ARGS__}) / sizeof(struct sql_value))
