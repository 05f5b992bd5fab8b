/* The state of a project in which some database has an eviction policy. keyspace/eviction.h
 * explains the design. */
#pragma once

#include "base/prng.h"
#include "node/machine/catalog/catalog.h"
#include "node/machine/catalog/rank_sample.h"
#include "node/machine/catalog/use_counters.h"

/* The suffixes of the policies, in the order of the setting's choices. */
enum eviction_order { EVICTION_BY_LRU, EVICTION_BY_LFU, EVICTION_AT_RANDOM, EVICTION_BY_TTL };

struct evictor {
    /* These three are derived from the project's settings, so replicas agree on them. */
    uint16_t databases;          /* a bit for each database that has a policy */
    uint16_t volatile_databases; /* those that keep the keys without a TTL */
    bool is_exhausted;

    /* The remaining fields only guide the leader's choice. */
    struct project *owner;
    enum eviction_order orders[LIMIT_DATABASES];
    struct use_counters counters;
    struct rank_sample versions; /* see keyspace/eviction_order.h */
    struct rank_sample expiries;
    struct prng prng;
    struct list_node link; /* in catalog.evictors.queue while the project may exceed its quota */
    uint64_t due_ms;       /* of the next step */
    uint64_t resume_ms;    /* replaces due_ms when the last step's EVICT is applied */
    uint64_t n_written;    /* keys, since the last step */
    unsigned n_failures;   /* steps that should have evicted a key, since one did */
    struct eviction_pass {
        unsigned database;
        struct buffer next_key;
        uint64_t kept_bytes;          /* of the visited keys that cannot be evicted */
        uint64_t unmarked_lock_bytes; /* of the visited keys that may be such locks */
        bool must_repeat; /* It has met an evictable key, or the project has had a write. */
    } pass;
};

/* Creates, updates or frees the owner's evictor to match its settings. */
void evictor_configure(struct catalog *catalog, struct project *owner);
void evictor_free(struct catalog *catalog, struct project *owner);
/* Makes the leader's next search consider the project. */
void evictor_enqueue(struct catalog *catalog, struct evictor *evictor);
/* Records that a key of a database with a policy was read or written. */
void evictor_count_use(struct catalog *catalog, const struct project *database, struct slice key,
                       bool is_write);

static inline bool project_has_policy(const struct project *database) {
    const struct evictor *evictor = database->owner->evictor;
    return evictor != NULL && !database->is_staged &&
           (evictor->databases >> database->database & 1) != 0;
}

/* Returns the usage of the owner's databases that have no policy. */
uint64_t project_retained_bytes(const struct project *owner);

/* Returns the usage that a write has to leave within the quota. */
static inline uint64_t project_charged_bytes(const struct project *owner) {
    return owner->evictor == NULL || owner->evictor->is_exhausted ? project_total_bytes(owner)
                                                                  : project_retained_bytes(owner);
}

/* Returns by how much the usage may exceed the quota before writes wait for evictions. */
static inline uint64_t project_overdraft_bytes(const struct project *owner) {
    return owner->quota / 8;
}
