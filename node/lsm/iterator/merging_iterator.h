/* Merges runs and memtable rows into one sorted sequence, which includes tombstones. If several
 * sources have a key, the newest one wins. For one thread at a time. */
#pragma once

#include "node/lsm/lsm_internal.h"

struct merging_source;

struct merging_iterator {
    struct lsm *lsm;
    bool is_owner; /* reads the files that the owner has open, else opens its own */
    bool goes_back;
    struct merging_source **sources; /* the newest first */
    unsigned n;
    struct merging_source **queue; /* those that have a row: by its key, then the newest first */
    unsigned n_queued;
    size_t common; /* their keys begin with at least so many same bytes */
    struct buffer
        *dead; /* gets a struct dead_value for each value that a newer row hides; may be NULL */
    const struct packed_row *row; /* NULL at the end */
};

/* Sources are added from the newest on. Rows in memory must not change meanwhile. */
void merging_iterator_add_memtable(struct merging_iterator *merger, const struct row_order *order);
/* The version must outlive the iterator. */
void merging_iterator_add_run(struct merging_iterator *merger, const struct lsm_version *version,
                              unsigned run);
/* Seeks to the first row at or after the key, or with `goes_back` to the last row before it.
 * Going back from an empty key starts at the very last row. May be called repeatedly. */
enum error_code merging_iterator_seek(struct merging_iterator *merger, struct slice key,
                                      bool goes_back, struct error *error);
enum error_code merging_iterator_next(struct merging_iterator *merger, struct error *error);
/* Only the last source has rows left, and begins a file: what is there can stay as it is. */
bool merging_iterator_is_through(const struct merging_iterator *merger);
void merging_iterator_free(struct merging_iterator *merger);

void dead_add(struct buffer *dead, const struct row *row);
