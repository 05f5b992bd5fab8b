/* Radix sort of rows by project, epoch and key. It extracts the first eight distinguishing bytes
 * of each key, to avoid reading the rows repeatedly. */
#pragma once

#include "node/lsm/row/row.h"
#include "os/throttle.h"

/* Below 0 when the place is before the row's. */
int row_compare(struct row_place place, const struct kept_row *row);
/* Only reads the rows, no two of which have the same place. */
void row_sort(struct kept_row **rows, size_t n, const struct throttle *throttle);
