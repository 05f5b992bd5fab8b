/* The name that somebody may have meant who wrote one that is not known: for messages. Pure. */
#pragma once

#include "base/bytes.h"

enum { NEAREST_NAME_MAX = 32 };

/* Starts as {.word = word}. */
struct nearest {
    struct slice word;
    unsigned distance; /* with a name: how far it is ... */
    unsigned edits;    /* ... and letters that differ */
    char name[NEAREST_NAME_MAX + 1];
    char hint[NEAREST_NAME_MAX + 24];
};

/* Keeps a known name if it is nearer to the word than those before, and near enough to be meant.
 * Capitals, - and _ make no difference. */
void nearest_try(struct nearest *nearest, struct slice name);
/* "; did you mean 'NAME'?", or nothing. It is a part of `nearest`. */
const char *nearest_hint(struct nearest *nearest);
