/* Loads and saves the manifest, which consists of tables in the shard's database. It also stores
 * the last file, run, value and clear numbers, so that none is reused while anything on disk may
 * refer to it. Runs on the owner's thread. */
#include <stdlib.h>

#include "node/lsm/lsm_internal.h"

static const char schema[] =
    "BEGIN;"
    "CREATE TABLE IF NOT EXISTS row_numbers (id INTEGER PRIMARY KEY, file INTEGER NOT NULL,"
    " run INTEGER NOT NULL, value INTEGER NOT NULL, clears INTEGER NOT NULL);"
    "CREATE TABLE IF NOT EXISTS row_parts (run INTEGER NOT NULL, start BLOB NOT NULL,"
    " file INTEGER NOT NULL, salt INTEGER NOT NULL, clears INTEGER NOT NULL,"
    " PRIMARY KEY (run, start)) WITHOUT ROWID;"
    "CREATE TABLE IF NOT EXISTS row_values (first INTEGER PRIMARY KEY, last INTEGER NOT NULL,"
    " file INTEGER NOT NULL, salt INTEGER NOT NULL, bytes INTEGER NOT NULL);"
    "CREATE TABLE IF NOT EXISTS row_dead (value INTEGER PRIMARY KEY, bytes INTEGER NOT NULL);"
    "CREATE TABLE IF NOT EXISTS row_shrunk (id INTEGER PRIMARY KEY, bytes INTEGER NOT NULL);"
    "CREATE TABLE IF NOT EXISTS row_clears (project INTEGER PRIMARY KEY, epoch INTEGER NOT NULL,"
    " number INTEGER NOT NULL, bytes INTEGER NOT NULL);"
    "COMMIT";

static void bind(sqlite3_stmt *statement, int at, uint64_t number) {
    (void)sqlite3_bind_int64(statement, at, (int64_t)number);
}

/* ---- loading ---- */

/* Loads one row of a manifest table. */
typedef enum error_code (*load_row_fn)(struct lsm *lsm, sqlite3_stmt *row, struct error *error);

static enum error_code load_counters(struct lsm *lsm, sqlite3_stmt *row, struct error *error) {
    (void)error;
    lsm->last_file = database_column_u64(row, 0);
    lsm->last_run = database_column_u64(row, 1);
    lsm->last_value = database_column_u64(row, 2);
    lsm->clears.number = database_column_u64(row, 3);
    return ERROR_NONE;
}

static enum error_code load_shrunk_bytes(struct lsm *lsm, sqlite3_stmt *row, struct error *error) {
    (void)error;
    lsm->shrunk_bytes = sqlite3_column_int64(row, 0);
    return ERROR_NONE;
}

static enum error_code load_sstable(struct lsm *lsm, sqlite3_stmt *row, struct error *error) {
    struct lsm_file *file;
    enum error_code code =
        lsm_open_sstable(lsm, database_column_u64(row, 2), database_column_u64(row, 3),
                         database_column_u64(row, 5) != 0, &file, error);
    if (code == ERROR_NONE) {
        file->clears = database_column_u64(row, 4);
        version_add_part(lsm->current, file, database_column_u64(row, 0), database_column(row, 1));
    }
    return code;
}

static enum error_code load_blob_file(struct lsm *lsm, sqlite3_stmt *row, struct error *error) {
    struct blob_file_meta meta = {.first = database_column_u64(row, 0),
                                  .last = database_column_u64(row, 1),
                                  .salt = database_column_u64(row, 3),
                                  .value_bytes = database_column_u64(row, 4)};
    struct lsm_file *file = lsm_blob_file_new(database_column_u64(row, 2), meta);
    version_add_blob_file(lsm->current, file);
    return lsm_open_blob_file(lsm, file, error);
}

static enum error_code load_dead_value(struct lsm *lsm, sqlite3_stmt *row, struct error *error) {
    (void)error;
    version_add_dead(lsm->current, (struct dead_value){.number = database_column_u64(row, 0),
                                                       .bytes = database_column_u64(row, 1)});
    return ERROR_NONE;
}

static enum error_code load_clear(struct lsm *lsm, sqlite3_stmt *row, struct error *error) {
    (void)error;
    clears_add(&lsm->clears, (struct clear){.project = database_column_u64(row, 0),
                                            .epoch = database_column_u64(row, 1),
                                            .number = database_column_u64(row, 2),
                                            .bytes = database_column_u64(row, 3)});
    return ERROR_NONE;
}

static enum error_code load_table(struct lsm *lsm, const char *sql, load_row_fn take,
                                  struct error *error) {
    sqlite3_stmt *statement = immutable_db_prepare(&lsm->shard, sql, error);
    if (statement == NULL) {
        return lsm->shard.failed;
    }
    enum error_code code = ERROR_NONE;
    int rc;
    while ((rc = sqlite3_step(statement)) == SQLITE_ROW && code == ERROR_NONE) {
        code = take(lsm, statement, error);
    }
    if (code == ERROR_NONE && rc != SQLITE_DONE) {
        code = database_error(&lsm->shard, rc, error);
    }
    sqlite3_finalize(statement);
    return code;
}

enum error_code manifest_load(struct lsm *lsm, struct error *error) {
    static const struct {
        const char *sql;
        load_row_fn take;
    } tables[] = {
        {"SELECT file, run, value, clears FROM row_numbers", load_counters},
        {"SELECT run, start, file, salt, clears, run = (SELECT min(run) FROM row_parts)"
         " FROM row_parts ORDER BY run DESC",
         load_sstable},
        {"SELECT first, last, file, salt, bytes FROM row_values ORDER BY first", load_blob_file},
        {"SELECT value, bytes FROM row_dead", load_dead_value},
        {"SELECT bytes FROM row_shrunk", load_shrunk_bytes},
        {"SELECT project, epoch, number, bytes FROM row_clears", load_clear},
    };
    enum error_code code =
        lsm->options.only_reads ? ERROR_NONE : database_execute(&lsm->shard, schema, error);
    for (size_t i = 0; i < sizeof tables / sizeof tables[0] && code == ERROR_NONE; i++) {
        code = load_table(lsm, tables[i].sql, tables[i].take, error);
    }
    version_finish(lsm->current);
    return code;
}

/* ---- saving ---- */

static enum error_code save_numbers(struct lsm *lsm, struct error *error) {
    sqlite3_stmt *put = immutable_db_prepare(
        &lsm->shard, "INSERT OR REPLACE INTO row_numbers VALUES (1, ?1, ?2, ?3, ?4)", error);
    if (put == NULL) {
        return lsm->shard.failed;
    }
    pthread_mutex_lock(&lsm->lock); /* Compaction may take more numbers meanwhile. */
    bind(put, 1, lsm->last_file);
    bind(put, 2, lsm->last_run);
    bind(put, 3, lsm->last_value);
    pthread_mutex_unlock(&lsm->lock);
    bind(put, 4,
         lsm->frozen_clears.number > lsm->clears.number ? lsm->frozen_clears.number
                                                        : lsm->clears.number);
    enum error_code code = immutable_db_run(&lsm->shard, put, error);
    sqlite3_finalize(put);
    return code;
}

static enum error_code save_shrunk(struct lsm *lsm, struct error *error) {
    sqlite3_stmt *put = immutable_db_prepare(
        &lsm->shard, "INSERT OR REPLACE INTO row_shrunk VALUES (1, ?1)", error);
    if (put == NULL) {
        return lsm->shard.failed;
    }
    int64_t frozen = lsm->is_flushing ? lsm->memtable.frozen_shrunk_bytes : 0;
    pthread_mutex_lock(&lsm->lock);
    (void)sqlite3_bind_int64(put, 1, lsm->shrunk_bytes + frozen);
    pthread_mutex_unlock(&lsm->lock);
    enum error_code code = immutable_db_run(&lsm->shard, put, error);
    sqlite3_finalize(put);
    return code;
}

/* Whether `version` has the same row. Opening a legacy file may have computed its checksum. */
static bool has_part(const struct lsm_version *version, const struct run_part *part) {
    const struct run_part *found =
        version->n_parts > 0
            ? bsearch(part, version->parts, version->n_parts, sizeof *part, run_part_compare)
            : NULL;
    return found != NULL && found->file == part->file && part->file->number != LEGACY_FILE;
}

/* The table holds lsm->current, and only the difference to `version` is written. */
static enum error_code delete_parts(struct lsm *lsm, const struct lsm_version *version,
                                    struct error *error) {
    const struct lsm_version *old = lsm->current;
    sqlite3_stmt *part = immutable_db_prepare(
        &lsm->shard, "DELETE FROM row_parts WHERE run = ?1 AND start = ?2", error);
    enum error_code code = part != NULL ? ERROR_NONE : lsm->shard.failed;
    for (unsigned i = 0; i < old->n_parts && code == ERROR_NONE; i++) {
        if (!has_part(version, &old->parts[i])) {
            code = immutable_db_put(&lsm->shard, part, old->parts[i].run,
                                    buffer_slice(&old->parts[i].from), error);
        }
    }
    sqlite3_finalize(part);
    return code;
}

static enum error_code save_parts(struct lsm *lsm, const struct lsm_version *version,
                                  struct error *error) {
    sqlite3_stmt *put = immutable_db_prepare(
        &lsm->shard, "INSERT INTO row_parts VALUES (?1, ?2, ?3, ?4, ?5)", error);
    enum error_code code = put != NULL ? ERROR_NONE : lsm->shard.failed;
    for (unsigned i = 0; i < version->n_parts && code == ERROR_NONE; i++) {
        const struct run_part *part = &version->parts[i];
        if (has_part(lsm->current, part)) {
            continue;
        }
        bind(put, 3, part->file->number);
        bind(put, 4, part->file->sstable.meta.salt);
        bind(put, 5, part->file->clears);
        code = immutable_db_put(&lsm->shard, put, part->run, buffer_slice(&part->from), error);
    }
    sqlite3_finalize(put);
    return code;
}

static enum error_code insert_values(struct lsm *lsm, const struct version_edit *edit,
                                     struct error *error) {
    sqlite3_stmt *put = immutable_db_prepare(
        &lsm->shard, "INSERT INTO row_values VALUES (?1, ?2, ?3, ?4, ?5)", error);
    enum error_code code = put != NULL ? ERROR_NONE : lsm->shard.failed;
    for (unsigned i = 0; i < edit->n_values && code == ERROR_NONE; i++) {
        const struct lsm_file *file = edit->values[i];
        bind(put, 1, file->values.first);
        bind(put, 2, file->values.last);
        bind(put, 3, file->number);
        bind(put, 4, file->values.salt);
        bind(put, 5, file->values.value_bytes);
        code = immutable_db_run(&lsm->shard, put, error);
    }
    sqlite3_finalize(put);
    return code;
}

static enum error_code delete_replaced(struct lsm *lsm, const struct version_edit *edit,
                                       const char *sql, struct error *error) {
    sqlite3_stmt *drop = immutable_db_prepare(&lsm->shard, sql, error);
    enum error_code code = drop != NULL ? ERROR_NONE : lsm->shard.failed;
    for (unsigned i = 0; i < edit->n_replaced && code == ERROR_NONE; i++) {
        bind(drop, 1, edit->replaced[i].first);
        bind(drop, 2, edit->replaced[i].last);
        code = immutable_db_run(&lsm->shard, drop, error);
    }
    sqlite3_finalize(drop);
    return code;
}

/* A value is reported once for each row that referred to it. This function sets the number of a
 * repeated report to 0, which belongs to no file, so that the value counts as garbage only once. */
static enum error_code insert_dead(struct lsm *lsm, const struct lsm_version *version,
                                   struct dead_value *dead, size_t n, struct error *error) {
    sqlite3_stmt *put =
        immutable_db_prepare(&lsm->shard, "INSERT OR IGNORE INTO row_dead VALUES (?1, ?2)", error);
    enum error_code code = put != NULL ? ERROR_NONE : lsm->shard.failed;
    for (size_t i = 0; i < n && code == ERROR_NONE; i++) {
        if (version_blob_file(version, dead[i].number) == NULL) {
            continue;
        }
        bind(put, 1, dead[i].number);
        bind(put, 2, dead[i].bytes);
        code = immutable_db_run(&lsm->shard, put, error);
        if (code == ERROR_NONE && sqlite3_changes(lsm->shard.handle) == 0) {
            dead[i].number = 0;
        }
    }
    sqlite3_finalize(put);
    return code;
}

static enum error_code save_compacted_blobs(struct lsm *lsm, const struct lsm_version *version,
                                            struct version_edit *compacted, struct error *error) {
    static const char files[] = "DELETE FROM row_values WHERE first BETWEEN ?1 AND ?2";
    static const char garbage[] = "DELETE FROM row_dead WHERE value BETWEEN ?1 AND ?2";
    enum error_code code = delete_replaced(lsm, compacted, files, error);
    code = code == ERROR_NONE ? delete_replaced(lsm, compacted, garbage, error) : code;
    code = code == ERROR_NONE ? insert_values(lsm, compacted, error) : code;
    return code == ERROR_NONE ? insert_dead(lsm, version, dead_values(&compacted->dead),
                                            dead_count(&compacted->dead), error)
                              : code;
}

static enum error_code save_clears(struct lsm *lsm, const struct clears *clears,
                                   struct error *error) {
    sqlite3_stmt *put = immutable_db_prepare(
        &lsm->shard,
        "INSERT INTO row_clears VALUES (?1, ?2, ?3, ?4) ON CONFLICT (project) DO UPDATE SET "
        "epoch = max(epoch, ?2), number = max(number, ?3), bytes = bytes + ?4",
        error);
    enum error_code code = put != NULL ? ERROR_NONE : lsm->shard.failed;
    for (size_t i = 0; i < clears->n && code == ERROR_NONE; i++) {
        bind(put, 1, clears->items[i].project);
        bind(put, 2, clears->items[i].epoch);
        bind(put, 3, clears->items[i].number);
        bind(put, 4, clears->items[i].bytes);
        code = immutable_db_run(&lsm->shard, put, error);
    }
    sqlite3_finalize(put);
    return code;
}

enum error_code manifest_save(struct lsm *lsm, const struct lsm_version *version,
                              struct version_edit *compacted, struct error *error) {
    enum error_code code = save_numbers(lsm, error);
    code = code == ERROR_NONE ? save_shrunk(lsm, error) : code;
    code = code == ERROR_NONE ? delete_parts(lsm, version, error) : code;
    code = code == ERROR_NONE ? save_parts(lsm, version, error) : code;
    code = code == ERROR_NONE ? insert_values(lsm, &lsm->written, error) : code;
    code = code == ERROR_NONE && compacted != NULL
               ? save_compacted_blobs(lsm, version, compacted, error)
               : code;
    if (code == ERROR_NONE && lsm->clears_changed) {
        code = database_execute(&lsm->shard, "DELETE FROM row_clears", error);
        code = code == ERROR_NONE ? save_clears(lsm, &lsm->clears, error) : code;
    }
    return code == ERROR_NONE ? save_clears(lsm, &lsm->frozen_clears, error) : code;
}
