/* Merges runs and memtable rows into one sorted sequence, which includes tombstones. If several
 * sources have a key, the newest one wins. For one thread at a time. */
#pragma once

#include "node/lsm/lsm_internal.h"

struct merging_source;

struct merging_iterator {
    struct lsm *lsm;
    bool is_owner; /* use the owner thread's open files instead of opening new ones */
    bool is_descending;
    struct merging_source **sources; /* the newest first */
    unsigned n;
    struct merging_source **queue; /* sources that have a row, by key and then newest first */
    unsigned n_queued;
    size_t common; /* length of a prefix that all their keys share */
    struct buffer
        *dead; /* gets a struct dead_value for each value that a newer row hides; may be NULL */
    const struct sstable_row *row; /* NULL at the end */
};

/* Add sources from newest to oldest. The memtable must not change during the iteration. */
void merging_iterator_add_memtable(struct merging_iterator *merger, const struct row_order *order);
/* The version must outlive the iterator. */
void merging_iterator_add_run(struct merging_iterator *merger, const struct lsm_version *version,
                              unsigned run);
/* Seeks to the first row at or after the key, or with `is_descending` to the last row before it.
 * Going back from an empty key starts at the very last row. May be called repeatedly. */
enum error_code merging_iterator_seek(struct merging_iterator *merger, struct slice key,
                                      bool is_descending, struct error *error);
enum error_code merging_iterator_next(struct merging_iterator *merger, struct error *error);
/* Whether only the oldest source has rows left and is at the start of a file, so that its remaining
 * files need no rewrite. The rest of a partly compacted file does, because it keeps all of that
 * file on the disk. */
bool merging_iterator_only_oldest(const struct merging_iterator *merger);
void merging_iterator_free(struct merging_iterator *merger);

void dead_values_add(struct buffer *dead, const struct row *row);
