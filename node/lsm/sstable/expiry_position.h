/* Positions in the expiry list of one SSTable. See expiry_index.h. */
#pragma once

#include "node/lsm/row/work_meter.h"
#include "node/lsm/sstable/sstable.h"

struct due_range {
    uint64_t purged_ms;
    uint64_t until_ms; /* inclusive */
    uint64_t project;  /* 0: all projects */
    uint64_t epoch;
};

/* The entries before a position need no further attention. */
struct due_position {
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
struct due_positions {
    struct due_position all;
    struct due_position *projects; /* of those that were searched on their own, sorted */
    size_t n_projects;
};

/* What all positions of a shard share. */
struct due_reader {
    struct sstable_cursor cursor;
    const struct sstable *piece_file; /* NULL: `piece` is empty */
    struct due_piece piece;
    uint64_t work;            /* see lsm_expiry_work() */
    struct work_meter *meter; /* may be NULL */
};

void due_positions_free(struct due_positions *positions);

/* Returns the position for the range's project, or NULL if the file cannot have a matching row. The
 * pointer is valid until the next call for this file. */
struct due_position *due_position_of(struct due_positions *positions, const struct sstable *file,
                                     const struct due_range *range);

/* Moves forward until the position has a key, lies after the range, or reader->work has reached
 * `work_limit`. In any case, the position ends up after range->purged_ms. */
enum error_code due_position_load(struct due_reader *reader, struct sstable *file,
                                  struct due_position *position, const struct due_range *range,
                                  uint64_t work_limit, struct error *error);

/* Leaves the current key. */
static inline void due_position_skip(struct due_position *position) {
    position->has_key = false;
    position->row++;
}
