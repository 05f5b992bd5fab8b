#include "node/lsm/memtable/row_order.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/lsm/memtable/row_sort.h"
#include "node/lsm/row/key_prefix.h"

enum { RUN_ROWS = ROW_RUN_MAX, RUNS_MIN = 16, RUN_START = 32 };
/* The runs are rebuilt if more than this fraction of the rows are unsorted. */
enum { UNSORTED_DIVISOR = 4 };

/* Never empty, and never full. */
struct row_run {
    struct row_run *previous;
    struct row_run *next;
    unsigned count;
    bool is_mixed;    /* has no heads: spans several epochs, or not examined yet */
    uint64_t project; /* shared by all rows, unless `is_mixed` */
    uint64_t epoch;
    size_t common;            /* length of the keys' common prefix */
    uint8_t start[RUN_START]; /* the first bytes of that prefix */
    uint64_t heads[RUN_ROWS]; /* each key's head, after the prefix */
    struct memtable_row *rows[RUN_ROWS];
};

/* --- heads ------------------------------------------------------------------------------------ */

static bool is_same_epoch(const struct memtable_row *row, uint64_t project, uint64_t epoch) {
    return row->project == project && row->epoch == epoch;
}

/* The common prefix of the first and the last row is shared by all rows between them. */
static void update_heads(struct row_run *run) {
    const struct memtable_row *first = run->rows[0];
    const struct memtable_row *last = run->rows[run->count - 1];
    bool is_mixed = !is_same_epoch(first, last->project, last->epoch);
    size_t common =
        is_mixed ? 0 : key_common_prefix_size(memtable_row_key(first), memtable_row_key(last));
    run->project = first->project;
    run->epoch = first->epoch;
    memcpy(run->start, first->data, common < RUN_START ? common : RUN_START);
    if (is_mixed == run->is_mixed && common == run->common) {
        return;
    }
    run->is_mixed = is_mixed;
    run->common = common;
    memtable_rows_warm_data(run->rows, run->count, WARM_KEY_BYTES);
    for (unsigned i = 0; i < run->count; i++) {
        run->heads[i] = is_mixed ? 0 : key_head(memtable_row_key(run->rows[i]), common);
    }
}

/* --- searching -------------------------------------------------------------------------------- */

static void set_start(uint64_t start[ROW_RUN_BOUND_WORDS], struct internal_key place) {
    start[0] = place.project;
    start[1] = place.epoch;
    for (unsigned i = 2; i < ROW_RUN_BOUND_WORDS; i++) {
        start[i] = key_head(place.key, (size_t)(i - 2) * KEY_HEAD_SIZE);
    }
}

/* Whether `place` sorts before all rows of the run. Reads a row only if the `start` values tie. */
static bool is_before_run(const uint64_t start[ROW_RUN_BOUND_WORDS], struct internal_key place,
                          const struct row_run_bound *run) {
    for (unsigned i = 0; i < ROW_RUN_BOUND_WORDS; i++) {
        if (start[i] != run->start[i]) {
            return start[i] < run->start[i];
        }
    }
    return row_compare(place, run->run->rows[0]) < 0;
}

/* The last run that begins at or before the place, or the first one. */
static size_t find_run(const struct row_order *order, struct internal_key place) {
    uint64_t start[ROW_RUN_BOUND_WORDS];
    set_start(start, place);
    size_t low = 0;
    size_t high = order->n_runs;
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        if (is_before_run(start, place, &order->runs[middle])) {
            high = middle;
        } else {
            low = middle;
        }
    }
    return low;
}

/* Whether `place` has the run's common prefix, so that heads can be compared. */
static bool shares_common(const struct row_run *run, struct internal_key place) {
    const uint8_t *start = run->common <= RUN_START ? run->start : run->rows[0]->data;
    return !run->is_mixed && place.project == run->project && place.epoch == run->epoch &&
           place.key.size >= run->common &&
           slice_equal(slice_make(place.key.data, run->common), slice_make(start, run->common));
}

/* Returns the number of rows in the run that sort before `place`. */
static unsigned find_in_run(const struct row_run *run, struct internal_key place) {
    if (!run->is_mixed && !shares_common(run, place)) {
        return row_compare(place, run->rows[0]) < 0 ? 0 : run->count;
    }
    uint64_t head = run->is_mixed ? 0 : key_head(place.key, run->common);
    unsigned low = 0;
    LOWER_BOUND(low, run->count, i,
                head != run->heads[i] ? head > run->heads[i]
                                      : row_compare(place, run->rows[i]) > 0);
    return low;
}

/* --- runs ------------------------------------------------------------------------------------- */

/* The run's lower bound is set here, and stays valid as rows are added and removed. */
static void insert_run(struct row_order *order, size_t at, struct row_run *run) {
    if (order->n_runs == order->capacity) {
        order->capacity = order->capacity == 0 ? RUNS_MIN : 2 * order->capacity;
        order->runs = mem_realloc(order->runs, order->capacity * sizeof(order->runs[0]));
    }
    memmove(&order->runs[at + 1], &order->runs[at], (order->n_runs - at) * sizeof(order->runs[0]));
    order->runs[at] = (struct row_run_bound){.run = run};
    set_start(order->runs[at].start, memtable_row_internal_key(run->rows[0]));
    order->n_runs++;
    run->previous = at > 0 ? order->runs[at - 1].run : NULL;
    run->next = at + 1 < order->n_runs ? order->runs[at + 1].run : NULL;
    if (run->previous != NULL) {
        run->previous->next = run;
    }
    if (run->next != NULL) {
        run->next->previous = run;
    }
}

static void remove_run(struct row_order *order, size_t at) {
    struct row_run *run = order->runs[at].run;
    if (run->previous != NULL) {
        run->previous->next = run->next;
    }
    if (run->next != NULL) {
        run->next->previous = run->previous;
    }
    order->n_runs--;
    memmove(&order->runs[at], &order->runs[at + 1], (order->n_runs - at) * sizeof(order->runs[0]));
    mem_free(run);
}

/* The second half becomes a run of its own. */
static void split_run(struct row_order *order, size_t at) {
    struct row_run *run = order->runs[at].run;
    struct row_run *second = mem_alloc(sizeof *second);
    unsigned stay = run->count / 2;
    second->count = run->count - stay;
    second->is_mixed = run->is_mixed;
    second->common = run->common;
    memcpy(second->rows, &run->rows[stay], second->count * sizeof(run->rows[0]));
    memcpy(second->heads, &run->heads[stay], second->count * sizeof(run->heads[0]));
    run->count = stay;
    insert_run(order, at + 1, second);
    update_heads(run);
    update_heads(second);
}

static void insert_row(struct row_order *order, struct memtable_row *row) {
    struct internal_key place = memtable_row_internal_key(row);
    size_t run_at = find_run(order, place);
    struct row_run *run = order->runs[run_at].run;
    unsigned at = find_in_run(run, place);
    memmove(&run->rows[at + 1], &run->rows[at], (run->count - at) * sizeof(run->rows[0]));
    memmove(&run->heads[at + 1], &run->heads[at], (run->count - at) * sizeof(run->heads[0]));
    run->rows[at] = row;
    run->heads[at] = run->is_mixed ? 0 : key_head(place.key, run->common);
    run->count++;
    if (run->is_mixed || at == 0 || at + 1 == run->count) {
        update_heads(run);
    }
    if (run->count == RUN_ROWS) {
        split_run(order, run_at);
    }
}

static unsigned take_last_run(struct row_order *order, struct memtable_row **rows) {
    const struct row_run *run = order->runs[order->n_runs - 1].run;
    unsigned n = run->count;
    memcpy(rows, run->rows, n * sizeof rows[0]);
    remove_run(order, order->n_runs - 1);
    return n;
}

static void append_run(struct row_order *order, struct memtable_row *const *rows, unsigned n) {
    struct row_run *run = mem_zalloc(1, sizeof *run);
    run->is_mixed = true;
    run->count = n;
    memcpy(run->rows, rows, n * sizeof rows[0]);
    insert_run(order, order->n_runs, run);
}

/* Rebuilds all runs. A run's heads are computed on the first insertion, which most never see. */
static void make_runs(struct row_order *order, const struct throttle *throttle) {
    enum { RUN_FILL_ROWS = RUN_ROWS / 8 * 7 };
    ASSERT(order->unsorted.rows == order->unsorted.memory);
    struct memtable_row **rows = mem_realloc(order->unsorted.memory, order->count * sizeof rows[0]);
    size_t n = order->unsorted.count;
    order->unsorted = (struct row_bag){0};
    while (order->n_runs > 0) {
        n += take_last_run(order, rows + n);
    }
    row_sort(rows, n, throttle);
    for (size_t at = 0; at < n; at += RUN_FILL_ROWS) {
        append_run(order, rows + at, n - at < RUN_FILL_ROWS ? (unsigned)(n - at) : RUN_FILL_ROWS);
    }
    mem_free(rows);
}

/* --- the order -------------------------------------------------------------------------------- */

void row_order_free(struct row_order *order) {
    for (size_t i = 0; i < order->n_runs; i++) {
        mem_free(order->runs[i].run);
    }
    mem_free(order->runs);
    row_bag_free(&order->unsorted);
    *order = (struct row_order){0};
}

void row_order_add(struct row_order *order, struct memtable_row *row) {
    row_bag_add(&order->unsorted, row);
    order->count++;
    order->projects |= row_order_project_bit(row->project);
    order->unsorted_projects |= row_order_project_bit(row->project);
}

void row_order_remove(struct row_order *order, const struct memtable_row *row) {
    order->count--;
    if (row_bag_has(&order->unsorted, row)) {
        row_bag_remove(&order->unsorted, row);
        return;
    }
    size_t run_at = find_run(order, memtable_row_internal_key(row));
    struct row_run *run = order->runs[run_at].run;
    unsigned at = 0;
    while (run->rows[at] != row) {
        at++;
        ASSERT(at < run->count);
    }
    run->count--;
    memmove(&run->rows[at], &run->rows[at + 1], (run->count - at) * sizeof(run->rows[0]));
    memmove(&run->heads[at], &run->heads[at + 1], (run->count - at) * sizeof(run->heads[0]));
    if (run->count == 0) {
        remove_run(order, run_at);
    }
}

unsigned row_order_take_run(struct row_order *order, struct memtable_row *rows[ROW_RUN_MAX]) {
    unsigned n = order->n_runs > 0 ? take_last_run(order, rows) : 0;
    while (n < ROW_RUN_MAX && order->unsorted.count > 0) {
        rows[n++] = order->unsorted.rows[--order->unsorted.count];
    }
    order->count -= n;
    return n;
}

/* Inserts the last `n` loose rows. */
static void insert_unsorted(struct row_order *order, size_t n, const struct throttle *throttle) {
    order->unsorted.count -= n;
    struct memtable_row **rows = order->unsorted.rows + order->unsorted.count;
    row_sort(rows, n, throttle);
    for (size_t i = 0; i < n; i++) {
        if (order->n_runs == 0) {
            append_run(order, &rows[i], 1);
        } else {
            insert_row(order, rows[i]);
        }
    }
}

void row_order_sort(struct row_order *order, const struct throttle *throttle) {
    struct row_bag *unsorted = &order->unsorted;
    if (unsorted->count > order->count / UNSORTED_DIVISOR) {
        make_runs(order, throttle);
    } else if (unsorted->count > 0) {
        insert_unsorted(order, unsorted->count, throttle);
        row_bag_free(unsorted);
    }
    order->unsorted_projects = 0;
}

void row_order_sort_some(struct row_order *order, size_t most) {
    if (order->unsorted.count <= most) {
        row_order_sort(order, NULL);
    } else {
        insert_unsorted(order, most, NULL);
    }
}

/* --- cursors ---------------------------------------------------------------------------------- */

/* The returned cursor has no row yet, and may be at the end of its run. */
static struct row_cursor seek(const struct row_order *order, struct internal_key place) {
    const struct row_run *run = order->n_runs > 0 ? order->runs[find_run(order, place)].run : NULL;
    return (struct row_cursor){.run = run, .at = run != NULL ? find_in_run(run, place) : 0};
}

static void load_cursor_row(struct row_cursor *cursor) {
    if (cursor->run != NULL && cursor->at == cursor->run->count) {
        cursor->run = cursor->run->next;
        cursor->at = 0;
    }
    cursor->row = cursor->run != NULL ? cursor->run->rows[cursor->at] : NULL;
}

void row_cursor_next(struct row_cursor *cursor) {
    cursor->at++;
    load_cursor_row(cursor);
}

void row_cursor_previous(struct row_cursor *cursor) {
    if (cursor->run != NULL && cursor->at == 0) {
        cursor->run = cursor->run->previous;
        cursor->at = cursor->run != NULL ? cursor->run->count : 0;
    }
    cursor->row = cursor->run != NULL ? cursor->run->rows[--cursor->at] : NULL;
}

struct row_cursor row_order_seek(const struct row_order *order, struct internal_key place) {
    struct row_cursor cursor = seek(order, place);
    load_cursor_row(&cursor);
    return cursor;
}

struct row_cursor row_order_before(const struct row_order *order, struct internal_key place) {
    struct row_cursor cursor = seek(order, place);
    row_cursor_previous(&cursor);
    return cursor;
}
