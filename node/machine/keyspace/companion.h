/* Reads, writes, copies and frees the pages of collections. pages.h describes their rows. A storage
 * error is recorded in the context, and makes all further calls do nothing. */
#pragma once

#include "node/machine/keyspace/context.h"
#include "node/machine/keyspace/pages.h"

/* The pages of one collection. This is the `data` of companion_store. */
struct page_set {
    struct operation_context *context;
    const struct project *database; /* may be NULL until a page is written */
    uint64_t id;                    /* 0 until then */
};

extern const struct page_store companion_store;

/* Looks up any row, even an expired one. `companion` and `value` may be NULL. */
struct key companion_find_row(struct operation_context *context, const struct project *companion,
                              struct slice name, struct buffer *value);
/* Records corruption unless `is_valid`. Returns false after any storage error. */
bool companion_check(struct operation_context *context, const struct project *project,
                     bool is_valid);

/* Copies all pages that a forest's head refers to. */
void companion_copy(struct page_set *from, struct slice forest, struct page_set *to);
/* Frees the newest garbage in proportion to a copy of `size` bytes. The quota does not count
 * garbage, so one log entry that keeps copying and deleting a collection could otherwise fill the
 * memtable without limit. */
void companion_reclaim_for_copy(struct operation_context *context, const struct project *database,
                                uint64_t size);
