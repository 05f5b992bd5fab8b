#include "node/lsm/expiry_index.h"

#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/lsm_internal.h"

/* A sweep stops taking keys from the memtable at this size, and from SSTables at twice this. */
enum { SWEEP_KEY_BYTES = 256 << 10 };

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms) {
    return a_ms < b_ms ? a_ms : b_ms;
}

uint64_t rows_expiry_work(const struct rows *rows) {
    return rows->due.reader.work;
}

/* ---- the next expiry ---- */

static enum error_code update_stored_ms(struct rows *rows, uint64_t purged_ms,
                                        struct error *error) {
    const struct due_range empty = {.purged_ms = purged_ms, .until_ms = purged_ms};
    uint64_t first_ms = UINT64_MAX;
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < rows->list->n_parts && code == ERROR_NONE; i++) {
        struct row_file *file = rows->list->parts[i].file;
        struct due_position *position = due_position_of(&file->due, &file->rows, &empty);
        if (position != NULL && position->ms == 0) {
            code = due_position_load(&rows->due.reader, &file->rows, position, &empty, 0, error);
        }
        first_ms = position != NULL ? earlier(first_ms, position->ms) : first_ms;
    }
    rows->due.stored_ms = code == ERROR_NONE ? first_ms : 0;
    return code;
}

enum error_code rows_next_expiry(struct rows *rows, uint64_t purged_ms, uint64_t *next_ms,
                                 struct error *error) {
    const struct kept_row *kept = row_due_first(&rows->cache.due);
    enum error_code code =
        rows->due.stored_ms == 0 ? update_stored_ms(rows, purged_ms, error) : ERROR_NONE;
    uint64_t ms = rows->due.stored_ms > purged_ms ? rows->due.stored_ms : purged_ms + 1;
    ms = kept != NULL ? earlier(ms, kept->row.expires_at_ms) : ms;
    *next_ms = ms != UINT64_MAX ? ms : 0;
    return code;
}

/* ---- stale entries ---- */

/* Uses only Bloom filters, so it may return false for the newest version too. */
static bool is_newest_version(const struct rows *rows, const struct row_file *file,
                              struct slice key) {
    struct row_stretch stretch = row_list_stretch(rows->list, key);
    unsigned first = row_stretch_next(stretch, 0, key, key_filter_hash(place_decode(key)));
    return first < stretch.n_files && stretch.files[first] == file;
}

/* Checks whether the key at the position still exists with that expiry. */
static enum error_code check_entry(struct rows *rows, const struct row_file *file,
                                   const struct due_position *position, bool *is_current,
                                   struct error *error) {
    struct slice key = buffer_slice(&position->key);
    struct row_place place = place_decode(key);
    struct row row;
    rows->due.reader.work++;
    *is_current = !rows_is_cleared(rows, place.project, place.epoch);
    if (!*is_current || (rows_known(rows, place) == NULL && is_newest_version(rows, file, key))) {
        return ERROR_NONE;
    }
    enum error_code code = rows_look(rows, place, &row, error);
    *is_current = code == ERROR_NONE && row.exists && row.expires_at_ms == position->ms;
    return code;
}

/* ---- the first row ---- */

struct candidate {
    uint64_t ms;
    struct slice key;
    const struct row_file *file;
    struct due_position *position; /* NULL: the candidate is not from an SSTable */
};

/* Replaces the candidate by an earlier entry of an SSTable, which may be stale. */
static enum error_code find_earlier(struct rows *rows, struct due_range range,
                                    struct candidate *best, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < rows->list->n_parts && code == ERROR_NONE; i++) {
        struct row_file *file = rows->list->parts[i].file;
        struct due_position *position = due_position_of(&file->due, &file->rows, &range);
        range.until_ms = earlier(range.until_ms, best->ms);
        if (position == NULL || position->ms > range.until_ms) {
            continue;
        }
        code =
            due_position_load(&rows->due.reader, &file->rows, position, &range, UINT64_MAX, error);
        struct slice key = buffer_slice(&position->key);
        if (code == ERROR_NONE && position->ms <= range.until_ms &&
            (position->ms < best->ms || slice_compare(key, best->key) < 0)) {
            *best = (struct candidate){position->ms, key, file, position};
        }
    }
    return code;
}

/* The same, but skips stale entries. */
static enum error_code find_current(struct rows *rows, struct due_range range,
                                    struct candidate *best, struct error *error) {
    const struct candidate given = *best;
    for (;; *best = given) {
        bool is_current = true;
        enum error_code code = find_earlier(rows, range, best, error);
        if (code != ERROR_NONE || best->position == NULL) {
            return code;
        }
        code = check_entry(rows, best->file, best->position, &is_current, error);
        if (code != ERROR_NONE || is_current) {
            return code;
        }
        due_position_skip(best->position);
    }
}

enum error_code rows_first_due(struct rows *rows, struct due_range range, struct expired_row *first,
                               struct error *error) {
    const struct row_due *heap = &rows->cache.due;
    const struct kept_row *kept = range.project == 0
                                      ? row_due_first(heap)
                                      : row_due_first_of(heap, range.project, range.epoch);
    struct candidate best = {.ms = UINT64_MAX};
    enum error_code code = ERROR_NONE;
    if (kept != NULL && kept->row.expires_at_ms <= range.until_ms) {
        place_encode(&rows->due.key, kept_row_place(kept));
        best.ms = kept->row.expires_at_ms;
        best.key = buffer_slice(&rows->due.key);
    }
    if (range.project != 0) {
        code = find_current(rows, range, &best, error);
    } else if (rows->due.stored_ms <= earlier(range.until_ms, best.ms)) {
        rows->due.stored_ms = 0;
        code = find_current(rows, range, &best, error);
    }
    *first = code == ERROR_NONE && best.ms != UINT64_MAX
                 ? (struct expired_row){best.ms, place_decode(best.key)}
                 : (struct expired_row){0};
    return code;
}

/* ---- sweeps ---- */

/* The buffer may still move, so rows_sweep() points the rows at their keys in the end. */
static void report(struct due_sweep *sweep, uint64_t expires_at_ms, struct row_place place) {
    sweep->rows[sweep->n_rows++] = (struct expired_row){expires_at_ms, place};
    buffer_append_slice(&sweep->keys, place.key);
}

static void sweep_memtable(const struct rows *rows, struct due_sweep *sweep) {
    struct kept_row **found = mem_alloc(sweep->max_rows * sizeof found[0]);
    size_t n = row_due_collect(&rows->cache.due, sweep->until_ms, found, sweep->max_rows);
    kept_rows_fetch(found, n, ROW_WITH_KEY);
    for (size_t i = 0; i < n && sweep->keys.size < THRESHOLD(SWEEP_KEY_BYTES); i++) {
        report(sweep, found[i]->row.expires_at_ms, kept_row_place(found[i]));
    }
    if (n == sweep->max_rows || sweep->n_rows < n) {
        sweep->complete_ms = row_due_first(&rows->cache.due)->row.expires_at_ms - 1;
    }
    mem_free(found);
}

static bool may_continue(const struct rows *rows, const struct due_sweep *sweep,
                         uint64_t work_limit) {
    return rows->due.reader.work < work_limit && sweep->keys.size / 2 < THRESHOLD(SWEEP_KEY_BYTES);
}

static enum error_code sweep_file(struct rows *rows, struct row_file *file, struct due_sweep *sweep,
                                  uint64_t work_limit, struct error *error) {
    const struct due_range range = {.purged_ms = sweep->purged_ms, .until_ms = sweep->until_ms};
    struct due_position *position = due_position_of(&file->due, &file->rows, &range);
    while (position != NULL && may_continue(rows, sweep, work_limit)) {
        bool is_current;
        enum error_code code =
            due_position_load(&rows->due.reader, &file->rows, position, &range, work_limit, error);
        if (code != ERROR_NONE || !position->has_key || position->ms > range.until_ms) {
            return code;
        }
        code = check_entry(rows, file, position, &is_current, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (is_current) {
            report(sweep, position->ms, place_decode(buffer_slice(&position->key)));
        }
        due_position_skip(position);
    }
    return ERROR_NONE;
}

/* The files take turns, so that a backlog in one of them does not delay the others. */
static enum error_code sweep_files(struct rows *rows, struct due_sweep *sweep,
                                   struct error *error) {
    const struct row_list *list = rows->list;
    uint64_t work_limit = rows->due.reader.work + sweep->max_rows;
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0;
         i < list->n_parts && code == ERROR_NONE && may_continue(rows, sweep, work_limit); i++) {
        rows->due.last_part = (rows->due.last_part + 1) % list->n_parts;
        code = sweep_file(rows, list->parts[rows->due.last_part].file, sweep, work_limit, error);
    }
    return code == ERROR_NONE ? update_stored_ms(rows, sweep->purged_ms, error) : code;
}

enum error_code rows_sweep(struct rows *rows, struct due_sweep *sweep, struct error *error) {
    sweep->rows = mem_alloc(2 * sizeof sweep->rows[0] * sweep->max_rows);
    sweep->complete_ms = sweep->until_ms;
    sweep_memtable(rows, sweep);
    enum error_code code = sweep_files(rows, sweep, error);
    sweep->complete_ms = earlier(sweep->complete_ms, rows->due.stored_ms - 1);
    struct reader keys = reader_make(buffer_slice(&sweep->keys));
    for (unsigned i = 0; i < sweep->n_rows; i++) {
        sweep->rows[i].place.key = reader_take(&keys, sweep->rows[i].place.key.size);
    }
    return code;
}

void rows_rewind_sweep(struct rows *rows) {
    for (unsigned i = 0; i < rows->list->n_parts; i++) {
        rows->list->parts[i].file->due.all.ms = 0;
    }
    rows->due.stored_ms = 0;
}

void due_sweep_free(struct due_sweep *sweep) {
    mem_free(sweep->rows);
    buffer_free(&sweep->keys);
}
