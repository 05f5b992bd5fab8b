/* The expiry index of the memtable, ordered by expiry time, project and key.
 *
 * Each epoch of a project has a binary heap of its rows, and a second heap orders these groups by
 * their first row. A project can thus be searched or cleared without visiting other projects. */
#pragma once

#include <stddef.h>

#include "node/lsm/row/row.h"

struct due_group;
struct due_heap_entry;

struct due_heap {
    struct due_heap_entry *entries;
    size_t count;
    size_t capacity;
    bool holds_groups;
};

/* A zero-initialized index is empty. */
struct row_due {
    struct due_heap groups;     /* all that have not been cleared */
    struct due_group **buckets; /* all, by project and epoch */
    size_t n_buckets;
    size_t n_groups;
};

void row_due_free(struct row_due *due);

/* Inserts or moves the row. A tombstone or a row without an expiry is removed instead. */
void row_due_update(struct row_due *due, struct kept_row *row);
void row_due_remove(struct row_due *due, struct kept_row *row);
/* Hides the rows of an epoch from row_due_first() and row_due_collect(). */
void row_due_clear(struct row_due *due, uint64_t project, uint64_t epoch);

/* These return NULL if there is no row. */
struct kept_row *row_due_first(const struct row_due *due);
struct kept_row *row_due_first_of(const struct row_due *due, uint64_t project, uint64_t epoch);

/* Stores up to `max` rows that expire at or before `until_ms`, in no particular order, and returns
 * their number. The rows stay in the index. */
size_t row_due_collect(const struct row_due *due, uint64_t until_ms, struct kept_row **rows,
                       size_t max);
