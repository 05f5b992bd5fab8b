/* Interns the strings of a history, and identifies each by a number. */
#pragma once

#include <stdint.h>

#include "base/hash_table.h"

/* A zeroed struct is empty. Numbers begin with 1. */
struct texts {
    struct text **list; /* indexed by number - 1 */
    uint32_t n;
    uint32_t capacity;
    struct hash_table table;
    uint64_t bytes; /* all memory in use */
};

/* Returns the number of the text, and adds it if it is new. */
uint32_t texts_add(struct texts *texts, struct slice text);
/* The number, or 0 when the text was never added. */
uint32_t texts_find(const struct texts *texts, struct slice text);
/* Empty for number 0. Valid as long as `texts`. */
struct slice texts_get(const struct texts *texts, uint32_t number);
void texts_free(struct texts *texts);
