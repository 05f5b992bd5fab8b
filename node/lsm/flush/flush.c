/* Commits: from rows in memory to a list that has them. */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/output/blob_writer.h"
#include "node/lsm/output/run_writer.h"

/* ---- beginning ---- */

void rows_commit_begin(struct rows *rows) {
    ASSERT(!rows->is_committing && rows->next == NULL);
    while (rows_settle(rows)) {
    }
    row_cache_leave(&rows->cache);
    rows->is_sorting = false;
    rows->is_sorted = false;
    rows->is_committing = true;
    pthread_mutex_lock(&rows->lock);
    rows->cleared.number = rows->clears.number + (rows->cleared.n > 0);
    for (size_t i = 0; i < rows->cleared.n; i++) {
        rows->cleared.items[i].number = rows->cleared.number;
    }
    clears_take(&rows->leaving_clears, &rows->cleared);
    pthread_mutex_unlock(&rows->lock);
}

/* ---- writing: on any thread ---- */

static const struct row_order *sort_leaving(struct rows *rows, const struct throttle *throttle) {
    rows->is_sorting = true;
    pthread_mutex_lock(&rows->sorting);
    row_order_tidy(&rows->cache.leaving, throttle);
    rows->is_sorted = true;
    pthread_mutex_unlock(&rows->sorting);
    return &rows->cache.leaving;
}

struct commit_writer {
    struct rows *rows;
    struct run_writer run;
    struct blob_writer values;
    bool keeps_marks;
    struct list_change change;
};

/* A cached row must learn the number of its value, or a change of its expiry would write the value
 * again. Only the owner may change the row, and only after the flush has succeeded. */
struct flushed_value {
    struct kept_row *kept;
    uint64_t number;
};

static enum error_code put_apart(struct commit_writer *writer, struct kept_row *kept,
                                 struct packed_row *row, struct error *error) {
    struct rows *rows = writer->rows;
    pthread_mutex_lock(&rows->lock);
    row->row.large = ++rows->last_value;
    pthread_mutex_unlock(&rows->lock);
    const struct flushed_value flushed = {.kept = kept, .number = row->row.large};
    buffer_append(&rows->flushed_values, &flushed, sizeof flushed);
    enum error_code code =
        blob_writer_add(&writer->values, row->row.large, row->value, &writer->change, error);
    row->value = (struct slice){0};
    return code;
}

static enum error_code write_row(struct commit_writer *writer, struct kept_row *kept,
                                 struct buffer *key, struct error *error) {
    struct rows *rows = writer->rows;
    enum error_code code = ERROR_NONE;
    if (clears_have(&rows->leaving_clears, kept->project, kept->epoch) ||
        clears_have(&rows->clears, kept->project, kept->epoch) ||
        (!kept->row.exists && !writer->keeps_marks)) {
        return code;
    }
    place_encode(key, kept_row_place(kept));
    struct packed_row row = {
        .key = buffer_slice(key), .row = kept->row, .value = kept_row_value(kept)};
    if (row.row.large != 0) {
        row.value = (struct slice){0};
    } else if (row.value.size > THRESHOLD(ROW_PACKED_MAX)) {
        code = put_apart(writer, kept, &row, error);
    }
    return code == ERROR_NONE ? run_writer_add(&writer->run, &row, &writer->change, error) : code;
}

static enum error_code write_rows(struct commit_writer *writer, struct error *error) {
    const struct throttle *throttle = writer->rows->options.throttle;
    struct row_cursor at =
        row_order_from(sort_leaving(writer->rows, throttle), (struct row_place){0});
    struct buffer key = {0};
    enum error_code code = ERROR_NONE;
    while (at.row != NULL && code == ERROR_NONE) {
        struct kept_row *next[ROW_CACHE_FETCH_MAX];
        unsigned n = 0;
        for (; at.row != NULL && n < ROW_CACHE_FETCH_MAX; row_cursor_next(&at)) {
            next[n++] = at.row;
        }
        if (at.row != NULL) {
            throttle_yield(throttle);
        }
        kept_rows_fetch(next, n, ROW_WHOLE);
        for (unsigned i = 0; i < n && code == ERROR_NONE; i++) {
            code = write_row(writer, next[i], &key, error);
        }
    }
    buffer_free(&key);
    return code;
}

static void abandon(struct commit_writer *writer) {
    run_writer_abandon(&writer->run);
    blob_writer_abandon(&writer->values);
    rows_drop_change(writer->rows, &writer->change);
}

enum error_code rows_commit_write(struct rows *rows, struct error *error) {
    struct commit_writer writer = {.rows = rows,
                                   .values = {.rows = rows},
                                   .run = {.rows = rows,
                                           .clears = rows->leaving_clears.number,
                                           .expected_bytes = rows->cache.leaving_data_bytes}};
    rows_close_gone(rows);
    pthread_mutex_lock(&rows->lock);
    writer.keeps_marks = rows->list->n_parts > 0;
    writer.run.file_bytes = run_file_bytes(rows);
    writer.values.file_bytes = blob_file_bytes(rows);
    unsigned n_runs = rows->list->n_runs;
    bool has_doubt = rows->has_doubt;
    writer.change.run = ++rows->last_run;
    pthread_mutex_unlock(&rows->lock);
    if (has_doubt) {
        return error_set(error, ERROR_BUSY, "%s: the manifest must be synced first", rows->path);
    }
    if (n_runs >= RUNS_MAX) {
        return error_set(error, ERROR_BUSY, "%s: compaction is behind", rows->path);
    }
    enum error_code code = write_rows(&writer, error);
    code = code == ERROR_NONE ? blob_writer_end(&writer.values, &writer.change, error) : code;
    code = code == ERROR_NONE ? run_writer_end(&writer.run, &writer.change, error) : code;
    if (code != ERROR_NONE) {
        abandon(&writer);
        return code;
    }
    pthread_mutex_lock(&rows->lock);
    rows->written = writer.change;
    rows->has_written = true;
    pthread_mutex_unlock(&rows->lock);
    return ERROR_NONE;
}

/* ---- the list ---- */

enum error_code rows_commit_list(struct rows *rows, struct error *error) {
    struct row_file *gone = NULL;
    ASSERT(rows->next == NULL && (!rows->is_committing || rows->has_written));
    pthread_mutex_lock(&rows->lock);
    struct row_list *next = row_list_change(rows->list, &rows->written);
    rows->takes_merged = rows->has_merged;
    if (rows->takes_merged) {
        struct row_list *before = next;
        next = row_list_change(before, &rows->merged);
        row_list_unref(before, &gone);
        ASSERT(gone == NULL);
    }
    pthread_mutex_unlock(&rows->lock);
    rows->next = next;
    return list_table_save(rows, next, rows->takes_merged ? &rows->merged : NULL, error);
}

/* Values that a merge found dead count for their files. */
static void note_dead(const struct row_list *list, const struct list_change *change) {
    for (size_t i = 0; i < dead_count(&change->dead); i++) {
        row_list_add_dead(list, dead_values(&change->dead)[i]);
    }
}

/* Clears that no file has rows of, nor memory. */
static void forget_clears(struct rows *rows) {
    rows->clears_changed = clears_forget(&rows->clears, rows_clears_done(rows->list));
}

static void drop_files(const struct row_list *old, const struct row_list *next) {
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

static void keep_doubtful(struct rows *rows, bool was_listed) {
    if (was_listed && rows->has_written) {
        ASSERT(!rows->has_doubt);
        pthread_mutex_lock(&rows->lock);
        rows->doubtful = rows->written;
        rows->has_doubt = true;
        rows->written = (struct list_change){0};
        pthread_mutex_unlock(&rows->lock);
    }
}

static void drop_doubtful(struct rows *rows) {
    struct list_change *change = &rows->doubtful;
    for (unsigned i = 0; i < change->n_files; i++) {
        change->files[i]->is_dropped = true;
    }
    for (unsigned i = 0; i < change->n_values; i++) {
        change->values[i]->is_dropped = true;
    }
    list_change_free(change, &rows->gone);
    rows->has_doubt = false;
}

/* The new list is the one that counts. */
static void settle(struct rows *rows) {
    pthread_mutex_lock(&rows->lock);
    struct row_list *old = rows->list;
    rows->list = rows->next;
    drop_files(old, rows->list);
    uint64_t old_blob_bytes = row_list_blob_totals(old).bytes;
    if (old->tombstones > 0 && rows->list->tombstones == 0) {
        gaps_clear(&rows->gaps); /* Every write would still have to search them. */
    }
    row_list_unref(old, &rows->gone);
    if (rows->takes_merged) {
        note_dead(rows->list, &rows->merged);
        list_change_free(&rows->merged, &rows->gone);
        rows->has_merged = false;
    }
    value_merge_note_manifest(rows, old_blob_bytes);
    list_change_free(&rows->written, &rows->gone);
    drop_doubtful(rows);
    rows->has_written = false;
    if (rows->is_committing) {
        clears_take(&rows->clears, &rows->leaving_clears);
        rows->shrunk_bytes += rows->cache.leaving_shrunk_bytes;
        rows->is_committing = false;
        rows->is_settling = true;
        rows->settled_for = rows->cache.n_changed;
    }
    if (!rows->is_settling) {
        forget_clears(rows);
    }
    rows->due.stored_ms = 0;
    rows->cursor.file = NULL; /* it may go */
    rows->due.reader.cursor.file = NULL;
    rows->due.reader.piece_file = NULL;
    pthread_mutex_unlock(&rows->lock);
}

/* Rows that the commit did not write are changed as before, but for those that changed since. */
static void take_back(struct rows *rows) {
    buffer_free(&rows->flushed_values);
    while (row_cache_settle(&rows->cache, false)) {
    }
    rows->is_committing = false;
    pthread_mutex_lock(&rows->lock);
    clears_take(&rows->cleared, &rows->leaving_clears);
    pthread_mutex_unlock(&rows->lock);
}

/* Returns true once all rows have their numbers. Until then, no row may be settled and freed. */
static bool number_flushed_rows(struct rows *rows) {
    struct buffer *values = &rows->flushed_values;
    for (unsigned n = 0; n < ROW_RUN_MAX && values->size > 0; n++) {
        struct flushed_value flushed;
        values->size -= sizeof flushed;
        memcpy(&flushed, values->data + values->size, sizeof flushed);
        row_cache_set_value_number(&rows->cache, flushed.kept, flushed.number);
    }
    return values->size == 0;
}

/* Returns whether rows remain. */
static bool settle_batch(struct rows *rows) {
    return !number_flushed_rows(rows) || row_cache_settle(&rows->cache, true);
}

/* Settling outpaces new changes, so that the next flush does not find a backlog when it begins. */
static bool settle_some(struct rows *rows) {
    bool has_more = settle_batch(rows);
    for (; has_more && rows->settled_for + ROW_RUN_MAX < rows->cache.n_changed;
         rows->settled_for += ROW_RUN_MAX / 2) {
        has_more = settle_batch(rows);
    }
    return has_more;
}

bool rows_settle(struct rows *rows) {
    if (rows->is_settling && !settle_some(rows)) {
        rows->is_settling = false;
        pthread_mutex_lock(&rows->lock);
        forget_clears(rows);
        pthread_mutex_unlock(&rows->lock);
    }
    return rows->is_settling;
}

void rows_commit_end(struct rows *rows, bool is_committed) {
    struct row_file *gone = NULL;
    if (is_committed) {
        ASSERT(rows->next != NULL);
        settle(rows);
        rows->next = NULL;
        return;
    }
    bool was_listed = rows->next != NULL;
    pthread_mutex_lock(&rows->lock);
    if (rows->next != NULL) {
        row_list_unref(rows->next, &gone);
        rows->next = NULL;
    }
    pthread_mutex_unlock(&rows->lock);
    keep_doubtful(rows, was_listed);
    /* What the commit wrote is alone without its list; what a merge wrote waits for the next
     * one. */
    rows_drop_change(rows, &rows->written);
    rows->has_written = false;
    if (rows->is_committing) {
        take_back(rows);
    }
}

bool rows_wants_list(struct rows *rows) {
    pthread_mutex_lock(&rows->lock);
    bool wants = rows->has_merged || rows->has_doubt;
    pthread_mutex_unlock(&rows->lock);
    return wants;
}
