#include "node/process/memory_blame.h"

#include <stdlib.h>

#include "base/mem.h"

/* Owners that arrive one after another would each take up to the limit. It therefore falls faster
 * than the usage rises, and stops all large owners before the node has to refuse the others. */
enum { OVERSHOOT_WEIGHT = 4 };

static uint64_t excess(uint64_t value, uint64_t limit) {
    return value > limit ? value - limit : 0;
}

uint64_t memory_client_floor(uint64_t max) {
    uint64_t least = LIMIT_REPLY_SIZE + LIMIT_REPLY_SIZE / 4;
    return max / 8 > least ? max / 8 : least;
}

static int compare_descending(const void *left, const void *right) {
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a < b) - (a > b);
}

uint64_t memory_limit_that_frees(uint64_t *sizes, size_t n, uint64_t bytes) {
    uint64_t sum = 0;
    if (n > 0) {
        qsort(sizes, n, sizeof sizes[0], compare_descending);
    }
    for (size_t i = 0; i < n; i++) {
        sum += sizes[i];
        uint64_t limit = excess(sum, bytes) / (i + 1);
        if (limit > MEMORY_LITTLE_BYTES && (i + 1 == n || limit >= sizes[i + 1])) {
            return limit;
        }
    }
    return MEMORY_LITTLE_BYTES;
}

uint64_t memory_surplus(const struct memory_ledger *ledger) {
    uint64_t surplus = 0;
    HASH_EACH(struct memory_account, account, &ledger->accounts, node) {
        surplus += excess(account->total_bytes, MEMORY_LITTLE_BYTES);
    }
    return surplus;
}

struct memory_blame memory_blame_decide(const struct memory_ledger *ledger, uint64_t used,
                                        uint64_t max) {
    uint64_t *sizes = mem_zalloc(ledger->accounts.count, sizeof *sizes);
    uint64_t surplus = memory_surplus(ledger);
    size_t n = 0;
    HASH_EACH(struct memory_account, account, &ledger->accounts, node) {
        if (account->total_bytes > MEMORY_LITTLE_BYTES) {
            sizes[n++] = account->total_bytes;
        }
    }
    uint64_t shortage = excess(used, memory_threshold(max, MEMORY_WRITES_RESUME));
    uint64_t overshoot = excess(used, memory_threshold(max, MEMORY_WRITES_STOP));
    const struct memory_blame blame = {.owner_limit_bytes = memory_limit_that_frees(
                                           sizes, n, shortage + OVERSHOOT_WEIGHT * overshoot),
                                       .spares_others = surplus > shortage,
                                       .is_strict = surplus > memory_client_floor(max)};
    mem_free(sizes);
    return blame;
}

bool memory_blame_refuses(const struct memory_blame *blame, enum memory_level level, uint64_t held,
                          bool is_write) {
    if (level != MEMORY_NO_WRITES) {
        return level == MEMORY_NO_READS_OR_WRITES;
    }
    return memory_is_blamed(blame, held) ? is_write || blame->is_strict
                                         : is_write && !blame->spares_others;
}
