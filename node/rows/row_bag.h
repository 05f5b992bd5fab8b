/* Rows in no order. Unlike a list it tells which rows come next without a look at any, so that
 * waits for the memory can overlap. A row is in one bag at most. */
#pragma once

#include "node/rows/kept_row.h"

/* A zeroed struct is a valid, empty bag. */
struct row_bag {
    struct kept_row **rows;
    size_t count;
    size_t capacity;
};

enum { ROW_BAG_LEAST = 16 };

static inline void row_bag_resize(struct row_bag *bag) {
    bag->capacity = 2 * bag->count + ROW_BAG_LEAST;
    bag->rows = mem_realloc(bag->rows, bag->capacity * sizeof bag->rows[0]);
}

static inline void row_bag_add(struct row_bag *bag, struct kept_row *row) {
    if (bag->count == bag->capacity) {
        row_bag_resize(bag);
    }
    ASSERT(bag->count < UINT32_MAX);
    row->bag_at = (uint32_t)bag->count;
    bag->rows[bag->count++] = row;
}

static inline bool row_bag_has(const struct row_bag *bag, const struct kept_row *row) {
    return row->bag_at < bag->count && bag->rows[row->bag_at] == row;
}

/* The last one takes its place. */
static inline void row_bag_remove(struct row_bag *bag, const struct kept_row *row) {
    ASSERT(row->bag_at < bag->count);
    struct kept_row *last = bag->rows[--bag->count];
    last->bag_at = row->bag_at;
    bag->rows[row->bag_at] = last;
    if (bag->count + ROW_BAG_LEAST < bag->capacity / 8) {
        row_bag_resize(bag);
    }
}

/* Forgets all rows. */
static inline void row_bag_free(struct row_bag *bag) {
    mem_free(bag->rows);
    *bag = (struct row_bag){0};
}
