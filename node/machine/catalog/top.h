/* Finds the largest projects, for metrics. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

struct projects;

enum {
    MACHINE_TOP_MAX = 100,  /* projects that a list can hold */
    MACHINE_TOP_STEP = 8192 /* projects that one call looks at: about a millisecond */
};

struct machine_top_entry {
    uint64_t used_bytes;
    uint64_t evictable_bytes;
    uint64_t quota;
    uint64_t keys;
    unsigned shard;
    unsigned name_size;
    uint8_t name[LIMIT_PROJECT_NAME];
};

/* A scan of a shard's projects. To start one, set `shard` and `most` and zero the rest. */
struct machine_top {
    unsigned shard;      /* copied into the entries */
    unsigned most;       /* entries wanted, at most MACHINE_TOP_MAX */
    unsigned n;          /* number of entries, which are unsorted */
    unsigned smallest;   /* index of the smallest entry */
    uint64_t after;      /* id of the last project that was looked at */
    uint64_t projects;   /* number of projects scanned */
    uint64_t near_quota; /* scanned projects that use at least 90% of their quota, without caches */
    uint64_t overfull_caches; /* scanned projects that will evict keys to return to their quota */
    uint64_t excess_bytes;    /* what they will evict */
    bool done;
    /* The payer whose idempotency sessions use the most memory, which is its `used_bytes`. */
    struct machine_top_entry once_payer;
    struct machine_top_entry entries[MACHINE_TOP_MAX];
};

/* Scans the next MACHINE_TOP_STEP projects. A project that changes during the scan may be counted
 * in its old or its new state. */
void top_step(const struct projects *projects, struct machine_top *top);
/* Adds the entry if it is among the largest. */
void machine_top_add(struct machine_top *top, const struct machine_top_entry *entry);
