/* Bounds the cost of the state machine's invariant checks. Each request or entry earns some credit,
 * and a check runs when its credit covers its cost. Costs are estimated from counts and never
 * measured, so a simulation stays deterministic. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct check_sampling {
    /* The credits of request_check.h. */
    uint64_t projects_ns;
    uint64_t rows_ns;
    /* The credits of persist/entry_check.h. */
    uint64_t totals_ns;
    uint64_t recount_ns;
    /* Tests set these to turn the sampling off. */
    bool checks_all_requests;
    bool checks_all_entries;
};

static inline bool check_credit_take(uint64_t *credit_ns, uint64_t cost_ns) {
    bool suffices = *credit_ns >= cost_ns;
    *credit_ns -= suffices ? cost_ns : 0;
    return suffices;
}
