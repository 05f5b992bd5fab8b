/* Iterators over the memtable and the SSTables.
 *
 * Two costs of an iterator depend on the shard's history instead of the request: sorting the
 * memtable, and skipping tombstones. Both leave their progress behind (row_order.h, gaps.h), so an
 * iterator that has used up its budget can pause, and simply start again after other work has run.
 */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/lsm/iterator/merging_iterator.h"
#include "node/lsm/row/key_prefix.h"

/* The unit of work is one skipped tombstone. */
enum {
    WALK_STEP_WORK = 8192,
    SORT_WORK = 4,    /* for each row that is sorted into the memtable */
    ROW_CREDIT = 4,   /* for each row that is returned, because a pause repeats that work */
    STEP_SLICES = 32, /* The budget is checked this often, and each walk gets at least one slice. */
    /* Concurrent writes can undo progress. A growing budget guarantees that a read completes. */
    PAUSES_PER_DOUBLING = 128,
    DOUBLINGS_MAX = 32
};

/* The work meter counts a microsecond for each tombstone and each sorted row. */
enum { SORT_SLICE_ROWS = 4096, SEEK_US = 4 };

struct lsm_iterator {
    struct merging_iterator merger;
    struct buffer from;
    struct buffer limit; /* empty if the walk covers all projects */
    bool has_begun;
    struct gap gap;   /* skipped since the last row; `tombstones` counts those not yet recorded */
    bool extends_gap; /* Part of `gap` is already recorded. */
};

/* ---- the budget ---- */

void lsm_allow_pauses(struct lsm *lsm, bool is_allowed) {
    lsm->walks.may_pause = is_allowed;
    lsm->walks.has_budget = false;
}

void lsm_count_work(struct lsm *lsm, struct work_meter *meter) {
    lsm->meter = meter;
    lsm->due.reader.meter = meter;
}

uint64_t lsm_tombstones_skipped(const struct lsm *lsm) {
    return lsm->walks.skipped;
}

static void grant_budget(struct lsm *lsm) {
    struct iterator_budget *walks = &lsm->walks;
    if (walks->has_budget) {
        return;
    }
    if (++lsm->gaps.step - walks->paused_step > GAP_RECENT_STEPS) {
        walks->pauses = 0;
    }
    unsigned doublings = walks->pauses / PAUSES_PER_DOUBLING;
    walks->left = (uint64_t)THRESHOLD(WALK_STEP_WORK)
                  << (doublings < DOUBLINGS_MAX ? doublings : DOUBLINGS_MAX);
    walks->has_budget = true;
}

static void spend_budget(struct lsm *lsm, uint64_t work) {
    lsm->walks.left -= work < lsm->walks.left ? work : lsm->walks.left;
}

static uint64_t slice_work(void) {
    return THRESHOLD(WALK_STEP_WORK) / STEP_SLICES + THRESHOLD(GAP_TOMBSTONES_MIN);
}

static enum error_code pause_walk(struct lsm *lsm, struct error *error) {
    struct iterator_budget *walks = &lsm->walks;
    walks->pauses += walks->left == 0 && walks->paused_step != lsm->gaps.step;
    walks->paused_step = lsm->gaps.step;
    return error_set(error, ERROR_BUSY, "the key scan was paused to let other requests run");
}

/* ---- the memtable ---- */

/* Returns false if unsorted rows remain. */
static bool sort_within_budget(struct lsm *lsm, struct row_order *order) {
    size_t before = order->unsorted.count;
    size_t unpaused = lsm->meter != NULL ? THRESHOLD(SORT_SLICE_ROWS) : SIZE_MAX;
    row_order_sort_some(
        order, lsm->walks.may_pause ? (lsm->walks.left + slice_work()) / SORT_WORK + 1 : unpaused);
    lsm->walks.visited += before - order->unsorted.count;
    spend_budget(lsm, (before - order->unsorted.count) * SORT_WORK);
    return order->unsorted.count == 0;
}

/* The same for the rows that are being flushed, which the flush may be sorting right now. */
static bool sort_flushing(struct lsm *lsm) {
    if (lsm->is_sorted) {
        return true;
    }
    throttle_shorten(lsm->options.throttle, 0);
    if (lsm->is_sorting && lsm->walks.may_pause &&
        lsm->memtable.frozen.count > THRESHOLD(WALK_STEP_WORK)) {
        return false;
    }
    pthread_mutex_lock(&lsm->sorting);
    lsm->is_sorted = sort_within_budget(lsm, &lsm->memtable.frozen);
    pthread_mutex_unlock(&lsm->sorting);
    return lsm->is_sorted;
}

static enum error_code start(struct lsm_iterator *iterator, bool is_descending,
                             struct error *error) {
    struct lsm *lsm = iterator->merger.lsm;
    struct slice from = buffer_slice(&iterator->from);
    uint64_t projects = iterator->limit.size > 0
                            ? row_order_project_bit(internal_key_decode(from).project)
                            : UINT64_MAX;
    bool needs_sort = (lsm->memtable.changed.unsorted_projects & projects) != 0;
    bool needs_flushing = lsm->is_flushing && (lsm->memtable.frozen.projects & projects) != 0;
    grant_budget(lsm);
    work_meter_add(lsm->meter, SEEK_US);
    while ((needs_sort && !sort_within_budget(lsm, &lsm->memtable.changed)) ||
           (needs_flushing && !sort_flushing(lsm))) {
        if (lsm->walks.may_pause) {
            return pause_walk(lsm, error);
        }
        work_meter_add(lsm->meter, THRESHOLD(SORT_SLICE_ROWS));
    }
    merging_iterator_add_memtable(&iterator->merger, &lsm->memtable.changed);
    if (needs_flushing) {
        merging_iterator_add_memtable(&iterator->merger, &lsm->memtable.frozen);
    }
    for (unsigned run = 0; run < lsm->current->n_runs; run++) {
        merging_iterator_add_run(&iterator->merger, lsm->current, run);
    }
    iterator->has_begun = true;
    return merging_iterator_seek(&iterator->merger, from, is_descending, error);
}

/* ---- tombstones ---- */

static void widen_gap(struct lsm_iterator *iterator, struct slice key) {
    struct gap *gap = &iterator->gap;
    bool is_first = gap->low.size == 0;
    if (is_first || iterator->merger.is_descending) {
        buffer_assign(&gap->low, key);
    }
    if (is_first || !iterator->merger.is_descending) {
        buffer_assign(&gap->high, key);
        buffer_put_u8(&gap->high, 0);
    }
}

/* Only recorded tombstones count against the budget, because a pause would not save the others. */
static enum error_code record_gap(struct lsm_iterator *iterator, struct error *error) {
    struct lsm *lsm = iterator->merger.lsm;
    struct gap *gap = &iterator->gap;
    bool is_long = gap->tombstones >= THRESHOLD(GAP_TOMBSTONES_MIN);
    if (!is_long && !iterator->extends_gap) {
        return ERROR_NONE;
    }
    uint64_t progress =
        gaps_add(&lsm->gaps, buffer_slice(&gap->low), buffer_slice(&gap->high), gap->tombstones);
    if (progress == 0) {
        return ERROR_NONE;
    }
    gap->tombstones = 0;
    iterator->extends_gap = true;
    spend_budget(lsm, progress);
    return is_long && lsm->walks.may_pause && lsm->walks.left == 0 ? pause_walk(lsm, error)
                                                                   : ERROR_NONE;
}

static enum error_code skip_tombstone(struct lsm_iterator *iterator, struct error *error) {
    struct merging_iterator *merger = &iterator->merger;
    const struct gap *known = gaps_find(&merger->lsm->gaps, merger->row->key);
    widen_gap(iterator, merger->row->key);
    work_meter_add(merger->lsm->meter, 1);
    if (known != NULL) {
        iterator->extends_gap = true;
        return merging_iterator_seek(
            merger, buffer_slice(merger->is_descending ? &known->low : &known->high),
            merger->is_descending, error);
    }
    merger->lsm->walks.skipped++;
    enum error_code code =
        ++iterator->gap.tombstones % slice_work() == 0 ? record_gap(iterator, error) : ERROR_NONE;
    return code == ERROR_NONE ? merging_iterator_next(merger, error) : code;
}

/* ---- walking ---- */

struct lsm_iterator *lsm_iterator_begin(struct lsm *lsm, struct internal_key from) {
    struct lsm_iterator *iterator = mem_zalloc(1, sizeof *iterator);
    iterator->merger = (struct merging_iterator){.lsm = lsm, .is_owner = true};
    internal_key_encode(&iterator->from, from);
    return iterator;
}

struct lsm_iterator *lsm_iterator_range(struct lsm *lsm, struct internal_key from,
                                        struct internal_key limit) {
    ASSERT(from.project == limit.project);
    struct lsm_iterator *iterator = lsm_iterator_begin(lsm, from);
    internal_key_encode(&iterator->limit, limit);
    return iterator;
}

static bool is_in_range(const struct lsm_iterator *iterator) {
    const struct merging_iterator *merger = &iterator->merger;
    return merger->row != NULL && (iterator->limit.size == 0 ||
                                   (key_compare(merger->row->key, buffer_slice(&iterator->limit)) <
                                    0) != merger->is_descending);
}

static enum error_code step(struct lsm_iterator *iterator, bool is_descending, bool *found,
                            struct internal_key *place, struct row *row, struct error *error) {
    struct merging_iterator *merger = &iterator->merger;
    ASSERT(!iterator->has_begun || merger->is_descending == is_descending);
    enum error_code code = iterator->has_begun ? merging_iterator_next(merger, error)
                                               : start(iterator, is_descending, error);
    iterator->gap.low.size = 0;
    iterator->gap.tombstones = 0;
    iterator->extends_gap = false;
    while (code == ERROR_NONE && is_in_range(iterator)) {
        *place = internal_key_decode(merger->row->key);
        *row = merger->row->row;
        merger->lsm->walks.visited++;
        if (row->exists && !lsm_is_cleared(merger->lsm, place->project, place->epoch)) {
            merger->lsm->walks.left += ROW_CREDIT;
            break;
        }
        /* A recount iterates over all projects, and must not rely on a cache. */
        code = iterator->limit.size > 0 ? skip_tombstone(iterator, error)
                                        : merging_iterator_next(merger, error);
    }
    code = code == ERROR_NONE ? record_gap(iterator, error) : code;
    *found = code == ERROR_NONE && is_in_range(iterator);
    return code;
}

enum error_code lsm_iterator_next(struct lsm_iterator *iterator, bool *found,
                                  struct internal_key *place, struct row *row,
                                  struct error *error) {
    return step(iterator, false, found, place, row, error);
}

enum error_code lsm_iterator_previous(struct lsm_iterator *iterator, bool *found,
                                      struct internal_key *place, struct row *row,
                                      struct error *error) {
    return step(iterator, true, found, place, row, error);
}

enum error_code lsm_iterator_value(struct lsm_iterator *iterator, struct buffer *value,
                                   struct error *error) {
    const struct sstable_row *row = iterator->merger.row;
    ASSERT(row->row.exists);
    if (row->row.large == 0) {
        buffer_append_slice(value, row->value);
        return ERROR_NONE;
    }
    return lsm_read_blob(iterator->merger.lsm, row->row.large, value, error);
}

void lsm_iterator_end(struct lsm_iterator *iterator) {
    merging_iterator_free(&iterator->merger);
    buffer_free(&iterator->from);
    buffer_free(&iterator->limit);
    buffer_free(&iterator->gap.low);
    buffer_free(&iterator->gap.high);
    mem_free(iterator);
}
