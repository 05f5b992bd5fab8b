/* Range tombstones for cleared projects. Each covers all epochs of a project up to a given one,
 * and is kept until no file has such rows. No I/O; the caller synchronizes. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct clear {
    uint64_t project;
    uint64_t epoch;
    uint64_t number; /* of the flush that has it: see struct lsm_file */
    uint64_t bytes;  /* that its rows take, about */
};

/* A zeroed struct is valid and empty. */
struct clears {
    struct clear *items; /* by project */
    size_t n;
    size_t capacity;
    uint64_t number;
};

void clears_add(struct clears *clears, struct clear clear);
/* Adds all of `from`, which is empty then; the number is that of `from`. */
void clears_take(struct clears *clears, struct clears *from);
struct clears clears_copy(const struct clears *clears);
bool clears_have(const struct clears *clears, uint64_t project, uint64_t epoch);
/* Forgets those with a number up to this one; true when there were some. */
bool clears_forget(struct clears *clears, uint64_t number);
/* Of those with a higher number. */
uint64_t clears_bytes(const struct clears *clears, uint64_t number);
void clears_free(struct clears *clears);
