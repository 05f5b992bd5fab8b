/* The expiry index: finds the rows whose time has passed.
 *
 * The memtable has an exact index (expiry_heap.h). Each SSTable has a list of expiry times, which
 * never changes, so an entry becomes *stale* when its row is renewed, deleted or cleared. Entries
 * are checked only once their time has come, and those operations therefore cost nothing here.
 * Replicas flush and compact independently, so each has different stale entries.
 *
 * Every function takes `purged_ms`, the caller's promise that no row expires at or before that
 * time. Earlier entries are skipped without being checked. Only the owner's thread may call. */
#pragma once

#include "node/lsm/lsm.h"
#include "node/lsm/sstable/expiry_position.h"

/* No row expires before *next_ms, except those that a sweep has reported. The result is 0 if none
 * expires at all. Reads files only in the first call after a change of the manifest or a rewind. */
enum error_code lsm_next_expiry(struct lsm *lsm, uint64_t purged_ms, uint64_t *next_ms,
                                struct error *error);

struct expired_row {
    uint64_t expires_at_ms;
    struct internal_key place;
};

/* Finds the first row of the range by time, project and key, which is the same on every replica.
 * first->expires_at_ms is 0 if there is none. The key is valid until the next call. A search of all
 * projects must not follow a sweep without a rewind. */
enum error_code lsm_first_expired(struct lsm *lsm, struct expiry_search_range range,
                                  struct expired_row *first, struct error *error);

struct expiry_sweep {
    /* Input. */
    uint64_t purged_ms;
    uint64_t until_ms;
    unsigned max_rows; /* for the memtable, and the same again for the SSTables */
    /* Output, which expiry_sweep_free() releases. */
    struct expired_row *rows; /* in no particular order, and possibly with duplicates */
    unsigned n_rows;
    uint64_t complete_ms; /* sweeps have reported every row that expires up to this time */
    struct buffer keys;
};

/* Reports some expired rows with a bounded amount of work. It may report none although more exist.
 * The next sweep continues after them, so the caller must either remove them or rewind. */
enum error_code lsm_sweep_expired(struct lsm *lsm, struct expiry_sweep *sweep, struct error *error);
/* Does the same for one project, but reports rows again until they are removed. */
enum error_code lsm_peek_expired(struct lsm *lsm, uint64_t project, uint64_t epoch,
                                 struct expiry_sweep *sweep, struct error *error);
void lsm_rewind_sweep(struct lsm *lsm);
void expiry_sweep_free(struct expiry_sweep *sweep);

/* The work done in SSTables since they were opened, in units of about one row lookup. */
uint64_t lsm_expiry_work(const struct lsm *lsm);
