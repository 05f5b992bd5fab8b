/* A counting Bloom filter with one hash function. It can prove that a text neither equals nor
 * starts with any name of a set, usually with one memory access. Not thread-safe. */
#pragma once

#include "base/bytes.h"

struct name_filter;

/* `n_cells` is a power of two, and each cell takes one byte. Free the result with mem_free(). */
struct name_filter *name_filter_new(uint32_t n_cells);
uint32_t name_filter_cells(const struct name_filter *filter);
void name_filter_add(struct name_filter *filter, struct slice name);
/* The name must have been added. */
void name_filter_remove(struct name_filter *filter, struct slice name);

/* These can return false positives, but no false negatives. */
bool name_filter_may_contain(const struct name_filter *filter, struct slice name);
bool name_filter_may_contain_prefix(const struct name_filter *filter, struct slice text);
