/* Verifies and sums a shard's live rows, which may arrive in any order, and compares the sums with
 * the running totals. Every error is ERROR_CORRUPT. */
#pragma once

#include "node/machine/exec/executor.h"
#include "node/machine/persist/page_check.h"

struct project_sums {
    bool is_skipped; /* The caller adds none of its rows, so its own totals are taken as correct. */
    uint64_t keys;
    uint64_t expiring_keys;
    uint64_t used_bytes;
    uint64_t digest;
    struct page_check pages; /* A companion's check also covers the heads of its database. */
};

struct tally {
    const struct executor *executor;
    const char *path;              /* for messages */
    struct project_sums *projects; /* in the order of projects.by_id */
    uint64_t large_results;
    uint64_t next_expiry_ms;
};

/* The shard must not change until tally_end(). */
struct tally tally_begin(const struct executor *executor, const char *path);
void tally_end(struct tally *tally);
struct project_sums *tally_sums_of(const struct tally *tally, const struct project *project);
enum error_code tally_add_row(struct tally *tally, struct internal_key row_key,
                              const struct row *row, struct slice value, struct error *error);
enum error_code tally_compare(const struct tally *tally, struct error *error);
enum error_code tally_mismatch_error(const struct tally *tally, struct error *error,
                                     const char *what, uint64_t counted, uint64_t kept);
