/* Exports, verifies and links the files of one version while the shard continues. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/threshold.h"
#include "node/lsm/iterator/merging_iterator.h"
#include "os/files.h"
#include "os/fs.h"

/* If key and value together exceed INLINE_MAX, the legacy format stores the value in `large`, so
 * that many rows fit in a page. Short values always stay inline. */
enum { INLINE_MAX = 700, LARGE_MIN = 64 };

const char lsm_legacy_schema[] =
    "CREATE TABLE kv (project INTEGER NOT NULL, epoch INTEGER NOT NULL, key BLOB NOT NULL,"
    " version INTEGER NOT NULL, expires_at INTEGER NOT NULL, hash INTEGER NOT NULL,"
    " size INTEGER NOT NULL, large INTEGER NOT NULL, value BLOB,"
    " PRIMARY KEY (project, epoch, key)) WITHOUT ROWID;"
    "CREATE INDEX kv_expiry ON kv (project, epoch, expires_at, key) WHERE expires_at > 0;"
    "CREATE TABLE large (id INTEGER PRIMARY KEY, value BLOB NOT NULL);"
    "CREATE TABLE garbage (project INTEGER NOT NULL, epoch INTEGER NOT NULL,"
    " PRIMARY KEY (project, epoch)) WITHOUT ROWID;";
const char lsm_legacy_type_column[] = "ALTER TABLE kv ADD COLUMN type INTEGER NOT NULL DEFAULT 0";

struct lsm_snapshot {
    struct lsm *lsm;
    struct lsm_version *version;
    struct clears clears;
    struct blob_file *values; /* one for each blob file of the version, opened on first use */
};

struct lsm_snapshot *lsm_snapshot_take(struct lsm *lsm) {
    struct lsm_snapshot *snapshot = mem_zalloc(1, sizeof *snapshot);
    snapshot->lsm = lsm;
    pthread_mutex_lock(&lsm->lock);
    snapshot->version = lsm->current;
    snapshot->version->refs++;
    snapshot->clears = clears_copy(&lsm->clears);
    pthread_mutex_unlock(&lsm->lock);
    return snapshot;
}

void lsm_snapshot_release(struct lsm_snapshot *snapshot) {
    struct lsm *lsm = snapshot->lsm;
    struct lsm_file *gone = NULL;
    for (unsigned i = 0; snapshot->values != NULL && i < snapshot->version->n_values; i++) {
        blob_file_close(&snapshot->values[i]);
    }
    pthread_mutex_lock(&lsm->lock);
    version_unref(snapshot->version, &gone);
    pthread_mutex_unlock(&lsm->lock);
    lsm_release_files(lsm, gone);
    mem_free(snapshot->values);
    clears_free(&snapshot->clears);
    mem_free(snapshot);
}

static enum error_code read_value(struct lsm_snapshot *snapshot, uint64_t number,
                                  struct buffer *value, struct error *error) {
    const struct lsm_version *version = snapshot->version;
    unsigned at = version_blob_index(version, number);
    if (at == version->n_values) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: a key refers to large value %llu, which is in none of the "
                         "shard's blob files",
                         snapshot->lsm->path, (unsigned long long)number);
    }
    if (snapshot->values == NULL) {
        snapshot->values = mem_zalloc(version->n_values, sizeof *snapshot->values);
    }
    struct blob_file *file = &snapshot->values[at];
    if (file->file.path == NULL) {
        char *path = lsm_file_path(snapshot->lsm, FILE_BLOB, version->values[at]->number);
        enum error_code code = blob_file_open(file, path, version->values[at]->values.salt, error);
        mem_free(path);
        if (code != ERROR_NONE) {
            return code;
        }
        blob_file_use_cache(file, snapshot->lsm->options.files);
    }
    return blob_file_read(file, number, value, error);
}

/* ---- the legacy format ---- */

struct exporter {
    struct database to;
    sqlite3_stmt *put_row;
    sqlite3_stmt *put_large;
    bool has_types;
    uint64_t n_large;
    uint64_t written; /* since the last write-back */
};

/* Large results of idempotent writes belong to no project. They come first and keep their
 * numbers. */
static enum error_code export_result(struct exporter *exporter, struct slice key,
                                     struct slice value, struct error *error) {
    uint64_t number = __builtin_bswap64(bytes_get_u64(key.data));
    exporter->n_large = number > exporter->n_large ? number : exporter->n_large;
    return immutable_db_put(&exporter->to, exporter->put_large, number, value, error);
}

static void write_back(struct exporter *exporter, uint64_t bytes) {
    exporter->written += bytes;
    if (exporter->written >= THRESHOLD(PAGE_PIECE_BYTES)) {
        exporter->written = 0;
        files_write_back(exporter->to.path, true);
    }
}

static enum error_code export_row(struct exporter *exporter, const struct sstable_row *packed,
                                  struct slice value, struct error *error) {
    struct internal_key place = internal_key_decode(packed->key);
    if (place.project == 0) {
        return export_result(exporter, place.key, value, error);
    }
    const struct row *row = &packed->row;
    sqlite3_stmt *put = exporter->put_row;
    if (exporter->has_types) {
        (void)sqlite3_bind_int(put, 10, row->type);
    } else if (row->type != 0) {
        return error_set(
            error, ERROR_CORRUPT,
            "cannot write %s: a key has a type that the shard's feature level does not allow",
            exporter->to.path);
    }
    bool is_large = value.size >= LARGE_MIN && place.key.size + value.size > INLINE_MAX;
    uint64_t large = is_large ? ++exporter->n_large : 0;
    const uint64_t numbers[] = {place.epoch, row->version, row->expires_at_ms,
                                row->hash,   row->size,    large};
    enum error_code code = ERROR_NONE;
    if (is_large) {
        code = immutable_db_put(&exporter->to, exporter->put_large, large, value, error);
        (void)sqlite3_bind_null(put, 9);
    } else {
        (void)sqlite3_bind_blob64(put, 9, value.size > 0 ? (const void *)value.data : "",
                                  value.size, SQLITE_STATIC);
    }
    for (int i = 0; i < 6; i++) {
        (void)sqlite3_bind_int64(put, i + 3, (int64_t)numbers[i]);
    }
    code = code == ERROR_NONE
               ? immutable_db_put(&exporter->to, put, place.project, place.key, error)
               : code;
    write_back(exporter, place.key.size + value.size);
    return code;
}

static enum error_code export_rows(struct lsm_snapshot *snapshot, struct exporter *exporter,
                                   struct error *error) {
    struct merging_iterator merger = {.lsm = snapshot->lsm};
    struct buffer apart = {0};
    for (unsigned run = 0; run < snapshot->version->n_runs; run++) {
        merging_iterator_add_run(&merger, snapshot->version, run);
    }
    enum error_code code = merging_iterator_seek(&merger, (struct slice){0}, false, error);
    while (code == ERROR_NONE && merger.row != NULL) {
        const struct sstable_row *row = merger.row;
        struct internal_key place = internal_key_decode(row->key);
        apart.size = 0;
        if (row->row.exists && !clears_have(&snapshot->clears, place.project, place.epoch)) {
            bool is_in_blob = row->row.large != 0;
            code = is_in_blob ? read_value(snapshot, row->row.large, &apart, error) : code;
            code = code == ERROR_NONE
                       ? export_row(exporter, row, is_in_blob ? buffer_slice(&apart) : row->value,
                                    error)
                       : code;
        }
        code = code == ERROR_NONE ? merging_iterator_next(&merger, error) : code;
    }
    buffer_free(&apart);
    merging_iterator_free(&merger);
    return code;
}

enum error_code lsm_snapshot_export(struct lsm_snapshot *snapshot, sqlite3 *to,
                                    struct error *error) {
    struct exporter exporter = {
        .to = {.handle = to, .path = (char *)(uintptr_t)sqlite3_db_filename(to, "main")}};
    enum error_code code = legacy_table_has_types(&exporter.to, &exporter.has_types, error);
    if (code != ERROR_NONE) {
        return code;
    }
    exporter.put_row = immutable_db_prepare(
        &exporter.to,
        exporter.has_types ? "INSERT INTO kv VALUES (?1, ?3, ?2, ?4, ?5, ?6, ?7, ?8, ?9, ?10)"
                           : "INSERT INTO kv VALUES (?1, ?3, ?2, ?4, ?5, ?6, ?7, ?8, ?9)",
        error);
    exporter.put_large =
        immutable_db_prepare(&exporter.to, "INSERT INTO large (id, value) VALUES (?1, ?2)", error);
    code = exporter.put_row != NULL && exporter.put_large != NULL
               ? export_rows(snapshot, &exporter, error)
               : exporter.to.failed;
    sqlite3_finalize(exporter.put_row);
    sqlite3_finalize(exporter.put_large);
    return code;
}

/* ---- snapshots as sets of files ---- */

static bool has_part(const struct bundle_parts *parts, uint64_t number) {
    for (unsigned i = 0; i < parts->n; i++) {
        if (parts->items[i].number == number) {
            return true;
        }
    }
    return false;
}

static void list_files(const struct lsm_version *version, struct bundle_parts *parts) {
    for (unsigned i = 0; i < version->n_parts; i++) {
        const struct lsm_file *file = version->parts[i].file;
        bundle_parts_add(parts, (struct bundle_part){.kind = FILE_SSTABLE,
                                                     .number = file->number,
                                                     .salt = file->sstable.meta.salt});
    }
    for (unsigned i = 0; i < version->n_values; i++) {
        const struct lsm_file *file = version->values[i];
        bundle_parts_add(parts, (struct bundle_part){.kind = FILE_BLOB,
                                                     .number = file->number,
                                                     .salt = file->values.salt,
                                                     .size = file->values.value_bytes});
    }
}

bool lsm_snapshot_has_legacy_file(const struct lsm_snapshot *snapshot) {
    struct bundle_parts parts = {0};
    list_files(snapshot->version, &parts);
    bool has_one = has_part(&parts, LEGACY_FILE);
    bundle_parts_free(&parts);
    return has_one;
}

void lsm_snapshot_list(const struct lsm_snapshot *snapshot, struct bundle_parts *parts) {
    list_files(snapshot->version, parts);
}

bool lsm_has_legacy_rows(struct lsm *lsm) {
    bool has_them = false;
    pthread_mutex_lock(&lsm->lock);
    for (unsigned i = 0; i < lsm->current->n_parts; i++) {
        has_them = has_them || lsm->current->parts[i].file->number == LEGACY_FILE;
    }
    pthread_mutex_unlock(&lsm->lock);
    return has_them;
}

enum error_code lsm_verify_file(const char *path, struct bundle_part part, struct error *error) {
    if (part.kind == FILE_BLOB) {
        uint64_t n_values;
        return blob_file_check(path, part.salt, part.size, &n_values, error);
    }
    return part.number == LEGACY_FILE ? legacy_table_check(path, &part.salt, NULL, error)
                                      : sstable_check(path, part.salt, error);
}

enum error_code lsm_snapshot_verify(struct lsm_snapshot *snapshot, struct error *error) {
    struct bundle_parts parts = {0};
    enum error_code code = ERROR_NONE;
    list_files(snapshot->version, &parts);
    for (unsigned i = 0; i < parts.n && code == ERROR_NONE; i++) {
        char *path = lsm_file_path(snapshot->lsm, parts.items[i].kind, parts.items[i].number);
        code = lsm_verify_file(path, parts.items[i], error);
        mem_free(path);
    }
    bundle_parts_free(&parts);
    return code;
}

static bool link_part(const struct lsm *lsm, const char *path, struct bundle_part *part) {
    struct stat info = {0};
    char *from = lsm_file_path(lsm, part->kind, part->number);
    char *to = bundle_path(path, part->kind, part->number);
    bool is_linked = fs_link(from, to) == 0 && stat(to, &info) == 0;
    part->size = (uint64_t)info.st_size;
    mem_free(from);
    mem_free(to);
    return is_linked;
}

bool lsm_snapshot_link(struct lsm_snapshot *snapshot, const char *path,
                       struct bundle_parts *parts) {
    list_files(snapshot->version, parts);
    bool is_linked = !has_part(parts, LEGACY_FILE);
    for (unsigned i = 0; i < parts->n && is_linked; i++) {
        is_linked = link_part(snapshot->lsm, path, &parts->items[i]);
    }
    if (!is_linked) {
        (void)files_remove_all(path, "-", NULL);
        bundle_parts_free(parts);
    }
    return is_linked;
}

enum error_code lsm_snapshot_share(struct lsm_snapshot *snapshot, const char *path,
                                   struct error *error) {
    struct bundle_parts parts = {0};
    enum error_code code = ERROR_NONE;
    list_files(snapshot->version, &parts);
    for (unsigned i = 0; i < parts.n && code == ERROR_NONE; i++) {
        char *from = lsm_file_path(snapshot->lsm, parts.items[i].kind, parts.items[i].number);
        char *to = bundle_path(path, parts.items[i].kind, parts.items[i].number);
        code = files_link_or_copy(from, to, error);
        if (code == ERROR_IO && access(from, F_OK) != 0) {
            code = files_read_error(from, errno, error);
        }
        mem_free(from);
        mem_free(to);
    }
    bundle_parts_free(&parts);
    return code;
}
