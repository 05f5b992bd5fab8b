/* Checks that the heads, garbage rows and pages of one database form complete trees.
 *
 * Each page must have exactly one reference, which repeats its totals and its height. Following the
 * references would take random reads, so the check sums a hash of every reference, and compares
 * that with the same sum over the pages. Rows can thus arrive in any order, and memory is constant.
 * A child is lower than its parent, so equal sums also rule out cycles. */
#pragma once

#include "node/lsm/row/row.h"
#include "node/machine/catalog/projects.h"

struct page_sum {
    uint64_t count;
    uint64_t hash;
};

/* A zeroed struct has seen no rows. */
struct page_check {
    struct page_sum references;
    struct page_sum pages;
    uint64_t receipts; /* Their parts and totals subtract what the receipts add. */
};

/* These two return false if the row is malformed. */
bool page_check_add_head(struct page_check *check, const struct project *database,
                         struct slice value);
bool page_check_add_companion_row(struct page_check *check, const struct project *companion,
                                  struct slice key, const struct row *row, struct slice value);

/* After the last row, returns a description of the corruption, or NULL if there is none. */
const char *page_check_problem(const struct page_check *check);
