/* The list of files in the shard's own database.
 *
 * Numbers are those of files, runs, values and clears that were given last: none is given twice
 * while something on disk may mean the old one. */
#include <stdlib.h>

#include "base/assert.h"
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

static uint64_t column(sqlite3_stmt *statement, int at) {
    return (uint64_t)sqlite3_column_int64(statement, at);
}

static void bind(sqlite3_stmt *statement, int at, uint64_t number) {
    (void)sqlite3_bind_int64(statement, at, (int64_t)number);
}

/* ---- loading ---- */

/* Takes one row of a table. */
typedef enum error_code (*take_fn)(struct rows *rows, sqlite3_stmt *row, struct error *error);

static enum error_code take_numbers(struct rows *rows, sqlite3_stmt *row, struct error *error) {
    (void)error;
    rows->last_file = column(row, 0);
    rows->last_run = column(row, 1);
    rows->last_value = column(row, 2);
    rows->clears.number = column(row, 3);
    return ERROR_NONE;
}

static enum error_code take_shrunk(struct rows *rows, sqlite3_stmt *row, struct error *error) {
    (void)error;
    rows->shrunk_bytes = sqlite3_column_int64(row, 0);
    return ERROR_NONE;
}

static enum error_code take_part(struct rows *rows, sqlite3_stmt *row, struct error *error) {
    struct row_file *file;
    enum error_code code =
        rows_open_file(rows, column(row, 2), column(row, 3), column(row, 5) != 0, &file, error);
    if (code == ERROR_NONE) {
        const void *start = sqlite3_column_blob(row, 1);
        size_t size = start != NULL ? (size_t)sqlite3_column_bytes(row, 1) : 0;
        file->clears = column(row, 4);
        row_list_add_part(rows->list, file, column(row, 0), slice_make(start, size));
    }
    return code;
}

static enum error_code take_values(struct rows *rows, sqlite3_stmt *row, struct error *error) {
    struct value_about about = {.first = column(row, 0),
                                .last = column(row, 1),
                                .salt = column(row, 3),
                                .value_bytes = column(row, 4)};
    struct row_file *file = rows_value_file_new(column(row, 2), about);
    row_list_add_values(rows->list, file);
    return rows_open_values(rows, file, error);
}

static enum error_code take_dead(struct rows *rows, sqlite3_stmt *row, struct error *error) {
    (void)error;
    row_list_add_dead(rows->list,
                      (struct dead_value){.number = column(row, 0), .bytes = column(row, 1)});
    return ERROR_NONE;
}

static enum error_code take_clear(struct rows *rows, sqlite3_stmt *row, struct error *error) {
    (void)error;
    clears_add(&rows->clears, (struct clear){.project = column(row, 0),
                                             .epoch = column(row, 1),
                                             .number = column(row, 2),
                                             .bytes = column(row, 3)});
    return ERROR_NONE;
}

static enum error_code load_table(struct rows *rows, const char *sql, take_fn take,
                                  struct error *error) {
    sqlite3_stmt *statement = sealed_prepare(&rows->shard, sql, error);
    if (statement == NULL) {
        return rows->shard.failed;
    }
    enum error_code code = ERROR_NONE;
    int rc;
    while ((rc = sqlite3_step(statement)) == SQLITE_ROW && code == ERROR_NONE) {
        code = take(rows, statement, error);
    }
    if (code == ERROR_NONE && rc != SQLITE_DONE) {
        code = database_error(&rows->shard, rc, error);
    }
    sqlite3_finalize(statement);
    return code;
}

enum error_code list_table_load(struct rows *rows, struct error *error) {
    static const struct {
        const char *sql;
        take_fn take;
    } tables[] = {
        {"SELECT file, run, value, clears FROM row_numbers", take_numbers},
        {"SELECT run, start, file, salt, clears, run = (SELECT min(run) FROM row_parts)"
         " FROM row_parts ORDER BY run DESC",
         take_part},
        {"SELECT first, last, file, salt, bytes FROM row_values ORDER BY first", take_values},
        {"SELECT value, bytes FROM row_dead", take_dead},
        {"SELECT bytes FROM row_shrunk", take_shrunk},
        {"SELECT project, epoch, number, bytes FROM row_clears", take_clear},
    };
    enum error_code code = database_execute(&rows->shard, schema, error);
    for (size_t i = 0; i < sizeof tables / sizeof tables[0] && code == ERROR_NONE; i++) {
        code = load_table(rows, tables[i].sql, tables[i].take, error);
    }
    row_list_settle(rows->list);
    return code;
}

/* ---- saving ---- */

static enum error_code save_numbers(struct rows *rows, struct error *error) {
    sqlite3_stmt *put = sealed_prepare(
        &rows->shard, "INSERT OR REPLACE INTO row_numbers VALUES (1, ?1, ?2, ?3, ?4)", error);
    if (put == NULL) {
        return rows->shard.failed;
    }
    pthread_mutex_lock(
        &rows->lock); /* a merge may take some meanwhile, which the list knows none of */
    bind(put, 1, rows->last_file);
    bind(put, 2, rows->last_run);
    bind(put, 3, rows->last_value);
    pthread_mutex_unlock(&rows->lock);
    bind(put, 4,
         rows->leaving_clears.number > rows->clears.number ? rows->leaving_clears.number
                                                           : rows->clears.number);
    enum error_code code = sealed_run(&rows->shard, put, error);
    sqlite3_finalize(put);
    return code;
}

static enum error_code save_shrunk(struct rows *rows, struct error *error) {
    sqlite3_stmt *put =
        sealed_prepare(&rows->shard, "INSERT OR REPLACE INTO row_shrunk VALUES (1, ?1)", error);
    if (put == NULL) {
        return rows->shard.failed;
    }
    int64_t leaving = rows->is_committing ? rows->cache.leaving_shrunk_bytes : 0;
    pthread_mutex_lock(&rows->lock);
    (void)sqlite3_bind_int64(put, 1, rows->shrunk_bytes + leaving);
    pthread_mutex_unlock(&rows->lock);
    enum error_code code = sealed_run(&rows->shard, put, error);
    sqlite3_finalize(put);
    return code;
}

/* Whether `list` has the same row. Opening a legacy file may have computed its checksum. */
static bool has_part(const struct row_list *list, const struct row_part *part) {
    const struct row_part *found = list->n_parts > 0 ? bsearch(part, list->parts, list->n_parts,
                                                               sizeof *part, row_part_compare)
                                                     : NULL;
    return found != NULL && found->file == part->file && part->file->number != OLD_FORM;
}

/* The table holds rows->list, and only the difference to `list` is written. */
static enum error_code delete_parts(struct rows *rows, const struct row_list *list,
                                    struct error *error) {
    const struct row_list *old = rows->list;
    sqlite3_stmt *part =
        sealed_prepare(&rows->shard, "DELETE FROM row_parts WHERE run = ?1 AND start = ?2", error);
    enum error_code code = part != NULL ? ERROR_NONE : rows->shard.failed;
    for (unsigned i = 0; i < old->n_parts && code == ERROR_NONE; i++) {
        if (!has_part(list, &old->parts[i])) {
            code = sealed_put(&rows->shard, part, old->parts[i].run,
                              buffer_slice(&old->parts[i].from), error);
        }
    }
    sqlite3_finalize(part);
    return code;
}

static enum error_code save_parts(struct rows *rows, const struct row_list *list,
                                  struct error *error) {
    sqlite3_stmt *put =
        sealed_prepare(&rows->shard, "INSERT INTO row_parts VALUES (?1, ?2, ?3, ?4, ?5)", error);
    enum error_code code = put != NULL ? ERROR_NONE : rows->shard.failed;
    for (unsigned i = 0; i < list->n_parts && code == ERROR_NONE; i++) {
        const struct row_part *part = &list->parts[i];
        if (has_part(rows->list, part)) {
            continue;
        }
        bind(put, 3, part->file->number);
        bind(put, 4, part->file->rows.about.salt);
        bind(put, 5, part->file->clears);
        code = sealed_put(&rows->shard, put, part->run, buffer_slice(&part->from), error);
    }
    sqlite3_finalize(put);
    return code;
}

static enum error_code insert_values(struct rows *rows, const struct list_change *change,
                                     struct error *error) {
    sqlite3_stmt *put =
        sealed_prepare(&rows->shard, "INSERT INTO row_values VALUES (?1, ?2, ?3, ?4, ?5)", error);
    enum error_code code = put != NULL ? ERROR_NONE : rows->shard.failed;
    for (unsigned i = 0; i < change->n_values && code == ERROR_NONE; i++) {
        const struct row_file *file = change->values[i];
        bind(put, 1, file->values.first);
        bind(put, 2, file->values.last);
        bind(put, 3, file->number);
        bind(put, 4, file->values.salt);
        bind(put, 5, file->values.value_bytes);
        code = sealed_run(&rows->shard, put, error);
    }
    sqlite3_finalize(put);
    return code;
}

static enum error_code delete_replaced(struct rows *rows, const struct list_change *change,
                                       const char *sql, struct error *error) {
    sqlite3_stmt *drop = sealed_prepare(&rows->shard, sql, error);
    enum error_code code = drop != NULL ? ERROR_NONE : rows->shard.failed;
    for (unsigned i = 0; i < change->n_replaced && code == ERROR_NONE; i++) {
        bind(drop, 1, change->replaced[i].first);
        bind(drop, 2, change->replaced[i].last);
        code = sealed_run(&rows->shard, drop, error);
    }
    sqlite3_finalize(drop);
    return code;
}

/* A value is reported once for each row that referred to it. This function sets the number of a
 * repeated report to 0, which belongs to no file, so that the value counts as garbage only once. */
static enum error_code insert_dead(struct rows *rows, const struct row_list *list,
                                   struct dead_value *dead, size_t n, struct error *error) {
    sqlite3_stmt *put =
        sealed_prepare(&rows->shard, "INSERT OR IGNORE INTO row_dead VALUES (?1, ?2)", error);
    enum error_code code = put != NULL ? ERROR_NONE : rows->shard.failed;
    for (size_t i = 0; i < n && code == ERROR_NONE; i++) {
        if (row_list_value_file(list, dead[i].number) == NULL) {
            continue;
        }
        bind(put, 1, dead[i].number);
        bind(put, 2, dead[i].bytes);
        code = sealed_run(&rows->shard, put, error);
        if (code == ERROR_NONE && sqlite3_changes(rows->shard.handle) == 0) {
            dead[i].number = 0;
        }
    }
    sqlite3_finalize(put);
    return code;
}

static enum error_code save_merged_values(struct rows *rows, const struct row_list *list,
                                          struct list_change *merged, struct error *error) {
    static const char files[] = "DELETE FROM row_values WHERE first BETWEEN ?1 AND ?2";
    static const char garbage[] = "DELETE FROM row_dead WHERE value BETWEEN ?1 AND ?2";
    enum error_code code = delete_replaced(rows, merged, files, error);
    code = code == ERROR_NONE ? delete_replaced(rows, merged, garbage, error) : code;
    code = code == ERROR_NONE ? insert_values(rows, merged, error) : code;
    return code == ERROR_NONE ? insert_dead(rows, list, dead_values(&merged->dead),
                                            dead_count(&merged->dead), error)
                              : code;
}

static enum error_code save_clears(struct rows *rows, const struct clears *clears,
                                   struct error *error) {
    sqlite3_stmt *put = sealed_prepare(
        &rows->shard,
        "INSERT INTO row_clears VALUES (?1, ?2, ?3, ?4) ON CONFLICT (project) DO UPDATE SET "
        "epoch = max(epoch, ?2), number = max(number, ?3), bytes = bytes + ?4",
        error);
    enum error_code code = put != NULL ? ERROR_NONE : rows->shard.failed;
    for (size_t i = 0; i < clears->n && code == ERROR_NONE; i++) {
        bind(put, 1, clears->items[i].project);
        bind(put, 2, clears->items[i].epoch);
        bind(put, 3, clears->items[i].number);
        bind(put, 4, clears->items[i].bytes);
        code = sealed_run(&rows->shard, put, error);
    }
    sqlite3_finalize(put);
    return code;
}

enum error_code list_table_save(struct rows *rows, const struct row_list *list,
                                struct list_change *merged, struct error *error) {
    enum error_code code = save_numbers(rows, error);
    code = code == ERROR_NONE ? save_shrunk(rows, error) : code;
    code = code == ERROR_NONE ? delete_parts(rows, list, error) : code;
    code = code == ERROR_NONE ? save_parts(rows, list, error) : code;
    code = code == ERROR_NONE ? insert_values(rows, &rows->written, error) : code;
    code =
        code == ERROR_NONE && merged != NULL ? save_merged_values(rows, list, merged, error) : code;
    if (code == ERROR_NONE && rows->clears_changed) {
        code = database_execute(&rows->shard, "DELETE FROM row_clears", error);
        code = code == ERROR_NONE ? save_clears(rows, &rows->clears, error) : code;
    }
    return code == ERROR_NONE ? save_clears(rows, &rows->leaving_clears, error) : code;
}
