/* The owners that hold the most of a node's memory, for status and metrics. */
#pragma once

#include "base/bytes.h"
#include "base/limits.h"

enum { MEMORY_HOLDERS_MAX = 5 };

struct memory_holder {
    uint64_t bytes;
    size_t name_size;
    uint8_t name[LIMIT_PROJECT_NAME];
};

struct memory_holders {
    unsigned n;
    struct memory_holder list[MEMORY_HOLDERS_MAX]; /* largest first; the names differ */
};

/* Adds to the holder with this name, and keeps it if it is among the largest. */
void memory_holders_add(struct memory_holders *holders, struct slice name, uint64_t bytes);
