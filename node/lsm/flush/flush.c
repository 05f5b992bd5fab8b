/* Writes the frozen memtable as a new run, and installs the version that results from a flush or
 * a compaction. Rows stay frozen until the manifest is durable, so a failure loses nothing. See
 * lsm.h for the steps and their threads. */
#include "base/assert.h"
#include "base/checked.h"
#include "base/threshold.h"
#include "node/lsm/output/blob_writer.h"
#include "node/lsm/output/run_writer.h"
#include "os/files.h"

/* ---- beginning ---- */

void lsm_flush_begin(struct lsm *lsm) {
    ASSERT(!lsm->is_flushing && lsm->next == NULL);
    while (lsm_mark_flushed_clean(lsm)) {
    }
    memtable_freeze(&lsm->memtable);
    lsm->is_sorting = false;
    lsm->is_sorted = false;
    lsm->is_flushing = true;
    pthread_mutex_lock(&lsm->lock);
    lsm->cleared.number = lsm->clears.number + (lsm->cleared.n > 0);
    for (size_t i = 0; i < lsm->cleared.n; i++) {
        lsm->cleared.items[i].number = lsm->cleared.number;
    }
    clears_take(&lsm->frozen_clears, &lsm->cleared);
    pthread_mutex_unlock(&lsm->lock);
}

/* ---- writing: on any thread ---- */

static const struct row_order *sort_frozen(struct lsm *lsm, const struct throttle *throttle) {
    lsm->is_sorting = true;
    pthread_mutex_lock(&lsm->sorting);
    row_order_sort(&lsm->memtable.frozen, throttle);
    lsm->is_sorted = true;
    pthread_mutex_unlock(&lsm->sorting);
    return &lsm->memtable.frozen;
}

struct flush_writer {
    struct lsm *lsm;
    struct run_writer run;
    struct blob_writer values;
    bool keeps_tombstones;
    struct version_edit edit;
};

/* A cached row must learn the number of its value, or a change of its expiry would write the value
 * again. Only the owner may change the row, and only after the flush has succeeded. */
struct flushed_value {
    struct memtable_row *kept;
    uint64_t number;
};

static enum error_code put_blob(struct flush_writer *writer, struct memtable_row *kept,
                                struct sstable_row *row, struct error *error) {
    struct lsm *lsm = writer->lsm;
    pthread_mutex_lock(&lsm->lock);
    row->row.large = ++lsm->last_value;
    pthread_mutex_unlock(&lsm->lock);
    const struct flushed_value flushed = {.kept = kept, .number = row->row.large};
    buffer_append(&lsm->flushed_values, &flushed, sizeof flushed);
    enum error_code code =
        blob_writer_add(&writer->values, row->row.large, row->value, &writer->edit, error);
    row->value = (struct slice){0};
    return code;
}

static enum error_code write_row(struct flush_writer *writer, struct memtable_row *kept,
                                 struct buffer *key, struct error *error) {
    struct lsm *lsm = writer->lsm;
    enum error_code code = ERROR_NONE;
    if (clears_have(&lsm->frozen_clears, kept->project, kept->epoch) ||
        clears_have(&lsm->clears, kept->project, kept->epoch) ||
        (!kept->row.exists && !writer->keeps_tombstones)) {
        return code;
    }
    internal_key_encode(key, memtable_row_internal_key(kept));
    struct sstable_row row = {
        .key = buffer_slice(key), .row = kept->row, .value = memtable_row_value(kept)};
    if (row.row.large != 0) {
        row.value = (struct slice){0};
    } else if (row.value.size > THRESHOLD(ROW_PACKED_MAX)) {
        code = put_blob(writer, kept, &row, error);
    }
    return code == ERROR_NONE ? run_writer_add(&writer->run, &row, &writer->edit, error) : code;
}

static enum error_code write_rows(struct flush_writer *writer, struct error *error) {
    const struct throttle *throttle = writer->lsm->options.throttle;
    struct row_cursor at =
        row_order_seek(sort_frozen(writer->lsm, throttle), (struct internal_key){0});
    struct buffer key = {0};
    enum error_code code = ERROR_NONE;
    while (at.row != NULL && code == ERROR_NONE) {
        struct memtable_row *next[MEMTABLE_PREFETCH_MAX];
        unsigned n = 0;
        for (; at.row != NULL && n < MEMTABLE_PREFETCH_MAX; row_cursor_next(&at)) {
            next[n++] = at.row;
        }
        if (at.row != NULL) {
            throttle_yield(throttle);
        }
        memtable_rows_warm_data(next, n, WARM_KEY_VALUE_BYTES);
        for (unsigned i = 0; i < n && code == ERROR_NONE; i++) {
            code = write_row(writer, next[i], &key, error);
        }
    }
    buffer_free(&key);
    return code;
}

/* Compaction removes files only gradually, and meanwhile the log would have no room for the
 * deletions that the flush needs. */
static void remove_output(struct lsm *lsm, struct version_edit *edit) {
    unsigned n = edit->n_files + edit->n_values;
    char **paths = mem_zalloc(n + 1, sizeof *paths);
    for (unsigned i = 0; i < n; i++) {
        paths[i] = i < edit->n_files
                       ? lsm_file_path(lsm, FILE_SSTABLE, edit->files[i]->number)
                       : lsm_file_path(lsm, FILE_BLOB, edit->values[i - edit->n_files]->number);
    }
    struct lsm_file *gone = NULL;
    pthread_mutex_lock(&lsm->lock);
    version_edit_free(edit, &gone);
    pthread_mutex_unlock(&lsm->lock);
    lsm_release_files(lsm, gone);
    for (unsigned i = 0; i < n; i++) {
        (void)files_remove(paths[i], "", NULL); /* Otherwise, the next start removes it. */
        mem_free(paths[i]);
    }
    mem_free(paths);
}

static void abandon(struct flush_writer *writer, enum error_code code) {
    run_writer_abandon(&writer->run);
    blob_writer_abandon(&writer->values);
    (code == ERROR_NOSPACE ? remove_output : lsm_discard_edit)(writer->lsm, &writer->edit);
}

enum error_code lsm_flush_write(struct lsm *lsm, struct error *error) {
    struct flush_writer writer = {.lsm = lsm,
                                  .values = {.lsm = lsm},
                                  .run = {.lsm = lsm,
                                          .clears = lsm->frozen_clears.number,
                                          .expected_bytes = lsm->memtable.frozen_data_bytes}};
    lsm_close_obsolete(lsm);
    pthread_mutex_lock(&lsm->lock);
    writer.keeps_tombstones = lsm->current->n_parts > 0;
    writer.run.file_bytes = run_file_bytes(lsm);
    writer.values.file_bytes = blob_file_bytes(lsm);
    unsigned n_runs = lsm->current->n_runs;
    bool has_in_doubt_edit = lsm->has_in_doubt_edit;
    writer.edit.run = ++lsm->last_run;
    pthread_mutex_unlock(&lsm->lock);
    if (has_in_doubt_edit) {
        return error_set(error, ERROR_BUSY,
                         "%s: cannot flush until the previous manifest update is synced to disk",
                         lsm->path);
    }
    if (n_runs >= RUNS_MAX) {
        return error_set(error, ERROR_BUSY,
                         "%s: cannot flush until compaction has reduced the number of SSTables",
                         lsm->path);
    }
    enum error_code code = write_rows(&writer, error);
    code = code == ERROR_NONE ? blob_writer_end(&writer.values, &writer.edit, error) : code;
    code = code == ERROR_NONE ? run_writer_end(&writer.run, &writer.edit, error) : code;
    if (code != ERROR_NONE) {
        abandon(&writer, code);
        return code;
    }
    pthread_mutex_lock(&lsm->lock);
    lsm->written = writer.edit;
    lsm->has_written = true;
    pthread_mutex_unlock(&lsm->lock);
    return ERROR_NONE;
}

/* ---- installing the next version ---- */

enum error_code lsm_manifest_write(struct lsm *lsm, struct error *error) {
    struct lsm_file *gone = NULL;
    ASSERT(lsm->next == NULL && (!lsm->is_flushing || lsm->has_written));
    pthread_mutex_lock(&lsm->lock);
    struct lsm_version *next = version_apply(lsm->current, &lsm->written);
    lsm->is_saving_compacted = lsm->has_compacted;
    if (lsm->is_saving_compacted) {
        struct lsm_version *before = next;
        next = version_apply(before, &lsm->compacted);
        version_unref(before, &gone);
        ASSERT(gone == NULL);
    }
    if (checks_enabled()) {
        manifest_check(lsm, next);
    }
    pthread_mutex_unlock(&lsm->lock);
    lsm->next = next;
    return manifest_save(lsm, next, lsm->is_saving_compacted ? &lsm->compacted : NULL, error);
}

/* Counts the values that a compaction found dead as garbage in their blob files. */
static void count_blob_garbage(const struct lsm_version *version, const struct version_edit *edit) {
    for (size_t i = 0; i < dead_count(&edit->dead); i++) {
        version_add_dead(version, dead_values(&edit->dead)[i]);
    }
}

/* Drops the range tombstones that no longer cover any row on disk or in memory. */
static void forget_clears(struct lsm *lsm) {
    lsm->clears_changed = clears_forget(&lsm->clears, lsm_last_compacted_clear(lsm->current));
}

static void drop_files(const struct lsm_version *old, const struct lsm_version *next) {
    for (unsigned i = 0; i < old->n_parts; i++) {
        old->parts[i].file->is_dropped = true;
    }
    for (unsigned i = 0; i < old->n_values; i++) {
        old->values[i]->is_dropped = true;
    }
    for (unsigned i = 0; i < next->n_parts; i++) {
        next->parts[i].file->is_dropped = false;
    }
    for (unsigned i = 0; i < next->n_values; i++) {
        next->values[i]->is_dropped = false;
    }
}

static void keep_in_doubt_edit(struct lsm *lsm, bool was_listed) {
    if (was_listed && lsm->has_written) {
        ASSERT(!lsm->has_in_doubt_edit);
        pthread_mutex_lock(&lsm->lock);
        lsm->in_doubt_edit = lsm->written;
        lsm->has_in_doubt_edit = true;
        lsm->written = (struct version_edit){0};
        pthread_mutex_unlock(&lsm->lock);
    }
}

static void drop_in_doubt_edit(struct lsm *lsm) {
    struct version_edit *edit = &lsm->in_doubt_edit;
    for (unsigned i = 0; i < edit->n_files; i++) {
        edit->files[i]->is_dropped = true;
    }
    for (unsigned i = 0; i < edit->n_values; i++) {
        edit->values[i]->is_dropped = true;
    }
    version_edit_free(edit, &lsm->gone);
    lsm->has_in_doubt_edit = false;
}

/* Makes lsm->next the current version. */
static void install_next_version(struct lsm *lsm) {
    pthread_mutex_lock(&lsm->lock);
    struct lsm_version *old = lsm->current;
    lsm->current = lsm->next;
    drop_files(old, lsm->current);
    uint64_t old_blob_bytes = version_blob_totals(old).bytes;
    if (old->tombstones > 0 && lsm->current->tombstones == 0) {
        gaps_clear(&lsm->gaps); /* Every write would still have to search them. */
    }
    version_unref(old, &lsm->gone);
    if (lsm->is_saving_compacted) {
        count_blob_garbage(lsm->current, &lsm->compacted);
        version_edit_free(&lsm->compacted, &lsm->gone);
        lsm->has_compacted = false;
    }
    blob_compaction_note_manifest(lsm, old_blob_bytes);
    version_edit_free(&lsm->written, &lsm->gone);
    drop_in_doubt_edit(lsm);
    lsm->has_written = false;
    if (lsm->is_flushing) {
        clears_take(&lsm->clears, &lsm->frozen_clears);
        lsm->shrunk_bytes += lsm->memtable.frozen_shrunk_bytes;
        lsm->is_flushing = false;
        lsm->is_unfreezing = true;
        lsm->n_changed_at_unfreeze = lsm->memtable.n_changed;
    }
    if (!lsm->is_unfreezing) {
        forget_clears(lsm);
    }
    lsm->due.stored_ms = 0;
    lsm->cursor.file = NULL; /* the file may be released */
    lsm->due.reader.cursor.file = NULL;
    lsm->due.reader.piece_file = NULL;
    pthread_mutex_unlock(&lsm->lock);
}

/* After a failed flush, marks the frozen rows as changed again, unless they were overwritten. */
static void restore_unflushed_rows(struct lsm *lsm) {
    buffer_free(&lsm->flushed_values);
    while (memtable_unfreeze_some(&lsm->memtable, false)) {
    }
    lsm->is_flushing = false;
    pthread_mutex_lock(&lsm->lock);
    clears_take(&lsm->cleared, &lsm->frozen_clears);
    pthread_mutex_unlock(&lsm->lock);
}

/* Returns true once all rows have their numbers. Until then, no row may be settled and freed. */
static bool number_flushed_rows(struct lsm *lsm) {
    struct buffer *values = &lsm->flushed_values;
    for (unsigned n = 0; n < ROW_RUN_MAX && values->size > 0; n++) {
        struct flushed_value flushed;
        values->size -= sizeof flushed;
        memcpy(&flushed, values->data + values->size, sizeof flushed);
        memtable_set_value_number(&lsm->memtable, flushed.kept, flushed.number);
    }
    return values->size == 0;
}

/* Returns whether rows remain. */
static bool unfreeze_batch(struct lsm *lsm) {
    return !number_flushed_rows(lsm) || memtable_unfreeze_some(&lsm->memtable, true);
}

/* Settling outpaces new changes, so that the next flush does not find a backlog when it begins. */
static bool unfreeze_some(struct lsm *lsm) {
    bool has_more = unfreeze_batch(lsm);
    for (; has_more && lsm->n_changed_at_unfreeze + ROW_RUN_MAX < lsm->memtable.n_changed;
         lsm->n_changed_at_unfreeze += ROW_RUN_MAX / 2) {
        has_more = unfreeze_batch(lsm);
    }
    return has_more;
}

bool lsm_mark_flushed_clean(struct lsm *lsm) {
    if (lsm->is_unfreezing && !unfreeze_some(lsm)) {
        lsm->is_unfreezing = false;
        pthread_mutex_lock(&lsm->lock);
        forget_clears(lsm);
        pthread_mutex_unlock(&lsm->lock);
    }
    return lsm->is_unfreezing;
}

void lsm_manifest_end(struct lsm *lsm, bool is_durable) {
    struct lsm_file *gone = NULL;
    if (is_durable) {
        ASSERT(lsm->next != NULL);
        install_next_version(lsm);
        lsm->next = NULL;
        return;
    }
    bool was_listed = lsm->next != NULL;
    pthread_mutex_lock(&lsm->lock);
    if (lsm->next != NULL) {
        version_unref(lsm->next, &gone);
        lsm->next = NULL;
    }
    pthread_mutex_unlock(&lsm->lock);
    keep_in_doubt_edit(lsm, was_listed);
    /* The flush's output is discarded. A compaction's output waits for the next manifest update. */
    lsm_discard_edit(lsm, &lsm->written);
    lsm->has_written = false;
    if (lsm->is_flushing) {
        restore_unflushed_rows(lsm);
    }
}

bool lsm_manifest_is_stale(struct lsm *lsm) {
    pthread_mutex_lock(&lsm->lock);
    bool wants = lsm->has_compacted || lsm->has_in_doubt_edit;
    pthread_mutex_unlock(&lsm->lock);
    return wants;
}
