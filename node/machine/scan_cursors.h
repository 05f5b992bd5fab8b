/* Where SCANs stand: which place among a project's keys a cursor means. A memory aid that no
 * replica needs to share: a cursor that is not found here is found again by its hash
 * (docs/commands.md, "SCAN").
 *
 * A place is a string that keys are compared with: the scan goes on with the first key that is not
 * before it. Places of a project share what they have in common, so that long keys cost little
 * memory. One project has SCAN_SHARE_BYTES at most. When that is full its oldest cursors go, first
 * those that were used, since their scans stand behind others by now. When the table is, those of
 * the project go that scanned longest ago. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { SCAN_BYTES = 4 << 20, SCAN_SHARE_BYTES = SCAN_BYTES / 4 };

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

/* Remembers the place of a cursor. `is_found`: false while the cursor is still being looked for,
 * and no key before `place` has its hash. Of two places found for the same cursor the first in
 * order stays: going on from there repeats keys, but misses none. */
void scan_cursors_put(struct scan_cursors *cursors, struct scan_owner owner, uint64_t cursor,
                      struct slice place, bool is_found);
/* Appends the place to the empty buffer; false when the cursor is not known. */
bool scan_cursors_find(struct scan_cursors *cursors, struct scan_owner owner, uint64_t cursor,
                       struct buffer *place, bool *is_found);
