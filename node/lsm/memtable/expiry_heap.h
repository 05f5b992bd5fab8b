/* The expiry index of the memtable, ordered by expiry time, project and key.
 *
 * Each epoch of a project has a binary heap of its rows, and a second heap orders these groups by
 * their first row. A project can thus be searched or cleared without visiting other projects. */
#pragma once

#include <stddef.h>

#include "base/hash_table.h"
#include "node/lsm/row/row.h"

struct expiry_heap_entry;

struct expiry_min_heap {
    struct expiry_heap_entry *entries;
    size_t count;
    size_t capacity;
    bool holds_groups;
};

/* A zero-initialized index is empty. */
struct expiry_heap {
    struct expiry_min_heap groups; /* all that have not been cleared */
    struct hash_table all_groups;  /* by project and epoch */
};

void expiry_heap_free(struct expiry_heap *due);

/* Inserts or moves the row. A tombstone or a row without an expiry is removed instead. */
void expiry_heap_update(struct expiry_heap *due, struct memtable_row *row);
void expiry_heap_remove(struct expiry_heap *due, struct memtable_row *row);
/* Hides the rows of an epoch from expiry_heap_first() and expiry_heap_collect(). */
void expiry_heap_clear(struct expiry_heap *due, uint64_t project, uint64_t epoch);

/* These return NULL if there is no row. */
struct memtable_row *expiry_heap_first(const struct expiry_heap *due);
struct memtable_row *expiry_heap_first_of(const struct expiry_heap *due, uint64_t project,
                                          uint64_t epoch);

/* Stores up to `max` rows that expire at or before `until_ms`, in no particular order, and returns
 * their number. The rows stay in the index. */
size_t expiry_heap_collect(const struct expiry_heap *due, uint64_t until_ms,
                           struct memtable_row **rows, size_t max);
size_t expiry_heap_collect_of(const struct expiry_heap *due, uint64_t project, uint64_t epoch,
                              uint64_t until_ms, struct memtable_row **rows, size_t max);
