/* Range tombstones for cleared projects. Each covers all epochs of a project up to a given one,
 * and is kept until no file has such rows. No I/O; the caller synchronizes. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct clear {
    uint64_t project;
    uint64_t epoch;
    uint64_t number; /* identifies the flush that recorded it: see struct lsm_file */
    uint64_t bytes;  /* approximate size of the cleared rows */
};

/* A zeroed struct is valid and empty. */
struct clears {
    struct clear *items; /* by project */
    size_t n;
    size_t capacity;
    uint64_t number;
};

void clears_add(struct clears *clears, struct clear clear);
/* Moves all items of `from` into `clears`, which also takes its number. */
void clears_take(struct clears *clears, struct clears *from);
struct clears clears_copy(const struct clears *clears);
bool clears_have(const struct clears *clears, uint64_t project, uint64_t epoch);
/* Removes the clears up to `number`, and returns whether there were any. */
bool clears_forget(struct clears *clears, uint64_t number);
/* Returns the total size of the clears after `number`. */
uint64_t clears_bytes(const struct clears *clears, uint64_t number);
void clears_free(struct clears *clears);
