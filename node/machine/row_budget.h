/* Memory for rows, or for filters, that the machines of a node share. Each has a part of its own,
 * and may take what the others leave of theirs: mostly a few shards are in use, or one. Who wants
 * more than its part gets as much as any other that does.
 *
 * Threads: row_share_*() on the thread that has the machine, row_budget_is_contested() on any. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct row_budget {
    atomic_uint_least64_t total_bytes;
    atomic_uint
        n_machines; /* where their own parts would be more than all, each has as much; 0: never */
    atomic_uint_least64_t taken_bytes; /* by all machines */
    atomic_uint n_wanting;             /* machines that use up their own part, or more */
};

/* What one machine takes of it. */
struct row_share {
    struct row_budget *budget; /* NULL: it has its own part and no more */
    uint64_t own_bytes;
    uint64_t taken_bytes; /* as noted last */
    bool is_wanting;      /* it counts in n_wanting */
};

/* The machine's rows take so much by now. */
void row_share_note(struct row_share *share, uint64_t bytes);
/* What they may take. */
uint64_t row_share_limit(const struct row_share *share);
/* Some take what others want: also machines that are not in use should look at their limits. */
bool row_budget_is_contested(const struct row_budget *budget);
