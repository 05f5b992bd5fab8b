/* Adopts a database in the legacy format as the oldest run. */
#include "base/assert.h"
#include "node/lsm/lsm_internal.h"
#include "os/files.h"
#include "os/fs.h"

/* Links the file under an SSTable name and a blob file name. Each name can then be removed like any
 * other file, once its rows or values are obsolete. */
static enum error_code link_old(struct lsm *lsm, const char *old, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (enum file_kind kind = FILE_SSTABLE; kind <= FILE_BLOB && code == ERROR_NONE; kind++) {
        char *path = lsm_file_path(lsm, kind, LEGACY_FILE);
        code = files_remove(path, "", error);
        code = code == ERROR_NONE ? files_link_or_copy(old, path, error) : code;
        mem_free(path);
    }
    return code == ERROR_NONE ? files_sync_directory_of(lsm->path, error) : code;
}

static enum error_code find_last_value(struct blob_file *file, uint64_t *last,
                                       struct error *error) {
    sqlite3_stmt *get =
        immutable_db_prepare(&file->file, "SELECT coalesce(max(id), 0) FROM large", error);
    if (get == NULL) {
        return file->file.failed;
    }
    int rc = sqlite3_step(get);
    *last = rc == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(get, 0) : 0;
    sqlite3_finalize(get);
    return rc == SQLITE_ROW ? ERROR_NONE : database_error(&file->file, rc, error);
}

/* Opens the legacy file as a blob file. *file is NULL if it has no large values. */
static enum error_code open_values(const char *path, struct lsm_file **file, struct error *error) {
    struct blob_file opened;
    struct blob_file_meta meta = {.first = 1};
    enum error_code code = blob_file_open(&opened, path, meta.salt, error);
    *file = NULL;
    if (code != ERROR_NONE) {
        return code;
    }
    code = find_last_value(&opened, &meta.last, error);
    meta.value_bytes = database_file_bytes(&opened.file);
    if (code != ERROR_NONE || meta.last == 0) {
        blob_file_close(&opened);
        return code;
    }
    *file = lsm_blob_file_new(LEGACY_FILE, meta);
    (*file)->blob_file = opened;
    return code;
}

static enum error_code adopt_values(struct lsm *lsm, struct version_edit *edit,
                                    struct error *error) {
    char *path = lsm_file_path(lsm, FILE_BLOB, LEGACY_FILE);
    struct lsm_file *file;
    enum error_code code = open_values(path, &file, error);
    if (file != NULL) {
        version_edit_add_blob_file(edit, file);
        lsm->last_value = file->values.last;
    } else {
        (void)fs_unlink(path);
    }
    mem_free(path);
    return code;
}

enum error_code lsm_adopt_legacy(struct lsm *lsm, const char *old, struct error *error) {
    struct lsm_file *file = NULL;
    struct version_edit edit = {.run = ++lsm->last_run};
    ASSERT(lsm->current->n_parts == 0 && !lsm->has_compacted && lsm->memtable.n_changed == 0);
    enum error_code code = link_old(lsm, old, error);
    if (code == ERROR_NONE) {
        code = adopt_values(lsm, &edit, error);
    }
    if (code == ERROR_NONE) {
        code = lsm_open_sstable(lsm, LEGACY_FILE, 0, true, &file, error);
    }
    if (code != ERROR_NONE) {
        lsm_discard_edit(lsm, &edit);
        return code;
    }
    if (file->sstable.meta.last.size > 0) {
        version_edit_add_sstable(&edit, file);
    } else {
        struct lsm_file *gone = file;
        file->refs = 0;
        file->is_dropped = true;
        lsm_release_files(lsm, gone);
    }
    pthread_mutex_lock(&lsm->lock);
    lsm->compacted = edit;
    lsm->has_compacted = true;
    pthread_mutex_unlock(&lsm->lock);
    return ERROR_NONE;
}

void lsm_adopt_value(struct lsm *lsm, struct internal_key place, uint64_t number, uint64_t size) {
    const struct row row = {.exists = true, .size = size, .large = number};
    ASSERT(size > 0);
    (void)memtable_put(&lsm->memtable, place, true, &row, (struct slice){0});
}

enum error_code legacy_attach(struct lsm *lsm, const char *path, struct error *error) {
    struct lsm_file *values;
    struct lsm_file *file = mem_zalloc(1, sizeof *file);
    struct lsm_version *version = lsm->current;
    enum error_code code = legacy_table_open(&file->sstable, path, error);
    file->number = LEGACY_FILE;
    file->refs = 1;
    if (code != ERROR_NONE) {
        mem_free(file);
        return code;
    }
    version_add_part(version, file, 1, (struct slice){0});
    code = open_values(path, &values, error);
    if (values != NULL) {
        version_add_blob_file(version, values);
    }
    version_finish(version);
    return code;
}
