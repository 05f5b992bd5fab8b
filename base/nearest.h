/* Finds the known name that is closest to a misspelled one, for "did you mean" hints. */
#pragma once

#include "base/bytes.h"

enum { NEAREST_NAME_MAX = 32 };

/* Initialize with {.word = word}. */
struct nearest {
    struct slice word;
    unsigned distance; /* ranks `name`: like `edits`, but 1 if `word` is a prefix of it */
    unsigned edits;    /* the edit distance between `word` and `name` */
    char name[NEAREST_NAME_MAX + 1];
    char hint[NEAREST_NAME_MAX + 24];
};

/* Keeps `name` if it is the closest candidate so far and similar enough to suggest. Case and
 * punctuation are ignored. */
void nearest_try(struct nearest *nearest, struct slice name);
/* Returns "; did you mean 'NAME'?" or an empty string. The result points into `nearest`. */
const char *nearest_hint(struct nearest *nearest);
