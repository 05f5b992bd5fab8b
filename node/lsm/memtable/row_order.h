/* The memtable's ordered index, by project, epoch and key.
 *
 * It is a sorted array of short sorted runs. Reading a row is usually a CPU cache miss, so both
 * levels store a few distinguishing bytes of each key, and most searches read one or two rows.
 * New rows stay unsorted ("loose") until an iterator or a flush needs the order, because sorting
 * in bulk is much cheaper than inserting. Not thread-safe. */
#pragma once

#include <stddef.h>

#include "node/lsm/memtable/row_bag.h"
#include "os/throttle.h"

enum { ROW_RUN_BOUND_WORDS = 5, ROW_RUN_MAX = 128 };

/* A run and its lower bound. All rows of earlier runs are below that bound. */
struct row_run_bound {
    uint64_t
        start[ROW_RUN_BOUND_WORDS]; /* project, epoch and the first bytes of a key, as numbers */
    struct row_run *run;
};

/* A zeroed struct is a valid, empty order. */
struct row_order {
    struct row_run_bound *runs;
    size_t n_runs;
    size_t capacity;
    struct row_bag unsorted;
    size_t count; /* of all rows */
    /* Sets of row_order_project_bit(), which spare a project from sorting the rows of others. */
    uint64_t projects;
    uint64_t unsorted_projects;
};

static inline uint64_t row_order_project_bit(uint64_t project) {
    return UINT64_C(1) << project % 64;
}

/* Does not free the rows. */
void row_order_free(struct row_order *order);

/* The index must not contain a row with the same project, epoch and key. */
void row_order_add(struct row_order *order, struct memtable_row *row);
void row_order_remove(struct row_order *order, const struct memtable_row *row);
/* Removes up to ROW_RUN_MAX rows, and returns their number. */
unsigned row_order_take_run(struct row_order *order, struct memtable_row *rows[ROW_RUN_MAX]);
/* Sorts the loose rows into the runs, without modifying the rows. Cursors do not see loose rows. */
void row_order_sort(struct row_order *order, const struct throttle *throttle);
/* The same for at most `most` rows, which must be at least 1. */
void row_order_sort_some(struct row_order *order, size_t most);

/* Valid until the order changes. */
struct row_cursor {
    struct memtable_row *row; /* NULL: there is none */
    const struct row_run *run;
    unsigned at;
};

/* These find the first row at or after `place`, and the last row before it. */
struct row_cursor row_order_seek(const struct row_order *order, struct internal_key place);
struct row_cursor row_order_before(const struct row_order *order, struct internal_key place);
/* The cursor must be on a row. */
void row_cursor_next(struct row_cursor *cursor);
void row_cursor_previous(struct row_cursor *cursor);
