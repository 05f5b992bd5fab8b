/* Rows of the old form as the oldest run. */
#include "base/assert.h"
#include "node/lsm/lsm_internal.h"
#include "os/files.h"
#include "os/fs.h"

/* The file gets two names more, which go when the last of its rows and the last of its values has:
 * so each half is like any other file. */
static enum error_code link_old(struct rows *rows, const char *old, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (enum file_kind kind = FILE_ROWS; kind <= FILE_VALUES && code == ERROR_NONE; kind++) {
        char *path = rows_file_path(rows, kind, OLD_FORM);
        code = files_remove(path, "", error);
        code = code == ERROR_NONE ? files_share(old, path, error) : code;
        mem_free(path);
    }
    return code == ERROR_NONE ? files_sync_directory_of(rows->path, error) : code;
}

static enum error_code find_last_value(struct value_file *file, uint64_t *last,
                                       struct error *error) {
    sqlite3_stmt *get =
        sealed_prepare(&file->file, "SELECT coalesce(max(id), 0) FROM large", error);
    int rc = get != NULL ? sqlite3_step(get) : SQLITE_ERROR;
    *last = rc == SQLITE_ROW ? (uint64_t)sqlite3_column_int64(get, 0) : 0;
    sqlite3_finalize(get);
    return rc == SQLITE_ROW ? ERROR_NONE : database_error(&file->file, rc, error);
}

/* The half with the values; *file is NULL when there are none. */
static enum error_code open_values(const char *path, struct row_file **file, struct error *error) {
    struct value_file opened;
    struct value_about about = {.first = 1};
    enum error_code code = value_open(&opened, path, about.salt, error);
    *file = NULL;
    if (code != ERROR_NONE) {
        return code;
    }
    code = find_last_value(&opened, &about.last, error);
    about.value_bytes = database_file_bytes(&opened.file);
    if (code != ERROR_NONE || about.last == 0) {
        value_close(&opened);
        return code;
    }
    *file = rows_value_file_new(OLD_FORM, about);
    (*file)->value_file = opened;
    return code;
}

static enum error_code adopt_values(struct rows *rows, struct list_change *change,
                                    struct error *error) {
    char *path = rows_file_path(rows, FILE_VALUES, OLD_FORM);
    struct row_file *file;
    enum error_code code = open_values(path, &file, error);
    if (file != NULL) {
        list_change_add_values(change, file);
        rows->last_value = file->values.last;
    } else {
        (void)fs_unlink(path);
    }
    mem_free(path);
    return code;
}

enum error_code rows_adopt(struct rows *rows, const char *old, struct error *error) {
    struct row_file *file = NULL;
    struct list_change change = {.run = ++rows->last_run};
    ASSERT(rows->list->n_parts == 0 && !rows->has_merged && rows->cache.n_changed == 0);
    enum error_code code = link_old(rows, old, error);
    if (code == ERROR_NONE) {
        code = adopt_values(rows, &change, error);
    }
    if (code == ERROR_NONE) {
        code = rows_open_file(rows, OLD_FORM, 0, true, &file, error);
    }
    if (code != ERROR_NONE) {
        rows_drop_change(rows, &change);
        return code;
    }
    if (file->rows.about.last.size > 0) {
        list_change_add_file(&change, file);
    } else {
        struct row_file *gone = file;
        file->refs = 0;
        file->is_dropped = true;
        rows_bury(rows, gone);
    }
    pthread_mutex_lock(&rows->lock);
    rows->merged = change;
    rows->has_merged = true;
    pthread_mutex_unlock(&rows->lock);
    return ERROR_NONE;
}

void rows_adopt_value(struct rows *rows, struct row_place place, uint64_t number, uint64_t size) {
    const struct row row = {.exists = true, .size = size, .large = number};
    ASSERT(size > 0);
    (void)row_cache_change(&rows->cache, place, true, &row, (struct slice){0});
}

enum error_code legacy_attach(struct rows *rows, const char *path, struct error *error) {
    struct row_file *values;
    struct row_file *file = mem_zalloc(1, sizeof *file);
    struct row_list *list = rows->list;
    enum error_code code = old_table_open(&file->rows, path, error);
    file->number = OLD_FORM;
    file->refs = 1;
    if (code != ERROR_NONE) {
        mem_free(file);
        return code;
    }
    row_list_add_part(list, file, 1, (struct slice){0});
    code = open_values(path, &values, error);
    if (values != NULL) {
        row_list_add_values(list, values);
    }
    row_list_settle(list);
    return code;
}
