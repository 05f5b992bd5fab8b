#include "node/rows/row_order.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/rows/key_prefix.h"

enum { RUN_ROWS = ROW_RUN_MAX, RUNS_MIN = 16, RUN_START = 32, LOOSE_MAX = 16 };

/* Never empty, and has room for its loose rows. */
struct row_run {
    struct row_run *next_untidy;
    bool is_listed; /* among the untidy ones */
    unsigned n_loose;
    struct kept_row *loose[LOOSE_MAX];
    struct row_run *previous;
    struct row_run *next;
    unsigned count;
    bool is_mixed;    /* of several epochs: no heads */
    uint64_t project; /* else of all rows, ... */
    uint64_t epoch;
    size_t common;            /* ... whose keys begin with the same so many bytes, ... */
    uint8_t start[RUN_START]; /* ... as far as they fit here */
    uint64_t heads[RUN_ROWS]; /* the next bytes of each key, as a number of the same order */
    struct kept_row *rows[RUN_ROWS];
};

static int compare_numbers(uint64_t a, uint64_t b) {
    return (a > b) - (a < b);
}

static int compare(struct row_place place, const struct kept_row *row) {
    int order = compare_numbers(place.project, row->project);
    order = order != 0 ? order : compare_numbers(place.epoch, row->epoch);
    return order != 0 ? order : slice_compare(place.key, kept_row_key(row));
}

static void fetch_key(const struct kept_row *row) {
    memory_fetch_line(&row->key_size);
    memory_fetch_line(row->data);
}

/* --- heads ------------------------------------------------------------------------------------ */

static bool is_same_epoch(const struct kept_row *row, uint64_t project, uint64_t epoch) {
    return row->project == project && row->epoch == epoch;
}

/* What the first and the last row have in common, all between them have. */
static void update_heads(struct row_run *run) {
    const struct kept_row *first = run->rows[0];
    const struct kept_row *last = run->rows[run->count - 1];
    bool is_mixed = !is_same_epoch(first, last->project, last->epoch);
    size_t common = is_mixed ? 0 : key_common(kept_row_key(first), kept_row_key(last));
    run->project = first->project;
    run->epoch = first->epoch;
    memcpy(run->start, first->data, common < RUN_START ? common : RUN_START);
    if (is_mixed == run->is_mixed && common == run->common) {
        return;
    }
    run->is_mixed = is_mixed;
    run->common = common;
    for (unsigned i = 0; i < run->count; i++) {
        fetch_key(run->rows[i]);
    }
    for (unsigned i = 0; i < run->count; i++) {
        run->heads[i] = is_mixed ? 0 : key_head(kept_row_key(run->rows[i]), common);
    }
}

/* --- searching -------------------------------------------------------------------------------- */

static void set_start(uint64_t start[ROW_RUN_START], struct row_place place) {
    start[0] = place.project;
    start[1] = place.epoch;
    for (unsigned i = 2; i < ROW_RUN_START; i++) {
        start[i] = key_head(place.key, (size_t)(i - 2) * KEY_HEAD_SIZE);
    }
}

/* Whether the place is before all rows of the run. Only where the numbers are the same a row has
 * to tell. */
static bool is_before_run(const uint64_t start[ROW_RUN_START], struct row_place place,
                          const struct row_run_place *run) {
    for (unsigned i = 0; i < ROW_RUN_START; i++) {
        if (start[i] != run->start[i]) {
            return start[i] < run->start[i];
        }
    }
    return compare(place, run->run->rows[0]) < 0;
}

/* The last run that begins at or before the place, or the first one. */
static size_t find_run(const struct row_order *order, struct row_place place) {
    uint64_t start[ROW_RUN_START];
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

/* Whether the heads tell where the place belongs. */
static bool shares_common(const struct row_run *run, struct row_place place) {
    const uint8_t *start = run->common <= RUN_START ? run->start : run->rows[0]->data;
    return !run->is_mixed && place.project == run->project && place.epoch == run->epoch &&
           place.key.size >= run->common &&
           slice_equal(slice_make(place.key.data, run->common), slice_make(start, run->common));
}

/* How many rows of the run stand before the place. */
static unsigned find_in_run(const struct row_run *run, struct row_place place) {
    if (!run->is_mixed && !shares_common(run, place)) {
        return compare(place, run->rows[0]) < 0 ? 0 : run->count;
    }
    uint64_t head = run->is_mixed ? 0 : key_head(place.key, run->common);
    unsigned low = 0;
    unsigned high = run->count;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        int ordered = compare_numbers(head, run->heads[middle]);
        ordered = ordered != 0 ? ordered : compare(place, run->rows[middle]);
        if (ordered > 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static unsigned place_in_run(const struct kept_row *row) {
    const struct row_run *run = row->in.run;
    unsigned at = 0;
    while (run->rows[at] != row) {
        at++;
        ASSERT(at < run->count);
    }
    return at;
}

static struct kept_row *first_of(const struct row_run *run) {
    return run != NULL ? run->rows[0] : NULL;
}

static struct kept_row *last_of(const struct row_run *run) {
    return run != NULL ? run->rows[run->count - 1] : NULL;
}

/* --- runs ------------------------------------------------------------------------------------- */

/* Where the run begins stays as it is while rows come and go: they keep to it. */
static void insert_run(struct row_order *order, size_t at, struct row_run *run) {
    if (order->n_runs == order->capacity) {
        order->capacity = order->capacity == 0 ? RUNS_MIN : 2 * order->capacity;
        order->runs = mem_realloc(order->runs, order->capacity * sizeof(order->runs[0]));
    }
    memmove(&order->runs[at + 1], &order->runs[at], (order->n_runs - at) * sizeof(order->runs[0]));
    order->runs[at] = (struct row_run_place){.run = run};
    if (run->count > 0) {
        set_start(order->runs[at].start, kept_row_place(run->rows[0]));
    }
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
    second->is_listed = false;
    second->n_loose = 0;
    unsigned stay = run->count / 2;
    second->count = run->count - stay;
    second->is_mixed = run->is_mixed;
    second->common = run->common;
    memcpy(second->rows, &run->rows[stay], second->count * sizeof(run->rows[0]));
    memcpy(second->heads, &run->heads[stay], second->count * sizeof(run->heads[0]));
    for (unsigned i = 0; i < second->count; i++) {
        second->rows[i]->in.run = second;
    }
    run->count = stay;
    insert_run(order, at + 1, second);
    update_heads(run);
    update_heads(second);
}

static void insert_row(struct row_run *run, struct kept_row *row) {
    struct row_place place = kept_row_place(row);
    unsigned at = run->count > 0 ? find_in_run(run, place) : 0;
    memmove(&run->rows[at + 1], &run->rows[at], (run->count - at) * sizeof(run->rows[0]));
    memmove(&run->heads[at + 1], &run->heads[at], (run->count - at) * sizeof(run->heads[0]));
    run->rows[at] = row;
    run->heads[at] = run->is_mixed ? 0 : key_head(place.key, run->common);
    run->count++;
    if (at == 0 || at + 1 == run->count) {
        update_heads(run);
    }
}

static void tidy_run(struct row_order *order, struct row_run *run) {
    memory_fetch(run, sizeof *run); /* most of it is looked at or moved */
    for (unsigned i = 0; i < run->n_loose; i++) {
        fetch_key(run->loose[i]);
    }
    for (unsigned i = 0; i < run->n_loose; i++) {
        insert_row(run, run->loose[i]);
    }
    run->n_loose = 0;
    if (run->count > RUN_ROWS - LOOSE_MAX) {
        split_run(order, find_run(order, kept_row_place(run->rows[0])));
    }
}

/* --- the order -------------------------------------------------------------------------------- */

void row_order_free(struct row_order *order) {
    for (size_t i = 0; i < order->n_runs; i++) {
        mem_free(order->runs[i].run);
    }
    mem_free(order->runs);
    *order = (struct row_order){0};
}

static void loosen_newest(struct row_order *order) {
    if (order->newest == NULL) {
        return;
    }
    struct row_run *run = order->newest->in.run;
    run->loose[run->n_loose++] = order->newest;
    order->newest = NULL;
    if (!run->is_listed) {
        run->is_listed = true;
        run->next_untidy = order->untidy;
        order->untidy = run;
    }
    if (run->n_loose == LOOSE_MAX) {
        tidy_run(order, run);
    }
}

void row_order_add(struct row_order *order, struct kept_row *row) {
    if (order->n_runs == 0) {
        row->in.run = mem_zalloc(1, sizeof(struct row_run));
        insert_run(order, 0, row->in.run);
        insert_row(row->in.run, row);
        return;
    }
    loosen_newest(order);
    row->in.run = order->runs[find_run(order, kept_row_place(row))].run;
    order->newest = row;
    memory_fetch(row->in.run, offsetof(struct row_run, previous));
}

static bool is_tidy(const struct row_order *order) {
    return order->newest == NULL && order->untidy == NULL;
}

void row_order_tidy(struct row_order *order) {
    loosen_newest(order);
    while (order->untidy != NULL) {
        struct row_run *run = order->untidy;
        order->untidy = run->next_untidy;
        run->is_listed = false;
        tidy_run(order, run);
    }
}

void row_order_remove(struct row_order *order, struct kept_row *row) {
    row_order_tidy(order);
    struct row_run *run = row->in.run;
    if (run->count == 1) {
        remove_run(order, find_run(order, kept_row_place(row)));
        return;
    }
    unsigned at = place_in_run(row);
    run->count--;
    memmove(&run->rows[at], &run->rows[at + 1], (run->count - at) * sizeof(run->rows[0]));
    memmove(&run->heads[at], &run->heads[at + 1], (run->count - at) * sizeof(run->heads[0]));
}

unsigned row_order_take_run(struct row_order *order, struct kept_row *rows[ROW_RUN_MAX]) {
    ASSERT(is_tidy(order));
    if (order->n_runs == 0) {
        return 0;
    }
    const struct row_run *run = order->runs[order->n_runs - 1].run;
    unsigned n = run->count;
    memcpy(rows, run->rows, n * sizeof rows[0]);
    remove_run(order, order->n_runs - 1);
    return n;
}

unsigned row_order_list(const struct row_order *order, struct row_place place,
                        struct kept_row **rows, unsigned most) {
    ASSERT(is_tidy(order));
    if (order->n_runs == 0) {
        return 0;
    }
    const struct row_run *run = order->runs[find_run(order, place)].run;
    unsigned n = 0;
    for (unsigned at = find_in_run(run, place); run != NULL && n < most; run = run->next, at = 0) {
        while (at < run->count && n < most) {
            rows[n++] = run->rows[at++];
        }
    }
    return n;
}

struct kept_row *row_order_from(const struct row_order *order, struct row_place place) {
    struct kept_row *row;
    return row_order_list(order, place, &row, 1) > 0 ? row : NULL;
}

struct kept_row *row_order_before(const struct row_order *order, struct row_place place) {
    ASSERT(is_tidy(order));
    if (order->n_runs == 0) {
        return NULL;
    }
    const struct row_run *run = order->runs[find_run(order, place)].run;
    unsigned at = find_in_run(run, place);
    return at > 0 ? run->rows[at - 1] : last_of(run->previous);
}

struct kept_row *row_order_next(const struct kept_row *row) {
    const struct row_run *run = row->in.run;
    unsigned at = place_in_run(row) + 1;
    return at < run->count ? run->rows[at] : first_of(run->next);
}

struct kept_row *row_order_previous(const struct kept_row *row) {
    const struct row_run *run = row->in.run;
    unsigned at = place_in_run(row);
    return at > 0 ? run->rows[at - 1] : last_of(run->previous);
}
