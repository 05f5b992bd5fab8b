/* Decides which owners a node refuses while it is short of memory (memory_ceiling.h).
 *
 * The largest owners are *blamed*: as few as are needed to explain the shortage. If they explain
 * all of it, the others keep working until the node has to refuse even reads. A shortage with
 * another cause, such as a large request, stops all writes.
 *
 * This module does no I/O. */
#pragma once

#include "base/limits.h"
#include "node/process/memory_ceiling.h"
#include "node/process/memory_ledger.h"

/* An owner that holds no more than this is never blamed or disconnected. */
#define MEMORY_LITTLE_BYTES (128 * KIB)

/* A zero-initialized struct blames nobody. */
struct memory_blame {
    uint64_t owner_limit_bytes; /* An owner that holds more is blamed, unless this is 0. */
    bool spares_others;
    /* The large owners hold more than memory_client_floor(). A blamed one then may not read or
     * buffer more input either, and can be disconnected. */
    bool is_strict;
};

/* Returns the sum of what each owner holds beyond MEMORY_LITTLE_BYTES. */
uint64_t memory_surplus(const struct memory_ledger *ledger);
struct memory_blame memory_blame_decide(const struct memory_ledger *ledger, uint64_t used,
                                        uint64_t max);

static inline bool memory_is_blamed(const struct memory_blame *blame, uint64_t held) {
    return blame->owner_limit_bytes != 0 && held > blame->owner_limit_bytes;
}

/* Whether a request is refused whose owner would hold `held` bytes with it. */
bool memory_blame_refuses(const struct memory_blame *blame, enum memory_level level, uint64_t held,
                          bool is_write);

/* Returns what clients may hold without being disconnected. It has room for the largest reply. */
uint64_t memory_client_floor(uint64_t max);
/* Returns the highest limit for each size that removes `bytes` from their sum, but at least
 * MEMORY_LITTLE_BYTES. Sorts the sizes. */
uint64_t memory_limit_that_frees(uint64_t *sizes, size_t n, uint64_t bytes);
