/* The rows of one commit, for whoever reads them while the shard goes on. */
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/iterator/merging_iterator.h"
#include "os/files.h"
#include "os/fs.h"

/* Rows of the old form whose key and value are longer together have the value in `large`, so that
 * many rows fit into a page; short values stay. */
enum { INLINE_MAX = 700, LARGE_MIN = 64 };

const char rows_old_form_schema[] =
    "CREATE TABLE kv (project INTEGER NOT NULL, epoch INTEGER NOT NULL, key BLOB NOT NULL,"
    " version INTEGER NOT NULL, expires_at INTEGER NOT NULL, hash INTEGER NOT NULL,"
    " size INTEGER NOT NULL, large INTEGER NOT NULL, value BLOB,"
    " PRIMARY KEY (project, epoch, key)) WITHOUT ROWID;"
    "CREATE INDEX kv_expiry ON kv (project, epoch, expires_at, key) WHERE expires_at > 0;"
    "CREATE TABLE large (id INTEGER PRIMARY KEY, value BLOB NOT NULL);"
    "CREATE TABLE garbage (project INTEGER NOT NULL, epoch INTEGER NOT NULL,"
    " PRIMARY KEY (project, epoch)) WITHOUT ROWID;";

struct rows_snapshot {
    struct rows *rows;
    struct row_list *list;
    struct clears clears;
    struct value_file *values; /* one for each blob file of the list, opened on first use */
};

struct rows_snapshot *rows_snapshot_take(struct rows *rows) {
    struct rows_snapshot *snapshot = mem_zalloc(1, sizeof *snapshot);
    snapshot->rows = rows;
    pthread_mutex_lock(&rows->lock);
    snapshot->list = rows->list;
    snapshot->list->refs++;
    snapshot->clears = clears_copy(&rows->clears);
    pthread_mutex_unlock(&rows->lock);
    return snapshot;
}

void rows_snapshot_release(struct rows_snapshot *snapshot) {
    struct rows *rows = snapshot->rows;
    struct row_file *gone = NULL;
    for (unsigned i = 0; snapshot->values != NULL && i < snapshot->list->n_values; i++) {
        value_close(&snapshot->values[i]);
    }
    pthread_mutex_lock(&rows->lock);
    row_list_unref(snapshot->list, &gone);
    pthread_mutex_unlock(&rows->lock);
    rows_bury(rows, gone);
    mem_free(snapshot->values);
    clears_free(&snapshot->clears);
    mem_free(snapshot);
}

static enum error_code read_value(struct rows_snapshot *snapshot, uint64_t number,
                                  struct buffer *value, struct error *error) {
    const struct row_list *list = snapshot->list;
    unsigned at = row_list_value_index(list, number);
    if (at == list->n_values) {
        return error_set(error, ERROR_CORRUPT, "%s: no file has value %llu", snapshot->rows->path,
                         (unsigned long long)number);
    }
    if (snapshot->values == NULL) {
        snapshot->values = mem_zalloc(list->n_values, sizeof *snapshot->values);
    }
    struct value_file *file = &snapshot->values[at];
    if (file->file.path == NULL) {
        char *path = rows_file_path(snapshot->rows, FILE_VALUES, list->values[at]->number);
        enum error_code code = value_open(file, path, list->values[at]->values.salt, error);
        mem_free(path);
        if (code != ERROR_NONE) {
            return code;
        }
        value_use_cache(file, snapshot->rows->options.files);
    }
    return value_read(file, number, value, error);
}

/* ---- the old form ---- */

struct exporter {
    struct database to;
    sqlite3_stmt *put_row;
    sqlite3_stmt *put_large;
    uint64_t n_large;
    uint64_t written; /* since the last write-back */
};

/* Rows of no project come first, with the numbers that they had there. */
static enum error_code export_result(struct exporter *exporter, struct slice key,
                                     struct slice value, struct error *error) {
    uint64_t number = __builtin_bswap64(bytes_get_u64(key.data));
    exporter->n_large = number > exporter->n_large ? number : exporter->n_large;
    return sealed_put(&exporter->to, exporter->put_large, number, value, error);
}

static void write_back(struct exporter *exporter, uint64_t bytes) {
    exporter->written += bytes;
    if (exporter->written >= THRESHOLD(PAGE_PIECE_BYTES)) {
        exporter->written = 0;
        files_write_back(exporter->to.path, true);
    }
}

static enum error_code export_row(struct exporter *exporter, const struct packed_row *packed,
                                  struct slice value, struct error *error) {
    struct row_place place = place_decode(packed->key);
    if (place.project == 0) {
        return export_result(exporter, place.key, value, error);
    }
    const struct row *row = &packed->row;
    sqlite3_stmt *put = exporter->put_row;
    bool is_large = value.size >= LARGE_MIN && place.key.size + value.size > INLINE_MAX;
    uint64_t large = is_large ? ++exporter->n_large : 0;
    const uint64_t numbers[] = {place.epoch, row->version, row->expires_at_ms,
                                row->hash,   row->size,    large};
    enum error_code code = ERROR_NONE;
    if (is_large) {
        code = sealed_put(&exporter->to, exporter->put_large, large, value, error);
        (void)sqlite3_bind_null(put, 9);
    } else {
        (void)sqlite3_bind_blob64(put, 9, value.size > 0 ? (const void *)value.data : "",
                                  value.size, SQLITE_STATIC);
    }
    for (int i = 0; i < 6; i++) {
        (void)sqlite3_bind_int64(put, i + 3, (int64_t)numbers[i]);
    }
    code =
        code == ERROR_NONE ? sealed_put(&exporter->to, put, place.project, place.key, error) : code;
    write_back(exporter, place.key.size + value.size);
    return code;
}

static enum error_code export_rows(struct rows_snapshot *snapshot, struct exporter *exporter,
                                   struct error *error) {
    struct join join = {.rows = snapshot->rows};
    struct buffer apart = {0};
    for (unsigned run = 0; run < snapshot->list->n_runs; run++) {
        join_add_run(&join, snapshot->list, run);
    }
    enum error_code code = join_begin(&join, (struct slice){0}, false, error);
    while (code == ERROR_NONE && join.row != NULL) {
        const struct packed_row *row = join.row;
        struct row_place place = place_decode(row->key);
        apart.size = 0;
        if (row->row.exists && !clears_have(&snapshot->clears, place.project, place.epoch)) {
            bool is_apart = row->row.large != 0;
            code = is_apart ? read_value(snapshot, row->row.large, &apart, error) : code;
            code =
                code == ERROR_NONE
                    ? export_row(exporter, row, is_apart ? buffer_slice(&apart) : row->value, error)
                    : code;
        }
        code = code == ERROR_NONE ? join_next(&join, error) : code;
    }
    buffer_free(&apart);
    join_free(&join);
    return code;
}

enum error_code rows_snapshot_export(struct rows_snapshot *snapshot, sqlite3 *to,
                                     struct error *error) {
    struct exporter exporter = {
        .to = {.handle = to, .path = (char *)(uintptr_t)sqlite3_db_filename(to, "main")}};
    exporter.put_row = sealed_prepare(&exporter.to,
                                      "INSERT INTO kv (project, key, epoch, version, expires_at, "
                                      "hash, size, large, value) "
                                      "VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
                                      error);
    exporter.put_large =
        sealed_prepare(&exporter.to, "INSERT INTO large (id, value) VALUES (?1, ?2)", error);
    enum error_code code = exporter.put_row != NULL && exporter.put_large != NULL
                               ? export_rows(snapshot, &exporter, error)
                               : exporter.to.failed;
    sqlite3_finalize(exporter.put_row);
    sqlite3_finalize(exporter.put_large);
    return code;
}

/* ---- as the files that they are ---- */

static bool has_part(const struct bundle_parts *parts, uint64_t number) {
    for (unsigned i = 0; i < parts->n; i++) {
        if (parts->items[i].number == number) {
            return true;
        }
    }
    return false;
}

/* Without sizes. */
static void list_files(const struct row_list *list, struct bundle_parts *parts) {
    for (unsigned i = 0; i < list->n_parts; i++) {
        const struct row_file *file = list->parts[i].file;
        bundle_parts_add(parts, (struct bundle_part){.kind = FILE_ROWS,
                                                     .number = file->number,
                                                     .salt = file->rows.about.salt});
    }
    for (unsigned i = 0; i < list->n_values; i++) {
        const struct row_file *file = list->values[i];
        bundle_parts_add(parts, (struct bundle_part){.kind = FILE_VALUES,
                                                     .number = file->number,
                                                     .salt = file->values.salt});
    }
}

bool rows_snapshot_has_legacy_file(const struct rows_snapshot *snapshot) {
    struct bundle_parts parts = {0};
    list_files(snapshot->list, &parts);
    bool has_one = has_part(&parts, OLD_FORM);
    bundle_parts_free(&parts);
    return has_one;
}

static enum error_code verify_file(const char *path, struct bundle_part part, struct error *error) {
    if (part.kind == FILE_VALUES) {
        return value_check(path, part.salt, error);
    }
    return part.number == OLD_FORM ? old_table_check(path, &part.salt, error)
                                   : sorted_check(path, part.salt, error);
}

enum error_code rows_snapshot_verify(struct rows_snapshot *snapshot, struct error *error) {
    struct bundle_parts parts = {0};
    enum error_code code = ERROR_NONE;
    list_files(snapshot->list, &parts);
    for (unsigned i = 0; i < parts.n && code == ERROR_NONE; i++) {
        char *path = rows_file_path(snapshot->rows, parts.items[i].kind, parts.items[i].number);
        code = verify_file(path, parts.items[i], error);
        mem_free(path);
    }
    bundle_parts_free(&parts);
    return code;
}

static bool link_part(const struct rows *rows, const char *path, struct bundle_part *part) {
    struct stat info = {0};
    char *from = rows_file_path(rows, part->kind, part->number);
    char *to = bundle_path(path, part->kind, part->number);
    bool is_linked = fs_link(from, to) == 0 && stat(to, &info) == 0;
    part->size = (uint64_t)info.st_size;
    mem_free(from);
    mem_free(to);
    return is_linked;
}

bool rows_snapshot_link(struct rows_snapshot *snapshot, const char *path,
                        struct bundle_parts *parts) {
    list_files(snapshot->list, parts);
    bool is_linked = !has_part(parts, OLD_FORM);
    for (unsigned i = 0; i < parts->n && is_linked; i++) {
        is_linked = link_part(snapshot->rows, path, &parts->items[i]);
    }
    if (!is_linked) {
        (void)files_remove_all(path, "-", NULL);
        bundle_parts_free(parts);
    }
    return is_linked;
}

enum error_code rows_snapshot_share(struct rows_snapshot *snapshot, const char *path,
                                    struct error *error) {
    struct bundle_parts parts = {0};
    enum error_code code = ERROR_NONE;
    list_files(snapshot->list, &parts);
    for (unsigned i = 0; i < parts.n && code == ERROR_NONE; i++) {
        char *from = rows_file_path(snapshot->rows, parts.items[i].kind, parts.items[i].number);
        char *to = bundle_path(path, parts.items[i].kind, parts.items[i].number);
        code = files_share(from, to, error);
        mem_free(from);
        mem_free(to);
    }
    bundle_parts_free(&parts);
    return code;
}
