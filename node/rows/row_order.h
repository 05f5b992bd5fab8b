/* Rows in the order of their projects, epochs and keys.
 *
 * They stand in sorted runs, and these in a sorted array. A row is somewhere in memory, and to look
 * at it costs more than all else: so the array has the beginning of each run's first key, and each
 * run a few bytes of every key beside its rows, those in which its keys differ first. Most searches
 * look at one or two rows.
 *
 * A run that is touched has to come from the memory too, and nearly all of it. So a new row first
 * lies loose beside its run, and several take their places at once. */
#pragma once

#include <stddef.h>

#include "node/rows/kept_row.h"

enum { ROW_RUN_START = 5, ROW_RUN_MAX = 128 };

/* A run, and where it begins: no row of it is before that, and all of the runs before it are. */
struct row_run_place {
    uint64_t start[ROW_RUN_START]; /* project, epoch and the first bytes of a key, as numbers */
    struct row_run *run;
};

/* A zeroed struct is a valid, empty order. */
struct row_order {
    struct row_run_place *runs;
    size_t n_runs;
    size_t capacity;
    struct kept_row *newest; /* waits until its run is near the processor; NULL: none */
    struct row_run *untidy;  /* a list with all runs that have loose rows */
};

/* Forgets all rows. */
void row_order_free(struct row_order *order);

/* No row of the same place may be in it. */
void row_order_add(struct row_order *order, struct kept_row *row);
void row_order_remove(struct row_order *order, struct kept_row *row);
/* Puts loose rows in their places. All that follows wants that done since the last row was added.
 */
void row_order_tidy(struct row_order *order);

/* The first row at or behind the place, and the last one before it; NULL when there is none. */
struct kept_row *row_order_from(const struct row_order *order, struct row_place place);
struct kept_row *row_order_before(const struct row_order *order, struct row_place place);
/* Fills in the rows at or behind the place, up to `most`, and tells how many those are. */
unsigned row_order_list(const struct row_order *order, struct row_place place,
                        struct kept_row **rows, unsigned most);
/* Takes out up to ROW_RUN_MAX rows at its end, and tells how many those are. */
unsigned row_order_take_run(struct row_order *order, struct kept_row *rows[ROW_RUN_MAX]);
/* Neighbours of a row; NULL when there is none. */
struct kept_row *row_order_next(const struct kept_row *row);
struct kept_row *row_order_previous(const struct kept_row *row);
