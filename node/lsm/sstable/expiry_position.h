/* Positions in the expiry list of one SSTable. See expiry_index.h. */
#pragma once

#include "node/lsm/row/work_meter.h"
#include "node/lsm/sstable/sstable.h"

struct expiry_search_range {
    uint64_t purged_ms;
    uint64_t until_ms; /* inclusive */
    uint64_t project;  /* 0: all projects */
    uint64_t epoch;
};

/* The entries before a position need no further attention. */
struct expiry_position {
    uint64_t project; /* 0: all projects */
    uint64_t epoch;
    uint64_t first_block; /* with a project: the blocks that may hold its rows; 0: not known yet */
    uint64_t last_block;
    uint64_t ms; /* of the current entry; 0: not positioned yet; UINT64_MAX: at the end */
    uint64_t entry;
    uint64_t block;
    unsigned row;
    bool has_key; /* `row` expires at `ms`, and `key` is its encoded place */
    struct buffer key;
};

/* Belongs to the owner's thread, and starts zero-initialized. */
struct expiry_positions {
    struct expiry_position all;
    struct expiry_position *projects; /* of those that were searched on their own, sorted */
    size_t n_projects;
};

/* What all positions of a shard share. */
struct expiry_reader {
    struct sstable_cursor cursor;
    const struct sstable *piece_file; /* NULL: `piece` is empty */
    struct expiry_page piece;
    uint64_t work;            /* see lsm_expiry_work() */
    struct work_meter *meter; /* may be NULL */
};

void expiry_positions_free(struct expiry_positions *positions);
/* Makes the next search of this project start from the beginning. */
void expiry_positions_rewind(struct expiry_positions *positions, uint64_t project);

/* Returns the position for the range's project, or NULL if the file cannot have a matching row. The
 * pointer is valid until the next call for this file. */
struct expiry_position *expiry_position_of(struct expiry_positions *positions,
                                           const struct sstable *file,
                                           const struct expiry_search_range *range);

/* Moves forward until the position has a key, lies after the range, or reader->work has reached
 * `work_limit`. In any case, the position ends up after range->purged_ms. */
enum error_code expiry_position_load(struct expiry_reader *reader, struct sstable *file,
                                     struct expiry_position *position,
                                     const struct expiry_search_range *range, uint64_t work_limit,
                                     struct error *error);

/* Leaves the current key. */
static inline void expiry_position_skip(struct expiry_position *position) {
    position->has_key = false;
    position->row++;
}
