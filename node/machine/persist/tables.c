#include "node/machine/persist/tables.h"

#include <pthread.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/codec/state.h"
#include "node/machine/persist/wal_rewrite.h"

enum {
    /* Another process that opens, reads or closes the database has some locks for a moment. */
    BUSY_TIMEOUT_MS = 10000,
    APPLICATION_ID = 0x494b5653, /* "IKVS", invoke-kv shard */
    FORMAT_OF_LEVEL_0 = 1,       /* a legacy file's format is this plus its feature level */
    FORMAT_WITHOUT_ROWS = 4,
    FORMAT_WITH_CHECKSUM = 5
};

static const char schema[] =
    "CREATE TABLE meta (id INTEGER PRIMARY KEY, cluster TEXT NOT NULL, shard INTEGER NOT NULL,"
    " applied_index INTEGER NOT NULL, applied_term INTEGER NOT NULL, clock INTEGER NOT NULL,"
    " digest INTEGER NOT NULL, keys INTEGER NOT NULL, used_bytes INTEGER NOT NULL,"
    " config_index INTEGER NOT NULL, config BLOB NOT NULL, last_project INTEGER NOT NULL,"
    " wall_offset INTEGER NOT NULL);"
    "CREATE TABLE projects (id INTEGER PRIMARY KEY, name BLOB NOT NULL, epoch INTEGER NOT NULL,"
    " quota INTEGER NOT NULL, used_bytes INTEGER NOT NULL, keys INTEGER NOT NULL,"
    " digest INTEGER NOT NULL);"
    "CREATE TABLE tokens (project INTEGER NOT NULL, id INTEGER NOT NULL, access INTEGER NOT NULL,"
    " created INTEGER NOT NULL, expires_at INTEGER NOT NULL, salt BLOB NOT NULL,"
    " hash BLOB NOT NULL, PRIMARY KEY (project, id)) WITHOUT ROWID;"
    "CREATE TABLE once_sessions (number INTEGER PRIMARY KEY, id BLOB NOT NULL,"
    " ttl INTEGER NOT NULL, expires_at INTEGER NOT NULL, low INTEGER NOT NULL);"
    "CREATE TABLE once_results (id INTEGER PRIMARY KEY, session INTEGER NOT NULL,"
    " chunk INTEGER NOT NULL, results BLOB NOT NULL);";

static const char *const statement_sql[STATEMENT_COUNT] = {
#define STATEMENT_SQL(symbol, sql) sql,
    STATEMENT_LIST(STATEMENT_SQL)
#undef STATEMENT_SQL
};

/* ---- opening ---- */

enum error_code tables_create(const struct database *database, const char *cluster, unsigned shard,
                              struct error *error) {
    char *sql =
        sqlite3_mprintf("%s PRAGMA application_id = %d;"
                        "INSERT INTO meta VALUES (1, %Q, %u, 0, 0, 0, 0, 0, 0, 0, x'', 0, 0)",
                        schema, APPLICATION_ID, cluster, shard);
    enum error_code code = sql == NULL ? database_error(database, SQLITE_NOMEM, error)
                                       : database_execute(database, sql, error);
    sqlite3_free(sql);
    return code;
}

static enum error_code create(const struct tables *tables, const struct tables_options *options,
                              struct error *error) {
    enum error_code code = database_execute(&tables->database, "BEGIN IMMEDIATE", error);
    if (code == ERROR_NONE) {
        code = tables_create(&tables->database, options->cluster, options->shard, error);
    }
    if (code == ERROR_NONE) {
        code = database_execute(&tables->database,
                                "CREATE TABLE form (level INTEGER NOT NULL);"
                                "INSERT INTO form VALUES (1); PRAGMA user_version = 4; COMMIT",
                                error);
    }
    return code;
}

/* SQLite's allocation statistics use a process-wide mutex, on which the workers would contend. */
static void configure_sqlite(void) {
    (void)sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0);
}

static enum error_code refuse_version(const struct tables *tables, int64_t format, int64_t level,
                                      unsigned level_max, struct error *error) {
    return error_set(error, ERROR_VERSION,
                     "%s has format %lld and feature level %lld, but this release supports formats "
                     "2 to %d and levels up to %u; start the release that wrote it",
                     tables->database.path, (long long)format, (long long)level,
                     FORMAT_WITH_CHECKSUM, level_max);
}

/* Validates and records the file's format and feature level. */
static enum error_code check_format(struct tables *tables, unsigned level_max,
                                    struct error *error) {
    const struct database *database = &tables->database;
    int64_t application_id = 0;
    int64_t format = 0;
    int64_t has_rows = 0;
    int64_t level = 0;
    enum error_code code =
        database_query(database, "PRAGMA application_id", &application_id, error);
    if (code == ERROR_NONE && application_id != APPLICATION_ID) {
        return error_set(error, ERROR_CORRUPT, "%s is not an invoke-kv shard database",
                         database->path);
    }
    if (code == ERROR_NONE) {
        code = database_query(database, "PRAGMA user_version", &format, error);
    }
    if (code == ERROR_NONE) {
        code = database_query(database, "SELECT count(*) FROM sqlite_schema WHERE name = 'kv'",
                              &has_rows, error);
    }
    level = format - FORMAT_OF_LEVEL_0;
    if (code == ERROR_NONE && has_rows == 0 &&
        (format == FORMAT_WITHOUT_ROWS || format == FORMAT_WITH_CHECKSUM)) {
        code = database_query(database, "SELECT level FROM form", &level, error);
    }
    /* The format number of a legacy single-file database only encodes its feature level. */
    bool is_known_format = has_rows != 0 || format <= FORMAT_WITH_CHECKSUM;
    if (code == ERROR_NONE && (level < 1 || level > level_max || !is_known_format)) {
        return refuse_version(tables, format, level, level_max, error);
    }
    tables->is_legacy = has_rows != 0;
    tables->level = (unsigned)level;
    return code;
}

/* The checksum comes first, so that a corrupt format number or level is not mistaken for that of
 * another release. */
enum error_code tables_verify(struct tables *tables, unsigned level_max, struct error *error) {
    const struct database *database = &tables->database;
    bool has_checksum = false;
    enum error_code code = database_check_header(database, error);
    code =
        code == ERROR_NONE ? database_has_table(database, "checksum", &has_checksum, error) : code;
    code = code == ERROR_NONE && has_checksum ? checksum_verify(database, error) : code;
    code = code == ERROR_NONE ? check_format(tables, level_max, error) : code;
    if (code == ERROR_NONE && !has_checksum && tables->level >= CHECKSUM_LEVEL) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: its checksum is missing; see docs/corruption.md",
                         database->path);
    }
    /* The checksum covers what a scan returns. Updates also rely on interior pages and the free
     * list, but a legacy file is never updated. */
    return code == ERROR_NONE && !tables->is_legacy ? database_check_pages(database, error) : code;
}

static enum error_code open_handle(struct tables *tables, const struct tables_options *options,
                                   struct error *error) {
    struct database *database = &tables->database;
    int rc = options->is_in_memory ? SQLITE_OK : wal_rewrite(options->path);
    if (rc == SQLITE_OK) {
        rc = sqlite3_open_v2(options->path, &database->handle,
                             SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX |
                                 SQLITE_OPEN_EXRESCODE,
                             options->is_in_memory ? "memdb" : NULL);
    }
    if (rc == SQLITE_OK) {
        (void)sqlite3_db_config(database->handle, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
        rc = sqlite3_busy_timeout(database->handle, BUSY_TIMEOUT_MS);
    }
    return rc == SQLITE_OK ? database_check_header(database, error)
                           : database_error(database, rc, error);
}

enum error_code tables_open(struct tables *tables, const struct tables_options *options,
                            struct error *error) {
    static pthread_once_t configured = PTHREAD_ONCE_INIT;
    pthread_once(&configured, configure_sqlite);
    *tables = (struct tables){.database = {.path = mem_strdup(options->path)}};
    int64_t n_tables = 0;
    enum error_code code = open_handle(tables, options, error);
    if (code == ERROR_NONE) {
        /* Transactions must be durable, because the files that they replace are then deleted. */
        code = database_execute(&tables->database,
                                "PRAGMA page_size = 4096; PRAGMA temp_store = MEMORY;"
                                "PRAGMA foreign_keys = OFF; PRAGMA trusted_schema = OFF;"
                                "PRAGMA cell_size_check = ON; PRAGMA synchronous = EXTRA;"
                                "PRAGMA auto_vacuum = INCREMENTAL;"
                                "PRAGMA journal_size_limit = 4194304",
                                error);
    }
    if (code == ERROR_NONE) {
        code = database_query(&tables->database, "SELECT count(*) FROM sqlite_schema", &n_tables,
                              error);
    }
    if (code == ERROR_NONE && n_tables == 0) {
        code = create(tables, options, error);
    }
    if (code == ERROR_NONE) {
        code = tables_verify(tables, options->level_max, error);
    }
    if (code == ERROR_NONE && !options->is_in_memory) {
        code = database_execute(&tables->database,
                                "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL", error);
    }
    if (code != ERROR_NONE) {
        tables_close(tables);
    }
    return code;
}

enum error_code tables_open_to_read(struct tables *tables, const char *path, unsigned level_max,
                                    struct error *error) {
    *tables = (struct tables){0};
    enum error_code code = database_open_immutable(&tables->database, path, NULL, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = tables_verify(tables, level_max, error);
    if (code != ERROR_NONE) {
        tables_close(tables);
    }
    return code;
}

void tables_close(struct tables *tables) {
    buffer_free(&tables->frozen);
    database_close(&tables->database);
    *tables = (struct tables){0};
}

/* ---- copying ---- */

/* Copies a table whose columns are the same on both sides. */
static enum error_code copy_table(const struct database *from, const struct database *to,
                                  const char *name, const char *placeholders, struct error *error) {
    sqlite3_stmt *get = NULL;
    sqlite3_stmt *put = NULL;
    char sql[96];
    snprintf(sql, sizeof sql, "SELECT * FROM %s", name);
    int rc = sqlite3_prepare_v2(from->handle, sql, -1, &get, NULL);
    snprintf(sql, sizeof sql, "INSERT INTO %s VALUES (%s)", name, placeholders);
    rc = rc == SQLITE_OK ? sqlite3_prepare_v2(to->handle, sql, -1, &put, NULL) : rc;
    int got = SQLITE_DONE;
    while (rc == SQLITE_OK && (got = sqlite3_step(get)) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(get) && rc == SQLITE_OK; i++) {
            rc = sqlite3_bind_value(put, i + 1, sqlite3_column_value(get, i));
        }
        if (rc == SQLITE_OK) {
            (void)sqlite3_step(put);
            rc = sqlite3_reset(put); /* returns the result of the step */
        }
    }
    sqlite3_finalize(get);
    sqlite3_finalize(put);
    if (rc == SQLITE_RANGE) { /* The source's schema has an extra column. */
        return database_error(from, SQLITE_CORRUPT, error);
    }
    return rc == SQLITE_OK && got == SQLITE_DONE
               ? ERROR_NONE
               : database_error(rc != SQLITE_OK ? to : from, rc != SQLITE_OK ? rc : got, error);
}

static enum error_code copy_optional(const struct database *from, const struct database *to,
                                     const char *name, enum statement make,
                                     const char *placeholders, struct error *error) {
    bool have;
    enum error_code code = database_has_table(from, name, &have, error);
    if (code != ERROR_NONE || !have) {
        return code;
    }
    code = database_execute(to, statement_sql[make], error);
    return code == ERROR_NONE ? copy_table(from, to, name, placeholders, error) : code;
}

enum error_code tables_copy(const struct database *from, const struct database *to,
                            struct error *error) {
    static const struct {
        const char *name;
        const char *placeholders;
    } tables[] = {{"meta", "?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13"},
                  {"projects", "?1, ?2, ?3, ?4, ?5, ?6, ?7"},
                  {"tokens", "?1, ?2, ?3, ?4, ?5, ?6, ?7"},
                  {"once_sessions", "?1, ?2, ?3, ?4, ?5"},
                  {"once_results", "?1, ?2, ?3, ?4"}};
    enum error_code code = database_execute(to, "DELETE FROM meta", error);
    for (size_t i = 0; i < sizeof tables / sizeof tables[0] && code == ERROR_NONE; i++) {
        code = copy_table(from, to, tables[i].name, tables[i].placeholders, error);
    }
    code = code == ERROR_NONE
               ? copy_optional(from, to, "replaced", STATEMENT_REPLACED_MAKE, "?1, ?2, ?3", error)
               : code;
    code = code == ERROR_NONE
               ? copy_optional(from, to, "expiring", STATEMENT_EXPIRING_MAKE, "?1, ?2, ?3", error)
               : code;
    code = code == ERROR_NONE
               ? copy_optional(from, to, "credits", STATEMENT_CREDITS_MAKE, "?1, ?2", error)
               : code;
    code = code == ERROR_NONE
               ? copy_optional(from, to, "settings", STATEMENT_SETTINGS_MAKE, "?1, ?2", error)
               : code;
    return code == ERROR_NONE
               ? copy_optional(from, to, "splits", STATEMENT_SPLITS_MAKE, "?1, ?2", error)
               : code;
}

enum error_code tables_copy_whole(const struct database *from, const char *path,
                                  struct error *error) {
    struct database to = {.path = mem_strdup(path)};
    int rc = sqlite3_open_v2(path, &to.handle,
                             SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX |
                                 SQLITE_OPEN_EXRESCODE,
                             NULL);
    rc = rc == SQLITE_OK ? sqlite3_exec(to.handle,
                                        "PRAGMA locking_mode = EXCLUSIVE;"
                                        "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF",
                                        NULL, NULL, NULL)
                         : rc;
    if (rc == SQLITE_OK) {
        sqlite3_backup *copy = sqlite3_backup_init(to.handle, "main", from->handle, "main");
        rc = copy != NULL ? sqlite3_backup_step(copy, -1) : SQLITE_NOMEM;
        (void)sqlite3_backup_finish(copy);
    }
    enum error_code code = rc == SQLITE_DONE ? ERROR_NONE : database_error(&to, rc, error);
    database_close(&to);
    return code;
}

/* ---- writing ---- */

void tables_freeze(struct tables *tables, struct buffer *queue) {
    ASSERT(tables->frozen.size == 0);
    buffer_free(&tables->frozen);
    tables->frozen = *queue;
    *queue = (struct buffer){0};
}

static enum error_code prepare_cached(struct tables *tables, enum statement statement,
                                      sqlite3_stmt **found, struct error *error) {
    sqlite3_stmt **slot = &tables->statements[statement];
    int rc = *slot != NULL ? SQLITE_OK
                           : sqlite3_prepare_v3(tables->database.handle, statement_sql[statement],
                                                -1, SQLITE_PREPARE_PERSISTENT, slot, NULL);
    *found = *slot;
    return rc == SQLITE_OK ? ERROR_NONE : database_error(&tables->database, rc, error);
}

/* Binding fails only for a wrong parameter number, a statement in use or a value beyond SQLite's
 * size limit, none of which depends on input. */
static void bind_next(sqlite3_stmt *statement, int at, struct reader *queued) {
    int rc;
    if (reader_u8(queued) != 0) {
        struct slice bytes = reader_bytes(queued);
        /* A NULL pointer would bind NULL instead of an empty blob. */
        rc = sqlite3_bind_blob64(statement, at, bytes.size > 0 ? (const void *)bytes.data : "",
                                 bytes.size, SQLITE_STATIC);
    } else {
        rc = sqlite3_bind_int64(statement, at, (int64_t)reader_u64(queued));
    }
    ASSERT(rc == SQLITE_OK);
}

enum error_code tables_write(struct tables *tables, struct error *error) {
    struct reader queued = reader_make(buffer_slice(&tables->frozen));
    enum error_code code = checksum_begin(&tables->database, &tables->transaction, error);
    while (code == ERROR_NONE && queued.rest.size > 0) {
        sqlite3_stmt *statement;
        code = prepare_cached(tables, reader_u8(&queued), &statement, error);
        int n_values = reader_u8(&queued);
        for (int i = 1; i <= n_values && code == ERROR_NONE; i++) {
            bind_next(statement, i, &queued);
        }
        int rc = code == ERROR_NONE ? sqlite3_step(statement) : SQLITE_DONE;
        code = rc == SQLITE_DONE ? code : database_error(&tables->database, rc, error);
        (void)sqlite3_reset(statement);
    }
    return code;
}

/* The format changes in the same transaction that stores the feature level. Until then, the
 * previous release can open and update the file. */
static enum error_code add_checksum_if_due(const struct database *database, struct error *error) {
    int64_t level = 0;
    enum error_code code = database_query(database, "SELECT level FROM form", &level, error);
    if (code != ERROR_NONE || level < CHECKSUM_LEVEL) {
        return code;
    }
    code = database_execute(database, "PRAGMA user_version = 5", error);
    return code == ERROR_NONE ? checksum_create(database, error) : code;
}

enum error_code tables_end_transaction(struct tables *tables, struct error *error) {
    enum error_code code = tables->transaction.has_checksum
                               ? ERROR_NONE
                               : add_checksum_if_due(&tables->database, error);
    code = code == ERROR_NONE
               ? checksum_end_transaction(&tables->database, &tables->transaction, error)
               : code;
    if (code == ERROR_NONE) {
        buffer_free(&tables->frozen);
    }
    return code;
}

void tables_roll_back(struct tables *tables, struct buffer *queue) {
    checksum_roll_back(&tables->database);
    buffer_append_slice(&tables->frozen, buffer_slice(queue));
    buffer_free(queue);
    *queue = tables->frozen;
    tables->frozen = (struct buffer){0};
}

/* ---- reading ---- */

enum error_code tables_step(struct tables *tables, enum statement statement, bool *has_row,
                            struct error *error) {
    sqlite3_stmt *reading;
    *has_row = false;
    enum error_code code = prepare_cached(tables, statement, &reading, error);
    if (code != ERROR_NONE) {
        return code;
    }
    int rc = sqlite3_step(reading);
    *has_row = rc == SQLITE_ROW;
    if (rc != SQLITE_ROW) {
        code = rc == SQLITE_DONE ? ERROR_NONE : database_error(&tables->database, rc, error);
        (void)sqlite3_reset(reading);
    }
    return code;
}

enum error_code tables_step_optional(struct tables *tables, const char *table,
                                     enum statement statement, bool *has_row, struct error *error) {
    *has_row = false;
    enum error_code code = database_has_table(&tables->database, table, has_row, error);
    return code == ERROR_NONE && *has_row ? tables_step(tables, statement, has_row, error) : code;
}

enum error_code tables_each(struct tables *tables, enum statement statement,
                            const char *(*visit)(void *data), void *data, struct error *error) {
    enum error_code code;
    bool has_row;
    while ((code = tables_step(tables, statement, &has_row, error)) == ERROR_NONE && has_row) {
        const char *problem = visit(data);
        if (problem != NULL) {
            tables_reset(tables, statement);
            return corruption_error(tables->database.path, problem, error);
        }
    }
    return code;
}

void tables_reset(struct tables *tables, enum statement statement) {
    (void)sqlite3_reset(tables->statements[statement]);
}

uint64_t tables_u64(const struct tables *tables, enum statement statement, int column) {
    return (uint64_t)sqlite3_column_int64(tables->statements[statement], column);
}

struct slice tables_bytes(const struct tables *tables, enum statement statement, int column) {
    return database_column(tables->statements[statement], column);
}

uint64_t tables_wal_bytes(const struct tables *tables) {
    sqlite3_file *wal = NULL;
    sqlite3_int64 size = 0;
    int rc =
        sqlite3_file_control(tables->database.handle, "main", SQLITE_FCNTL_JOURNAL_POINTER, &wal);
    bool is_open = rc == SQLITE_OK && wal != NULL && wal->pMethods != NULL;
    return is_open && wal->pMethods->xFileSize(wal, &size) == SQLITE_OK ? (uint64_t)size : 0;
}
