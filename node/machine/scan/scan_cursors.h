/* Maps SCAN cursors to positions among a project's keys. This cache is not replicated: the position
 * of an unknown cursor is recovered from its hash (docs/commands.md, "SCAN").
 *
 * A position is a string, and the scan resumes at the first key that is not less than it.
 * A project's positions share their common parts, so long keys need little memory. A project that
 * exceeds SCAN_PROJECT_BYTES_MAX loses its oldest cursors, starting with used ones, whose scans
 * have moved on. A full table evicts the cursors of the project that scanned least recently. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { SCAN_CURSORS_BYTES_MAX = 4 << 20, SCAN_PROJECT_BYTES_MAX = SCAN_CURSORS_BYTES_MAX / 4 };

struct scan_table;

/* A zeroed struct is a valid, empty table. */
struct scan_cursors {
    struct scan_table *table; /* NULL until needed */
};

/* What a cursor belongs to. */
struct scan_owner {
    uint64_t project;
    uint64_t epoch;
};

void scan_cursors_free(struct scan_cursors *cursors);

/* Stores the position of a cursor. If `is_found` is false, the search for the cursor is unfinished
 * and no key before `position` has its hash. If two positions are found for one cursor, the smaller
 * is kept: resuming there may repeat keys, but misses none. */
void scan_cursors_put(struct scan_cursors *cursors, struct scan_owner owner, uint64_t cursor,
                      struct slice position, bool is_found);
/* Copies the position into the empty buffer. Returns false if the cursor is unknown. */
bool scan_cursors_find(struct scan_cursors *cursors, struct scan_owner owner, uint64_t cursor,
                       struct buffer *position, bool *is_found);
