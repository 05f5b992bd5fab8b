/* Opens and closes an LSM tree. */
#include "base/assert.h"
#include "node/lsm/compaction/blob_copy.h"
#include "node/lsm/lsm_internal.h"

enum { PRIVATE_CACHE_FILES = 256 };

/* If a power failure rolled a transaction back, the manifest would name deleted files. */
static enum error_code check_shard(struct lsm *lsm, struct error *error) {
    enum { SYNCHRONOUS_FULL = 2 };
    sqlite3_stmt *get = immutable_db_prepare(&lsm->shard, "PRAGMA synchronous", error);
    bool is_full = get != NULL && sqlite3_step(get) == SQLITE_ROW &&
                   sqlite3_column_int(get, 0) >= SYNCHRONOUS_FULL;
    sqlite3_finalize(get);
    return is_full ? ERROR_NONE
                   : error_set(error, ERROR_INVALID,
                               "internal error: %s must be opened with SQLite's synchronous = FULL",
                               lsm->shard.path);
}

static enum error_code open_files(struct lsm *lsm, struct error *error) {
    if (lsm->options.only_reads) {
        return manifest_load(lsm, error);
    }
    enum error_code code = check_shard(lsm, error);
    if (code == ERROR_NONE) {
        code = manifest_load(lsm, error);
    }
    if (code == ERROR_NONE) {
        /* A killed process may have left its last transaction unsynced. This transaction makes it
         * durable, so that the files it replaced can be deleted. */
        code = database_execute(&lsm->shard, "UPDATE row_numbers SET id = id", error);
    }
    return code == ERROR_NONE ? lsm_remove_unlisted(lsm, error) : code;
}

enum error_code lsm_open(struct lsm **opened, const struct lsm_options *options,
                         struct error *error) {
    struct lsm *lsm = mem_zalloc(1, sizeof *lsm);
    int rc = pthread_mutex_init(&lsm->lock, NULL);
    rc |= pthread_mutex_init(&lsm->sorting, NULL);
    ASSERT(rc == 0);
    lsm->path = mem_strdup(options->path != NULL ? options->path : "");
    lsm->options = *options;
    if (options->files == NULL) {
        lsm->options.files = lsm->own_files = file_cache_new(PRIVATE_CACHE_FILES);
    }
    lsm->shard.handle = options->shard;
    lsm->shard.path = mem_strdup(lsm->path);
    memtable_init(&lsm->memtable);
    lsm->current = mem_zalloc(1, sizeof *lsm->current);
    lsm->current->refs = 1;
    version_finish(lsm->current);
    enum error_code code = options->path != NULL ? open_files(lsm, error) : ERROR_NONE;
    lsm->may_lack_filters = options->defers_filters;
    lsm->options.defers_filters = false; /* new files load their filters immediately */
    lsm->options.file_metadata = NULL;
    if (code != ERROR_NONE) {
        lsm_close(lsm);
        lsm = NULL;
    }
    *opened = lsm;
    return code;
}

void lsm_close(struct lsm *lsm) {
    struct lsm_file *gone = NULL;
    ASSERT(lsm->next == NULL && lsm->current->refs == 1);
    blob_copy_free(lsm->conversion);
    lsm_discard_edit(lsm, &lsm->compacted);
    lsm_discard_edit(lsm, &lsm->written);
    sstable_cursor_free(&lsm->cursor);
    sstable_cursor_free(&lsm->due.reader.cursor);
    version_edit_free(&lsm->in_doubt_edit, &gone); /* the next start removes them */
    version_unref(lsm->current, &gone);
    lsm_release_files(lsm, gone);
    lsm_close_obsolete(lsm);
    file_cache_free(lsm->own_files);
    lsm_forget_removals(lsm);
    gaps_clear(&lsm->gaps);
    undo_log_free(&lsm->undo);
    memtable_free(&lsm->memtable);
    buffer_free(&lsm->flushed_values);
    buffer_free(&lsm->plans[0].since);
    buffer_free(&lsm->plans[1].since);
    clears_free(&lsm->cleared);
    clears_free(&lsm->clears);
    clears_free(&lsm->frozen_clears);
    buffer_free(&lsm->key);
    for (unsigned i = 0; i < MEMTABLE_PREFETCH_MAX; i++) {
        buffer_free(&lsm->wanted_keys[i]);
    }
    buffer_free(&lsm->due.key);
    (void)pthread_mutex_destroy(&lsm->lock);
    (void)pthread_mutex_destroy(&lsm->sorting);
    mem_free(lsm->shard.path);
    mem_free(lsm->path);
    mem_free(lsm);
}

enum error_code lsm_open_legacy(struct lsm **lsm, const char *path, struct error *error) {
    const struct lsm_options options = {0};
    enum error_code code = lsm_open(lsm, &options, error);
    if (code == ERROR_NONE) {
        code = legacy_attach(*lsm, path, error);
    }
    if (code != ERROR_NONE) {
        lsm_close(*lsm);
        *lsm = NULL;
    }
    return code;
}
