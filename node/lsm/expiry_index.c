#include "node/lsm/expiry_index.h"

#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/lsm_internal.h"

/* A sweep stops taking keys from the memtable at this size, and from SSTables at twice this. */
enum { SWEEP_KEY_BYTES = 256 << 10 };

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms) {
    return a_ms < b_ms ? a_ms : b_ms;
}

uint64_t lsm_expiry_work(const struct lsm *lsm) {
    return lsm->due.reader.work;
}

/* ---- the next expiry ---- */

static enum error_code update_stored_ms(struct lsm *lsm, uint64_t purged_ms, struct error *error) {
    const struct expiry_search_range empty = {.purged_ms = purged_ms, .until_ms = purged_ms};
    uint64_t first_ms = UINT64_MAX;
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < lsm->current->n_parts && code == ERROR_NONE; i++) {
        struct lsm_file *file = lsm->current->parts[i].file;
        struct expiry_position *position = expiry_position_of(&file->due, &file->sstable, &empty);
        if (position != NULL && position->ms == 0) {
            code =
                expiry_position_load(&lsm->due.reader, &file->sstable, position, &empty, 0, error);
        }
        first_ms = position != NULL ? earlier(first_ms, position->ms) : first_ms;
    }
    lsm->due.stored_ms = code == ERROR_NONE ? first_ms : 0;
    return code;
}

enum error_code lsm_next_expiry(struct lsm *lsm, uint64_t purged_ms, uint64_t *next_ms,
                                struct error *error) {
    const struct memtable_row *kept = expiry_heap_first(&lsm->memtable.due);
    enum error_code code =
        lsm->due.stored_ms == 0 ? update_stored_ms(lsm, purged_ms, error) : ERROR_NONE;
    uint64_t ms = lsm->due.stored_ms > purged_ms ? lsm->due.stored_ms : purged_ms + 1;
    ms = kept != NULL ? earlier(ms, kept->row.expires_at_ms) : ms;
    *next_ms = ms != UINT64_MAX ? ms : 0;
    return code;
}

/* ---- stale entries ---- */

/* Uses only Bloom filters, so it may return false for the newest version too. */
static bool is_newest_version(const struct lsm *lsm, const struct lsm_file *file,
                              struct slice key) {
    struct key_interval interval = version_find_interval(lsm->current, key);
    unsigned first = key_interval_next_file(interval, 0, key, bloom_hash(internal_key_decode(key)));
    return first < interval.n_files && interval.files[first] == file;
}

/* Checks whether the key at the position still exists with that expiry. */
static enum error_code check_entry(struct lsm *lsm, const struct lsm_file *file,
                                   const struct expiry_position *position, bool *is_current,
                                   struct error *error) {
    struct slice key = buffer_slice(&position->key);
    struct internal_key place = internal_key_decode(key);
    struct row row;
    lsm->due.reader.work++;
    work_meter_add(lsm->meter, 1);
    *is_current = !lsm_is_cleared(lsm, place.project, place.epoch);
    if (!*is_current || (lsm_get_cached(lsm, place) == NULL && is_newest_version(lsm, file, key))) {
        return ERROR_NONE;
    }
    enum error_code code = lsm_get_uncached(lsm, place, &row, error);
    *is_current = code == ERROR_NONE && row.exists && row.expires_at_ms == position->ms;
    return code;
}

/* ---- the first row ---- */

struct candidate {
    uint64_t ms;
    struct slice key;
    const struct lsm_file *file;
    struct expiry_position *position; /* NULL: the candidate is not from an SSTable */
};

/* Replaces the candidate by an earlier entry of an SSTable, which may be stale. */
static enum error_code find_earlier(struct lsm *lsm, struct expiry_search_range range,
                                    struct candidate *best, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < lsm->current->n_parts && code == ERROR_NONE; i++) {
        struct lsm_file *file = lsm->current->parts[i].file;
        struct expiry_position *position = expiry_position_of(&file->due, &file->sstable, &range);
        range.until_ms = earlier(range.until_ms, best->ms);
        if (position == NULL || position->ms > range.until_ms) {
            continue;
        }
        code = expiry_position_load(&lsm->due.reader, &file->sstable, position, &range, UINT64_MAX,
                                    error);
        struct slice key = buffer_slice(&position->key);
        if (code == ERROR_NONE && position->ms <= range.until_ms &&
            (position->ms < best->ms || slice_compare(key, best->key) < 0)) {
            *best = (struct candidate){position->ms, key, file, position};
        }
    }
    return code;
}

/* The same, but skips stale entries. */
static enum error_code find_current(struct lsm *lsm, struct expiry_search_range range,
                                    struct candidate *best, struct error *error) {
    const struct candidate given = *best;
    for (;; *best = given) {
        bool is_current = true;
        enum error_code code = find_earlier(lsm, range, best, error);
        if (code != ERROR_NONE || best->position == NULL) {
            return code;
        }
        code = check_entry(lsm, best->file, best->position, &is_current, error);
        if (code != ERROR_NONE || is_current) {
            return code;
        }
        expiry_position_skip(best->position);
    }
}

enum error_code lsm_first_expired(struct lsm *lsm, struct expiry_search_range range,
                                  struct expired_row *first, struct error *error) {
    const struct expiry_heap *heap = &lsm->memtable.due;
    const struct memtable_row *kept = range.project == 0
                                          ? expiry_heap_first(heap)
                                          : expiry_heap_first_of(heap, range.project, range.epoch);
    struct candidate best = {.ms = UINT64_MAX};
    enum error_code code = ERROR_NONE;
    if (kept != NULL && kept->row.expires_at_ms <= range.until_ms) {
        internal_key_encode(&lsm->due.key, memtable_row_internal_key(kept));
        best.ms = kept->row.expires_at_ms;
        best.key = buffer_slice(&lsm->due.key);
    }
    if (range.project != 0) {
        lsm->due.has_searched = true;
        code = find_current(lsm, range, &best, error);
    } else if (lsm->due.stored_ms <= earlier(range.until_ms, best.ms)) {
        lsm->due.stored_ms = 0;
        code = find_current(lsm, range, &best, error);
    }
    *first = code == ERROR_NONE && best.ms != UINT64_MAX
                 ? (struct expired_row){best.ms, internal_key_decode(best.key)}
                 : (struct expired_row){0};
    return code;
}

/* ---- sweeps ---- */

/* The buffer may still move, so link_keys() points the rows at their keys in the end. */
static void add_expired_row(struct expiry_sweep *sweep, uint64_t expires_at_ms,
                            struct internal_key place) {
    sweep->rows[sweep->n_rows++] = (struct expired_row){expires_at_ms, place};
    buffer_append_slice(&sweep->keys, place.key);
}

static void link_keys(struct expiry_sweep *sweep) {
    struct reader keys = reader_make(buffer_slice(&sweep->keys));
    for (unsigned i = 0; i < sweep->n_rows; i++) {
        sweep->rows[i].place.key = reader_take(&keys, sweep->rows[i].place.key.size);
    }
}

/* Begins a sweep of one project, or of all if `project` is 0. */
static void sweep_memtable(const struct lsm *lsm, uint64_t project, uint64_t epoch,
                           struct expiry_sweep *sweep) {
    const struct expiry_heap *heap = &lsm->memtable.due;
    struct memtable_row **found = mem_alloc(sweep->max_rows * sizeof found[0]);
    size_t n = project == 0 ? expiry_heap_collect(heap, sweep->until_ms, found, sweep->max_rows)
                            : expiry_heap_collect_of(heap, project, epoch, sweep->until_ms, found,
                                                     sweep->max_rows);
    sweep->rows = mem_alloc(2 * sizeof sweep->rows[0] * sweep->max_rows);
    sweep->complete_ms = sweep->until_ms;
    memtable_rows_warm_data(found, n, WARM_KEY_BYTES);
    for (size_t i = 0; i < n && sweep->keys.size < THRESHOLD(SWEEP_KEY_BYTES); i++) {
        add_expired_row(sweep, found[i]->row.expires_at_ms, memtable_row_internal_key(found[i]));
    }
    if (n == sweep->max_rows || sweep->n_rows < n) {
        const struct memtable_row *first =
            project == 0 ? expiry_heap_first(heap) : expiry_heap_first_of(heap, project, epoch);
        sweep->complete_ms = first->row.expires_at_ms - 1;
    }
    mem_free(found);
}

static bool may_continue(const struct lsm *lsm, const struct expiry_sweep *sweep,
                         uint64_t work_limit) {
    return lsm->due.reader.work < work_limit && sweep->keys.size / 2 < THRESHOLD(SWEEP_KEY_BYTES);
}

static enum error_code sweep_file(struct lsm *lsm, struct lsm_file *file,
                                  struct expiry_position *position, struct expiry_sweep *sweep,
                                  uint64_t work_limit, struct error *error) {
    const struct expiry_search_range range = {.purged_ms = sweep->purged_ms,
                                              .until_ms = sweep->until_ms};
    while (position != NULL && may_continue(lsm, sweep, work_limit)) {
        bool is_current;
        enum error_code code = expiry_position_load(&lsm->due.reader, &file->sstable, position,
                                                    &range, work_limit, error);
        if (code != ERROR_NONE || !position->has_key || position->ms > range.until_ms) {
            return code;
        }
        code = check_entry(lsm, file, position, &is_current, error);
        if (code != ERROR_NONE) {
            return code;
        }
        if (is_current) {
            add_expired_row(sweep, position->ms, internal_key_decode(buffer_slice(&position->key)));
        }
        expiry_position_skip(position);
    }
    return ERROR_NONE;
}

/* The files take turns, so that a backlog in one of them does not delay the others. */
static enum error_code sweep_files(struct lsm *lsm, struct expiry_sweep *sweep,
                                   struct error *error) {
    const struct lsm_version *version = lsm->current;
    uint64_t work_limit = lsm->due.reader.work + sweep->max_rows;
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0;
         i < version->n_parts && code == ERROR_NONE && may_continue(lsm, sweep, work_limit); i++) {
        lsm->due.last_part = (lsm->due.last_part + 1) % version->n_parts;
        struct lsm_file *file = version->parts[lsm->due.last_part].file;
        struct expiry_position *position =
            expiry_position_of(&file->due, &file->sstable, &(struct expiry_search_range){0});
        code = sweep_file(lsm, file, position, sweep, work_limit, error);
    }
    return code == ERROR_NONE ? update_stored_ms(lsm, sweep->purged_ms, error) : code;
}

enum error_code lsm_sweep_expired(struct lsm *lsm, struct expiry_sweep *sweep,
                                  struct error *error) {
    sweep_memtable(lsm, 0, 0, sweep);
    enum error_code code = sweep_files(lsm, sweep, error);
    sweep->complete_ms = earlier(sweep->complete_ms, lsm->due.stored_ms - 1);
    link_keys(sweep);
    return code;
}

/* lsm_first_expired() shares the project's position, so it must not stay beyond a current row. */
static enum error_code peek_file(struct lsm *lsm, struct lsm_file *file,
                                 const struct expiry_search_range *range,
                                 struct expiry_sweep *sweep, uint64_t work_limit,
                                 struct error *error) {
    struct expiry_position *position = expiry_position_of(&file->due, &file->sstable, range);
    if (position == NULL) {
        return ERROR_NONE;
    }
    struct expiry_position ahead = *position;
    unsigned n_rows = sweep->n_rows;
    ahead.key = (struct buffer){0};
    buffer_assign(&ahead.key, buffer_slice(&position->key));
    enum error_code code = sweep_file(lsm, file, &ahead, sweep, work_limit, error);
    sweep->complete_ms =
        earlier(sweep->complete_ms, ahead.ms > range->purged_ms ? ahead.ms - 1 : range->purged_ms);
    if (code == ERROR_NONE && sweep->n_rows == n_rows) {
        buffer_free(&position->key);
        *position = ahead;
    } else {
        buffer_free(&ahead.key);
    }
    return code;
}

enum error_code lsm_peek_expired(struct lsm *lsm, uint64_t project, uint64_t epoch,
                                 struct expiry_sweep *sweep, struct error *error) {
    const struct expiry_search_range range = {sweep->purged_ms, sweep->until_ms, project, epoch};
    uint64_t work_limit = lsm->due.reader.work + sweep->max_rows;
    enum error_code code = ERROR_NONE;
    sweep_memtable(lsm, project, epoch, sweep);
    for (unsigned i = 0; i < lsm->current->n_parts && code == ERROR_NONE; i++) {
        code = peek_file(lsm, lsm->current->parts[i].file, &range, sweep, work_limit, error);
    }
    link_keys(sweep);
    return code;
}

void lsm_rewind_sweep(struct lsm *lsm) {
    for (unsigned i = 0; i < lsm->current->n_parts; i++) {
        lsm->current->parts[i].file->due.all.ms = 0;
    }
    lsm->due.stored_ms = 0;
}

void expiry_sweep_free(struct expiry_sweep *sweep) {
    mem_free(sweep->rows);
    buffer_free(&sweep->keys);
}
