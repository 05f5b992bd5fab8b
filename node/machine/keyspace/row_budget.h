/* A memory budget for rows or Bloom filters that the machines of a node share. Each machine has its
 * own baseline and may borrow what the others leave unused, because usually only a few shards are
 * busy. Machines that need more than their baseline get equal shares.
 *
 * row_share_*() run on the thread that holds the machine. row_budget_is_contested() is
 * thread-safe. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct row_budget {
    atomic_uint_least64_t total_bytes;
    atomic_uint n_machines; /* unless 0, caps each baseline at an equal share of the total */
    atomic_uint_least64_t taken_bytes; /* by all machines */
    atomic_uint n_at_baseline;         /* machines that use their whole baseline or more */
};

/* One machine's share of the budget. */
struct row_share {
    struct row_budget *budget; /* NULL limits the machine to `own_bytes` */
    uint64_t own_bytes;
    uint64_t taken_bytes; /* as of the last row_share_update() */
    bool is_at_baseline;  /* it counts in n_at_baseline */
};

/* Records the machine's current usage. */
void row_share_update(struct row_share *share, uint64_t bytes);
/* Returns how many bytes the machine may use. */
uint64_t row_share_limit(const struct row_share *share);
/* Whether some machines hold memory that others need. Even idle machines should then check their
 * limits. */
bool row_budget_is_contested(const struct row_budget *budget);
