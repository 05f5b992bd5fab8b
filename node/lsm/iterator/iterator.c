/* Iterators over the memtable and the SSTables.
 *
 * Two costs of a walk depend on the shard's history instead of the request: sorting the memtable,
 * and skipping tombstones. Both leave their progress behind (row_order.h, gaps.h), so a walk that
 * has used up its budget can pause, and simply start again after other work has run. */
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

struct rows_walk {
    struct join join;
    struct buffer from;
    struct buffer limit; /* empty if the walk covers all projects */
    bool has_begun;
    struct gap gap;   /* skipped since the last row; `tombstones` counts those not yet recorded */
    bool extends_gap; /* Part of `gap` is already recorded. */
};

/* ---- the budget ---- */

void rows_allow_pauses(struct rows *rows, bool is_allowed) {
    rows->walks.may_pause = is_allowed;
    rows->walks.has_budget = false;
}

uint64_t rows_tombstones_skipped(const struct rows *rows) {
    return rows->walks.skipped;
}

static void grant_budget(struct rows *rows) {
    struct walk_budget *walks = &rows->walks;
    if (walks->has_budget) {
        return;
    }
    if (++rows->gaps.step - walks->paused_step > GAP_RECENT_STEPS) {
        walks->pauses = 0;
    }
    unsigned doublings = walks->pauses / PAUSES_PER_DOUBLING;
    walks->left = (uint64_t)THRESHOLD(WALK_STEP_WORK)
                  << (doublings < DOUBLINGS_MAX ? doublings : DOUBLINGS_MAX);
    walks->has_budget = true;
}

static void spend(struct rows *rows, uint64_t work) {
    rows->walks.left -= work < rows->walks.left ? work : rows->walks.left;
}

static uint64_t slice_work(void) {
    return THRESHOLD(WALK_STEP_WORK) / STEP_SLICES + THRESHOLD(GAP_TOMBSTONES_MIN);
}

static enum error_code pause_walk(struct rows *rows, struct error *error) {
    struct walk_budget *walks = &rows->walks;
    walks->pauses += walks->left == 0 && walks->paused_step != rows->gaps.step;
    walks->paused_step = rows->gaps.step;
    return error_set(error, ERROR_BUSY, "the walk has paused");
}

/* ---- the memtable ---- */

/* Returns false if unsorted rows remain. */
static bool sort_within_budget(struct rows *rows, struct row_order *order) {
    size_t before = order->loose.count;
    row_order_tidy_some(order, rows->walks.may_pause
                                   ? (rows->walks.left + slice_work()) / SORT_WORK + 1
                                   : SIZE_MAX);
    rows->walks.visited += before - order->loose.count;
    spend(rows, (before - order->loose.count) * SORT_WORK);
    return order->loose.count == 0;
}

/* The same for the rows that are being flushed, which the flush may be sorting right now. */
static bool sort_flushing(struct rows *rows) {
    if (rows->is_sorted) {
        return true;
    }
    throttle_shorten(rows->options.throttle, 0);
    if (rows->is_sorting && rows->walks.may_pause &&
        rows->cache.leaving.count > THRESHOLD(WALK_STEP_WORK)) {
        return false;
    }
    pthread_mutex_lock(&rows->sorting);
    rows->is_sorted = sort_within_budget(rows, &rows->cache.leaving);
    pthread_mutex_unlock(&rows->sorting);
    return rows->is_sorted;
}

static enum error_code start(struct rows_walk *walk, bool goes_back, struct error *error) {
    struct rows *rows = walk->join.rows;
    struct slice from = buffer_slice(&walk->from);
    uint64_t projects =
        walk->limit.size > 0 ? row_order_bit(place_decode(from).project) : UINT64_MAX;
    bool needs_sort = (rows->cache.changed.loose_projects & projects) != 0;
    bool needs_flushing = rows->is_committing && (rows->cache.leaving.projects & projects) != 0;
    grant_budget(rows);
    if ((needs_sort && !sort_within_budget(rows, &rows->cache.changed)) ||
        (needs_flushing && !sort_flushing(rows))) {
        return pause_walk(rows, error);
    }
    join_add_order(&walk->join, &rows->cache.changed);
    if (needs_flushing) {
        join_add_order(&walk->join, &rows->cache.leaving);
    }
    for (unsigned run = 0; run < rows->list->n_runs; run++) {
        join_add_run(&walk->join, rows->list, run);
    }
    walk->has_begun = true;
    return join_begin(&walk->join, from, goes_back, error);
}

/* ---- tombstones ---- */

static void widen_gap(struct rows_walk *walk, struct slice key) {
    struct gap *gap = &walk->gap;
    bool is_first = gap->low.size == 0;
    if (is_first || walk->join.goes_back) {
        gap->low.size = 0;
        buffer_append_slice(&gap->low, key);
    }
    if (is_first || !walk->join.goes_back) {
        gap->high.size = 0;
        buffer_append_slice(&gap->high, key);
        buffer_put_u8(&gap->high, 0);
    }
}

/* Only recorded tombstones count against the budget, because a pause would not save the others. */
static enum error_code record_gap(struct rows_walk *walk, struct error *error) {
    struct rows *rows = walk->join.rows;
    struct gap *gap = &walk->gap;
    bool is_long = gap->tombstones >= THRESHOLD(GAP_TOMBSTONES_MIN);
    if (!is_long && !walk->extends_gap) {
        return ERROR_NONE;
    }
    uint64_t progress =
        gaps_add(&rows->gaps, buffer_slice(&gap->low), buffer_slice(&gap->high), gap->tombstones);
    if (progress == 0) {
        return ERROR_NONE;
    }
    gap->tombstones = 0;
    walk->extends_gap = true;
    spend(rows, progress);
    return is_long && rows->walks.may_pause && rows->walks.left == 0 ? pause_walk(rows, error)
                                                                     : ERROR_NONE;
}

static enum error_code skip_tombstone(struct rows_walk *walk, struct error *error) {
    struct join *join = &walk->join;
    const struct gap *known = gaps_find(&join->rows->gaps, join->row->key);
    widen_gap(walk, join->row->key);
    if (known != NULL) {
        walk->extends_gap = true;
        return join_begin(join, buffer_slice(join->goes_back ? &known->low : &known->high),
                          join->goes_back, error);
    }
    join->rows->walks.skipped++;
    enum error_code code =
        ++walk->gap.tombstones % slice_work() == 0 ? record_gap(walk, error) : ERROR_NONE;
    return code == ERROR_NONE ? join_next(join, error) : code;
}

/* ---- walking ---- */

struct rows_walk *rows_walk_begin(struct rows *rows, struct row_place from) {
    struct rows_walk *walk = mem_zalloc(1, sizeof *walk);
    walk->join = (struct join){.rows = rows, .is_owner = true};
    place_encode(&walk->from, from);
    return walk;
}

struct rows_walk *rows_walk_range(struct rows *rows, struct row_place from,
                                  struct row_place limit) {
    ASSERT(from.project == limit.project);
    struct rows_walk *walk = rows_walk_begin(rows, from);
    place_encode(&walk->limit, limit);
    return walk;
}

static bool is_in_range(const struct rows_walk *walk) {
    const struct join *join = &walk->join;
    return join->row != NULL &&
           (walk->limit.size == 0 ||
            (key_compare(join->row->key, buffer_slice(&walk->limit)) < 0) != join->goes_back);
}

static enum error_code step(struct rows_walk *walk, bool goes_back, bool *found,
                            struct row_place *place, struct row *row, struct error *error) {
    struct join *join = &walk->join;
    ASSERT(!walk->has_begun || join->goes_back == goes_back);
    enum error_code code = walk->has_begun ? join_next(join, error) : start(walk, goes_back, error);
    walk->gap.low.size = 0;
    walk->gap.tombstones = 0;
    walk->extends_gap = false;
    while (code == ERROR_NONE && is_in_range(walk)) {
        *place = place_decode(join->row->key);
        *row = join->row->row;
        join->rows->walks.visited++;
        if (row->exists && !rows_is_cleared(join->rows, place->project, place->epoch)) {
            join->rows->walks.left += ROW_CREDIT;
            break;
        }
        /* A recount walks all projects, and must not rely on a cache. */
        code = walk->limit.size > 0 ? skip_tombstone(walk, error) : join_next(join, error);
    }
    code = code == ERROR_NONE ? record_gap(walk, error) : code;
    *found = code == ERROR_NONE && is_in_range(walk);
    return code;
}

enum error_code rows_walk_next(struct rows_walk *walk, bool *found, struct row_place *place,
                               struct row *row, struct error *error) {
    return step(walk, false, found, place, row, error);
}

enum error_code rows_walk_previous(struct rows_walk *walk, bool *found, struct row_place *place,
                                   struct row *row, struct error *error) {
    return step(walk, true, found, place, row, error);
}

enum error_code rows_walk_value(struct rows_walk *walk, struct buffer *value, struct error *error) {
    const struct packed_row *row = walk->join.row;
    ASSERT(row->row.exists);
    if (row->row.large == 0) {
        buffer_append_slice(value, row->value);
        return ERROR_NONE;
    }
    return rows_read_apart(walk->join.rows, row->row.large, value, error);
}

void rows_walk_end(struct rows_walk *walk) {
    join_free(&walk->join);
    buffer_free(&walk->from);
    buffer_free(&walk->limit);
    buffer_free(&walk->gap.low);
    buffer_free(&walk->gap.high);
    mem_free(walk);
}
