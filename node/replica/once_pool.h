/* Divides a node's memory for idempotency sessions among its replicas.
 *
 * Every shard has an equal part of that memory. Half of the part is reserved, and the shard lends
 * the other half while it does not use it, so that one busy shard is not refused on an idle node.
 * A leader records the resulting limit in each entry, because the limit decides results. It knows
 * only the replicas of its own node, so with placement each node can lend the same unused half. */
#pragma once

#include <stdint.h>

struct once_pool {
    uint64_t reserved_bytes; /* of each shard */
    int64_t spare_bytes;     /* This is negative if the replicas use more than their parts. */
};

/* All shards together get half of the budget of a request. The pool has no replicas yet. */
static inline struct once_pool once_pool_make(uint64_t budget_bytes, unsigned n_shards) {
    return (struct once_pool){.reserved_bytes = budget_bytes / 2 / n_shards / 2};
}

static inline int64_t once_pool_borrowed(const struct once_pool *pool, uint64_t used_bytes) {
    return used_bytes > pool->reserved_bytes ? (int64_t)(used_bytes - pool->reserved_bytes) : 0;
}

static inline void once_pool_add_replica(struct once_pool *pool, uint64_t used_bytes) {
    pool->spare_bytes += (int64_t)pool->reserved_bytes - once_pool_borrowed(pool, used_bytes);
}

/* Returns the limit of a replica whose sessions take `used_bytes`. */
static inline uint64_t once_pool_limit(const struct once_pool *pool, uint64_t used_bytes) {
    int64_t extra_bytes = pool->spare_bytes + once_pool_borrowed(pool, used_bytes);
    return pool->reserved_bytes + (extra_bytes > 0 ? (uint64_t)extra_bytes : 0);
}
