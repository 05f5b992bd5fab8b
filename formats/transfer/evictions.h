/* Finds out what eviction has done to the projects of an import.
 *
 * A project with an eviction policy accepts writes beyond its quota, so successful writes do not
 * prove that the keys are still there. Every import therefore compares PROJECT INFO before and
 * after its writes. It reports any eviction, and fails if it wrote to a database that evicts. */
#pragma once

#include "base/bytes.h"

/* The fields of PROJECT INFO. A set of databases has a bit for each. */
struct project_space {
    uint64_t used_bytes;
    uint64_t quota_bytes; /* UINT64_MAX if unknown */
    uint64_t evictable_bytes;
    uint64_t evicted_keys; /* replicated, so it is exact across a failover */
    unsigned evicting_databases;
    unsigned volatile_databases; /* evict only keys with a TTL; from PROJECT LIMITS, in a dry run */
};

/* Ignores the fields that the struct lacks. */
void project_space_set(struct project_space *space, struct slice field, uint64_t value);
/* Takes the maxmemory_policy of PROJECT LIMITS, such as `1=volatile-lru`. */
void project_space_set_policies(struct project_space *space, struct slice list);
/* Returns the most that one key or one transaction can add to a database with a policy. */
uint64_t project_space_cache_bytes(const struct project_space *space);
/* Returns the size limit of a batch for such a database, which is at most `bytes_max`. */
size_t project_space_batch_bytes(const struct project_space *space, size_t bytes_max);

/* A failed import says this if it cannot count the evictions. */
#define IMPORT_EVICTIONS_UNKNOWN "the import may have evicted keys, which PROJECT INFO counts"

/* Starts zeroed. The figures include evictions that other clients caused at the same time. */
struct import_evictions {
    uint64_t evicted_keys;
    uint64_t pending_bytes; /* above the quota, and still to be evicted */
    bool may_lack_keys;     /* the import must fail */
};

/* Adds one project. For a dry run, `after` is the predicted state. */
void import_evictions_add(struct import_evictions *evictions, const struct project_space *before,
                          const struct project_space *after, unsigned written_databases);

static inline bool import_evictions_exist(const struct import_evictions *evictions) {
    return evictions->evicted_keys > 0 || evictions->pending_bytes > 0;
}

void import_evictions_describe(const struct import_evictions *evictions, bool is_dry,
                               struct buffer *out);
/* Adds members to an open JSON object if there are evictions. */
void import_evictions_put(const struct import_evictions *evictions, struct buffer *out);
