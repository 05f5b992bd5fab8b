#define SQLITE_ENABLE_PREUPDATE_HOOK /* sqlite3.h declares the hook only with this macro. */
#include "node/machine/persist/checksum.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/lsm/row/digest.h"

/* ---- hashing ---- */

static bool is_covered(const char *table) {
    return strcmp(table, "checksum") != 0 && strcmp(table, "kv") != 0 &&
           strcmp(table, "large") != 0 && strncmp(table, "sqlite_", strlen("sqlite_")) != 0;
}

static uint64_t hash_column(uint64_t hash, sqlite3_value *value) {
    int type = sqlite3_value_type(value);
    hash = digest_mix(hash + (uint64_t)type);
    if (type == SQLITE_INTEGER) {
        return digest_mix(hash ^ (uint64_t)sqlite3_value_int64(value));
    }
    const void *data = sqlite3_value_blob(value);
    return digest_bytes(hash, data != NULL ? slice_make(data, (size_t)sqlite3_value_bytes(value))
                                           : slice_of(""));
}

/* Adds the hash of each row that `sql` selects. */
static int add_rows(sqlite3 *handle, const char *table, const char *sql, uint64_t *sum) {
    const uint64_t seed = digest_bytes(0, slice_of(table));
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_prepare_v2(handle, sql, -1, &rows, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(rows)) == SQLITE_ROW) {
        uint64_t hash = seed;
        for (int i = 0; i < sqlite3_column_count(rows); i++) {
            hash = hash_column(hash, sqlite3_column_value(rows, i));
        }
        *sum += hash;
        rc = SQLITE_OK;
    }
    sqlite3_finalize(rows);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Root pages and SQLite's own tables are left out, so VACUUM and ANALYZE keep the checksum valid.
 */
static int add_schema(sqlite3 *handle, uint64_t *sum) {
    int rc =
        add_rows(handle, "sqlite_schema",
                 "SELECT type, name, sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*'", sum);
    return rc == SQLITE_OK ? add_rows(handle, "user_version", "PRAGMA user_version", sum) : rc;
}

static int add_table(sqlite3 *handle, const char *table, uint64_t *sum) {
    char *sql = sqlite3_mprintf("SELECT * FROM \"%w\"", table);
    int rc = sql != NULL ? add_rows(handle, table, sql, sum) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return rc;
}

static enum error_code compute(const struct database *database, uint64_t *sum,
                               struct error *error) {
    sqlite3_stmt *tables = NULL;
    int rc = sqlite3_prepare_v2(
        database->handle, "SELECT name FROM sqlite_schema WHERE type = 'table'", -1, &tables, NULL);
    *sum = 0;
    while (rc == SQLITE_OK && (rc = sqlite3_step(tables)) == SQLITE_ROW) {
        const char *table = (const char *)sqlite3_column_text(tables, 0);
        rc = table != NULL && is_covered(table) ? add_table(database->handle, table, sum)
                                                : SQLITE_OK;
    }
    sqlite3_finalize(tables);
    rc = rc == SQLITE_DONE ? add_schema(database->handle, sum) : rc;
    return rc == SQLITE_OK ? ERROR_NONE : database_error(database, rc, error);
}

/* ---- the stored sum ---- */

/* A missing row reads as 0, which does not match. */
static enum error_code load(const struct database *database, uint64_t *sum, struct error *error) {
    int64_t stored = 0;
    enum error_code code =
        database_query(database, "SELECT max(value) FROM checksum", &stored, error);
    *sum = (uint64_t)stored;
    return code;
}

static enum error_code store(const struct database *database, uint64_t sum, struct error *error) {
    char sql[64];
    snprintf(sql, sizeof sql, "UPDATE checksum SET value = %" PRId64, (int64_t)sum);
    return database_execute(database, sql, error);
}

enum error_code checksum_create(const struct database *database, struct error *error) {
    uint64_t sum = 0;
    enum error_code code = database_execute(
        database, "CREATE TABLE checksum (value INTEGER NOT NULL); INSERT INTO checksum VALUES (0)",
        error);
    code = code == ERROR_NONE ? compute(database, &sum, error) : code;
    return code == ERROR_NONE ? store(database, sum, error) : code;
}

enum error_code checksum_verify(const struct database *database, struct error *error) {
    uint64_t stored = 0;
    uint64_t computed = 0;
    enum error_code code = load(database, &stored, error);
    code = code == ERROR_NONE ? compute(database, &computed, error) : code;
    if (code == ERROR_NONE && computed != stored) {
        return error_set(
            error, ERROR_CORRUPT,
            "%s is corrupt: its tables do not match their checksum; see docs/corruption.md",
            database->path);
    }
    return code;
}

/* ---- transactions ---- */

static uint64_t hash_changed_row(struct checksum_transaction *transaction, sqlite3 *handle,
                                 const char *table,
                                 int (*get_column)(sqlite3 *, int, sqlite3_value **)) {
    uint64_t hash = digest_bytes(0, slice_of(table));
    for (int i = 0; i < sqlite3_preupdate_count(handle) && transaction->rc == SQLITE_OK; i++) {
        sqlite3_value *value = NULL;
        transaction->rc = get_column(handle, i, &value);
        hash = transaction->rc == SQLITE_OK ? hash_column(hash, value) : hash;
    }
    return hash;
}

static void on_change(void *data, sqlite3 *handle, int operation, const char *schema,
                      const char *table, sqlite3_int64 old_rowid, sqlite3_int64 new_rowid) {
    struct checksum_transaction *transaction = data;
    (void)schema;
    (void)old_rowid;
    (void)new_rowid;
    if (!is_covered(table)) {
        return;
    }
    if (operation != SQLITE_INSERT) {
        transaction->difference -=
            hash_changed_row(transaction, handle, table, sqlite3_preupdate_old);
    }
    if (operation != SQLITE_DELETE) {
        transaction->difference +=
            hash_changed_row(transaction, handle, table, sqlite3_preupdate_new);
    }
}

enum error_code checksum_begin(const struct database *database,
                               struct checksum_transaction *transaction, struct error *error) {
    *transaction = (struct checksum_transaction){.rc = SQLITE_OK};
    enum error_code code = database_execute(database, "BEGIN IMMEDIATE", error);
    code = code == ERROR_NONE
               ? database_has_table(database, "checksum", &transaction->has_checksum, error)
               : code;
    if (code != ERROR_NONE || !transaction->has_checksum) {
        return code;
    }
    /* The hook does not report schema changes, so the schema is hashed before and after. */
    uint64_t schema = 0;
    int rc = add_schema(database->handle, &schema);
    transaction->difference -= schema;
    (void)sqlite3_preupdate_hook(database->handle, on_change, transaction);
    return rc == SQLITE_OK ? ERROR_NONE : database_error(database, rc, error);
}

static enum error_code apply_difference(const struct database *database,
                                        struct checksum_transaction *transaction,
                                        struct error *error) {
    uint64_t sum = 0;
    int rc = transaction->rc == SQLITE_OK ? add_schema(database->handle, &transaction->difference)
                                          : transaction->rc;
    enum error_code code =
        rc == SQLITE_OK ? load(database, &sum, error) : database_error(database, rc, error);
    return code == ERROR_NONE ? store(database, sum + transaction->difference, error) : code;
}

enum error_code checksum_end_transaction(const struct database *database,
                                         struct checksum_transaction *transaction,
                                         struct error *error) {
    (void)sqlite3_preupdate_hook(database->handle, NULL, NULL);
    enum error_code code =
        transaction->has_checksum ? apply_difference(database, transaction, error) : ERROR_NONE;
    return code == ERROR_NONE ? database_execute(database, "COMMIT", error) : code;
}

void checksum_roll_back(const struct database *database) {
    (void)sqlite3_preupdate_hook(database->handle, NULL, NULL);
    if (!sqlite3_get_autocommit(database->handle)) {
        (void)database_execute(database, "ROLLBACK", NULL);
    }
}
