/* A set of strings that are numbered from 0 in order of insertion. Their total size must stay below
 * 4 GiB. */
#pragma once

#include "base/bytes.h"

/* A zero-initialized set is empty. */
struct string_set {
    struct buffer bytes;
    uint32_t *offsets; /* one per string, and one for the end */
    uint32_t count;
    uint32_t capacity;
    uint32_t mask;
    struct string_slot *slots;
};

/* Creates a set for at most `capacity` strings. */
struct string_set string_set_make(uint32_t capacity);
/* Copies the string unless the set has it. Returns its number in either case. */
uint32_t string_set_add(struct string_set *set, struct slice text);
bool string_set_find(const struct string_set *set, struct slice text, uint32_t *number);
/* The result is valid until the next insertion. */
struct slice string_set_at(const struct string_set *set, uint32_t number);
/* Leaves the set empty. */
void string_set_free(struct string_set *set);
