/* Several sources of rows as one: runs of a list, and rows in memory. Where more than one has a
 * key, the newest source decides. Marks of deleted rows come like rows. */
#pragma once

#include "node/lsm/lsm_internal.h"

struct join_source;

struct join {
    struct rows *rows;
    bool is_owner; /* reads the files that the owner has open, else opens its own */
    bool goes_back;
    struct join_source **sources; /* the newest first */
    unsigned n;
    struct join_source **queue; /* those that have a row: by its key, then the newest first */
    unsigned n_queued;
    size_t common; /* their keys begin with at least so many same bytes */
    struct buffer
        *dead; /* gets a struct dead_value for each value that a newer row hides; may be NULL */
    const struct packed_row *row; /* NULL at the end */
};

/* Sources are added from the newest on. Rows in memory must not change meanwhile. */
void join_add_order(struct join *join, const struct row_order *order);
/* The list must stay. */
void join_add_run(struct join *join, const struct row_list *list, unsigned run);
/* To the first row at or behind the key, or to the last one before it, from where the join goes
 * back. An empty key going back: the last row of all. Call it again to seek. */
enum error_code join_begin(struct join *join, struct slice key, bool goes_back,
                           struct error *error);
enum error_code join_next(struct join *join, struct error *error);
/* Only the last source has rows left, and begins a file: what is there can stay as it is. */
bool join_is_through(const struct join *join);
void join_free(struct join *join);

void dead_add(struct buffer *dead, const struct row *row);
