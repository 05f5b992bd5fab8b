/* Sorting rows by project, epoch and key. A look at a row costs more than all else, so eight bytes
 * of each are taken, the first in which they differ, and these are sorted by their digits. */
#pragma once

#include "node/lsm/row/row.h"
#include "os/throttle.h"

/* Below 0 when the place is before the row's. */
int row_compare(struct row_place place, const struct kept_row *row);
/* Only reads the rows, no two of which have the same place. */
void row_sort(struct kept_row **rows, size_t n, const struct throttle *throttle);
