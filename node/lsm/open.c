/* Opening and closing. */
#include "base/assert.h"
#include "node/lsm/compaction/blob_copy.h"
#include "node/lsm/lsm_internal.h"

enum { PRIVATE_CACHE_FILES = 256 };

/* A transaction that a loss of power undoes would leave a list of files that are gone. */
static enum error_code check_shard(struct rows *rows, struct error *error) {
    enum { FULL = 2 };
    sqlite3_stmt *get = sealed_prepare(&rows->shard, "PRAGMA synchronous", error);
    bool is_full =
        get != NULL && sqlite3_step(get) == SQLITE_ROW && sqlite3_column_int(get, 0) >= FULL;
    sqlite3_finalize(get);
    return is_full ? ERROR_NONE
                   : error_set(error, ERROR_INVALID, "%s must be opened with synchronous = FULL",
                               rows->shard.path);
}

static enum error_code open_files(struct rows *rows, struct error *error) {
    if (rows->options.only_reads) {
        return list_table_load(rows, error);
    }
    enum error_code code = check_shard(rows, error);
    if (code == ERROR_NONE) {
        code = list_table_load(rows, error);
    }
    if (code == ERROR_NONE) {
        /* A killed process may have left its last transaction unsynced: files that it replaced may
         * go only once it is durable, as it is with the next one. */
        code = database_execute(&rows->shard, "UPDATE row_numbers SET id = id", error);
    }
    return code == ERROR_NONE ? rows_remove_unlisted(rows, error) : code;
}

enum error_code rows_open(struct rows **opened, const struct rows_options *options,
                          struct error *error) {
    struct rows *rows = mem_zalloc(1, sizeof *rows);
    int rc = pthread_mutex_init(&rows->lock, NULL);
    rc |= pthread_mutex_init(&rows->sorting, NULL);
    ASSERT(rc == 0);
    rows->path = mem_strdup(options->path != NULL ? options->path : "");
    rows->options = *options;
    if (options->files == NULL) {
        rows->options.files = rows->own_files = file_cache_new(PRIVATE_CACHE_FILES);
    }
    rows->shard.handle = options->shard;
    rows->shard.path = mem_strdup(rows->path);
    row_cache_init(&rows->cache);
    rows->list = mem_zalloc(1, sizeof *rows->list);
    rows->list->refs = 1;
    row_list_settle(rows->list);
    enum error_code code = options->path != NULL ? open_files(rows, error) : ERROR_NONE;
    rows->may_lack_filters = options->defers_filters;
    rows->options.defers_filters = false; /* not those of new files */
    rows->options.spares = NULL;
    if (code != ERROR_NONE) {
        rows_close(rows);
        rows = NULL;
    }
    *opened = rows;
    return code;
}

void rows_close(struct rows *rows) {
    struct row_file *gone = NULL;
    ASSERT(rows->next == NULL && rows->list->refs == 1);
    blob_copy_free(rows->conversion);
    rows_drop_change(rows, &rows->merged);
    rows_drop_change(rows, &rows->written);
    sorted_cursor_free(&rows->cursor);
    sorted_cursor_free(&rows->due.reader.cursor);
    list_change_free(&rows->doubtful, &gone); /* the next start removes them */
    row_list_unref(rows->list, &gone);
    rows_bury(rows, gone);
    rows_close_gone(rows);
    file_cache_free(rows->own_files);
    rows_forget_removals(rows);
    gaps_clear(&rows->gaps);
    row_cache_free(&rows->cache);
    buffer_free(&rows->flushed_values);
    buffer_free(&rows->plans[0].since);
    buffer_free(&rows->plans[1].since);
    clears_free(&rows->cleared);
    clears_free(&rows->clears);
    clears_free(&rows->leaving_clears);
    buffer_free(&rows->key);
    for (unsigned i = 0; i < ROW_CACHE_FETCH_MAX; i++) {
        buffer_free(&rows->wanted_keys[i]);
    }
    buffer_free(&rows->due.key);
    (void)pthread_mutex_destroy(&rows->lock);
    (void)pthread_mutex_destroy(&rows->sorting);
    mem_free(rows->shard.path);
    mem_free(rows->path);
    mem_free(rows);
}

enum error_code rows_open_old_form(struct rows **rows, const char *path, struct error *error) {
    const struct rows_options options = {0};
    enum error_code code = rows_open(rows, &options, error);
    if (code == ERROR_NONE) {
        code = legacy_attach(*rows, path, error);
    }
    if (code != ERROR_NONE) {
        rows_close(*rows);
        *rows = NULL;
    }
    return code;
}
