/* Radix sort of rows by project, epoch and key. It extracts the first eight distinguishing bytes
 * of each key, to avoid reading the rows repeatedly. */
#pragma once

#include "node/lsm/row/row.h"
#include "os/throttle.h"

/* Returns a negative number if `place` sorts before the row. */
int row_compare(struct internal_key place, const struct memtable_row *row);
/* The rows must be distinct. They are not modified. */
void row_sort(struct memtable_row **rows, size_t n, const struct throttle *throttle);
