/* Reads rows for invariant checks (base/checked.h), on the owner's thread. Unlike an iterator,
 * these functions do not sort the memtable, fill a cache or count work, so later requests take the
 * same paths as they do without the checks. Rows arrive in no particular order. */
#pragma once

#include "node/lsm/lsm.h"

/* Visits the unflushed rows and tombstones, including cleared ones. Does no I/O. */
void lsm_inspect_changes(const struct lsm *lsm,
                         void (*visit)(void *data, const struct memtable_row *kept), void *data);

struct lsm_inspector {
    void *data;
    bool (*wants_project)(void *data, uint64_t project);
    void (*visit)(void *data, struct internal_key place, const struct row *row, struct slice value);
};

/* Visits the live rows of the wanted projects, through file handles of its own. Returns false if a
 * file is unreadable, is corrupt, or has the legacy format, which cannot reveal corruption. */
bool lsm_inspect_rows(struct lsm *lsm, const struct lsm_inspector *inspector);

/* Like lsm_get_cached(), but does not count as a use of the row. */
const struct memtable_row *lsm_inspect_cached(const struct lsm *lsm, struct internal_key place);

struct lsm_extent {
    uint64_t cached_rows; /* including the unflushed ones */
    uint64_t stored_rows; /* including tombstones and replaced rows */
    unsigned files;
};
/* Returns what the cost of an inspection depends on. */
struct lsm_extent lsm_inspect_extent(const struct lsm *lsm);
