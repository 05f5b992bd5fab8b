/* Bounds the cost of the state machine's invariant checks. Each request or entry earns some credit,
 * and a check runs when its credit covers its cost. Costs are estimated from counts and never
 * measured, so a simulation stays deterministic. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct check_sampling {
    uint64_t projects_ns; /* This credit and the next are for request_check.h. */
    uint64_t rows_ns;
    uint64_t totals_ns; /* This credit and the next are for persist/entry_check.h. */
    uint64_t recount_ns;
    bool checks_all_requests; /* A test may set these two. */
    bool checks_all_entries;
};

static inline bool check_credit_take(uint64_t *credit_ns, uint64_t cost_ns) {
    bool suffices = *credit_ns >= cost_ns;
    *credit_ns -= suffices ? cost_ns : 0;
    return suffices;
}
