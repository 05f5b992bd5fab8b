#include "node/machine/keyspace/row_budget.h"

#include <stddef.h>

/* Splits can create more machines than the baselines were sized for. */
static uint64_t baseline(const struct row_share *share) {
    unsigned n = atomic_load(&share->budget->n_machines);
    uint64_t even = n > 0 ? atomic_load(&share->budget->total_bytes) / n : UINT64_MAX;
    return share->own_bytes < even ? share->own_bytes : even;
}

/* A machine needs more memory once it has used seven eighths of its baseline. */
static bool wants_more(const struct row_share *share) {
    uint64_t own = baseline(share);
    return share->taken_bytes >= own - own / 8;
}

void row_share_update(struct row_share *share, uint64_t bytes) {
    struct row_budget *budget = share->budget;
    if (budget == NULL || bytes == share->taken_bytes) {
        return;
    }
    atomic_fetch_add(&budget->taken_bytes, bytes - share->taken_bytes);
    share->taken_bytes = bytes;
    if ((bytes > 0 && wants_more(share)) != share->is_at_baseline) {
        share->is_at_baseline = !share->is_at_baseline;
        atomic_fetch_add(&budget->n_at_baseline, share->is_at_baseline ? 1U : -1U);
    }
}

uint64_t row_share_limit(const struct row_share *share) {
    struct row_budget *budget = share->budget;
    if (budget == NULL) {
        return share->own_bytes;
    }
    uint64_t others = atomic_load(&budget->taken_bytes) - share->taken_bytes;
    uint64_t left = budget->total_bytes > others ? budget->total_bytes - others : 0;
    unsigned n_others = atomic_load(&budget->n_at_baseline) - (share->is_at_baseline ? 1 : 0);
    uint64_t fair = budget->total_bytes / (n_others + 1);
    uint64_t limit = left < fair ? left : fair;
    return limit > baseline(share) ? limit : baseline(share);
}

bool row_budget_is_contested(const struct row_budget *budget) {
    uint64_t taken = atomic_load(&budget->taken_bytes);
    uint64_t nearly_all = budget->total_bytes - budget->total_bytes / 16;
    return taken > budget->total_bytes ||
           (taken >= nearly_all && atomic_load(&budget->n_at_baseline) > 1);
}
