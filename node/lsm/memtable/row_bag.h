/* An array of rows in approximate insertion order. Unlike a linked list, it allows the next rows
 * to be prefetched. A row is in at most one bag. Not thread-safe. */
#pragma once

#include <string.h>

#include "node/lsm/row/row.h"

/* A zeroed struct is a valid, empty bag. */
struct row_bag {
    struct memtable_row **memory;
    struct memtable_row **rows; /* points into `memory`, after the rows taken from the front */
    size_t count;
    size_t capacity;   /* from `rows` on */
    uint32_t first_at; /* bag_position of rows[0]; these numbers wrap around */
};

enum { ROW_BAG_CAPACITY_MIN = 16 };

static inline void row_bag_resize(struct row_bag *bag) {
    if (bag->rows != bag->memory) {
        memmove(bag->memory, bag->rows, bag->count * sizeof bag->rows[0]);
    }
    bag->capacity = 2 * bag->count + ROW_BAG_CAPACITY_MIN;
    bag->rows = bag->memory = mem_realloc(bag->memory, bag->capacity * sizeof bag->rows[0]);
}

static inline void row_bag_shrink(struct row_bag *bag) {
    if (bag->count + ROW_BAG_CAPACITY_MIN <
        ((size_t)(bag->rows - bag->memory) + bag->capacity) / 8) {
        row_bag_resize(bag);
    }
}

static inline void row_bag_add(struct row_bag *bag, struct memtable_row *row) {
    if (bag->count == bag->capacity) {
        row_bag_resize(bag);
    }
    ASSERT(bag->count < UINT32_MAX);
    row->bag_position = bag->first_at + (uint32_t)bag->count;
    bag->rows[bag->count++] = row;
}

static inline bool row_bag_has(const struct row_bag *bag, const struct memtable_row *row) {
    uint32_t at = row->bag_position - bag->first_at;
    return at < bag->count && bag->rows[at] == row;
}

/* Moves the last row into the freed position. */
static inline void row_bag_remove(struct row_bag *bag, const struct memtable_row *row) {
    uint32_t at = row->bag_position - bag->first_at;
    ASSERT(at < bag->count);
    struct memtable_row *last = bag->rows[--bag->count];
    last->bag_position = row->bag_position;
    bag->rows[at] = last;
    row_bag_shrink(bag);
}

/* Does not access any row's memory. */
static inline struct memtable_row *row_bag_take_first(struct row_bag *bag) {
    ASSERT(bag->count > 0);
    struct memtable_row *first = *bag->rows++;
    bag->first_at++;
    bag->count--;
    bag->capacity--;
    row_bag_shrink(bag);
    return first;
}

/* Does not free the rows. */
static inline void row_bag_free(struct row_bag *bag) {
    mem_free(bag->memory);
    *bag = (struct row_bag){0};
}
