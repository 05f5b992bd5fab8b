#include "node/sessions/shared/project_limits.h"

#include <assert.h>

#include "base/assert.h"
#include "base/fair_share.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"

enum { CAPACITY_MIN = 64, NS_PER_US = 1000 };
#define NS_PER_SECOND UINT64_C(1000000000)

/* The token bucket is stored as the time at which it will be full again. Each request advances that
 * time by 1/rate seconds, and the bucket is empty when the time is one second ahead. */
struct entry {
    uint64_t key; /* 0: free */
    uint64_t full_at_ns;
    uint64_t op_bytes;
    uint64_t held;    /* bytes of incomplete commands */
    uint64_t names;   /* bytes of subscriptions */
    uint64_t replies; /* bytes of unsent replies */
    uint32_t ops;
    uint32_t connections;
};
static_assert(sizeof(struct entry) == PROJECT_LIMITS_ENTRY_SIZE, "as documented");

/* The entries are stored inline with linear probing, and idle ones stay until the table is rebuilt.
 * Unlike with base/hash_table.h, a project that becomes active thus needs no allocation. */
struct project_limits {
    uint64_t seed;
    struct project_shares all;   /* the node's limits; 0 means unlimited */
    struct project_shares taken; /* the usage of all projects together */
    uint64_t tracked;            /* the part of taken.names that tracked keys use */
    /* The one operation in flight that is exempt from all.op_bytes; see is_oversized(). */
    uint64_t exempt_key; /* 0 if there is none */
    size_t exempt_bytes;
    struct entry *entries;
    size_t capacity; /* a power of two */
    size_t used;
};

struct project_limits *project_limits_new(uint64_t seed) {
    struct project_limits *limits = mem_zalloc(1, sizeof *limits);
    limits->seed = seed;
    limits->capacity = CAPACITY_MIN;
    limits->entries = mem_zalloc(limits->capacity, sizeof *limits->entries);
    return limits;
}

void project_limits_set_totals(struct project_limits *limits, const struct project_shares *all) {
    limits->all = *all;
}

void project_limits_free(struct project_limits *limits) {
    if (limits != NULL) {
        mem_free(limits->entries);
        mem_free(limits);
    }
}

uint64_t project_limits_key(const struct project_limits *limits, struct slice project) {
    uint64_t key = digest_mix(digest_bytes(limits->seed, project) ^ limits->seed);
    return key > PROJECT_LIMITS_ADMINS ? key : PROJECT_LIMITS_ADMINS + 1;
}

/* Returns the key's entry, or the free entry where it would be inserted. */
static struct entry *find(const struct project_limits *limits, uint64_t key) {
    size_t mask = limits->capacity - 1;
    size_t at = (size_t)key & mask;
    while (limits->entries[at].key != 0 && limits->entries[at].key != key) {
        at = (at + 1) & mask;
    }
    return &limits->entries[at];
}

/* An idle entry is equivalent to a missing one, so it can be removed. */
static bool is_idle(const struct entry *entry, uint64_t now_ns) {
    return entry->connections == 0 && entry->ops == 0 && entry->held == 0 && entry->names == 0 &&
           entry->replies == 0 && entry->full_at_ns <= now_ns;
}

/* Drops the idle entries, and resizes the table so that it is at most half full. */
__attribute__((cold, noinline)) static void rebuild_table(struct project_limits *limits,
                                                          uint64_t now_ns) {
    struct entry *old = limits->entries;
    size_t old_capacity = limits->capacity;
    size_t kept = 0;
    for (size_t i = 0; i < old_capacity; i++) {
        kept += old[i].key != 0 && !is_idle(&old[i], now_ns);
    }
    limits->capacity = CAPACITY_MIN;
    while (kept * 2 > limits->capacity) {
        limits->capacity *= 2;
    }
    limits->entries = mem_zalloc(limits->capacity, sizeof *limits->entries);
    limits->used = kept;
    for (size_t i = 0; i < old_capacity; i++) {
        if (old[i].key != 0 && !is_idle(&old[i], now_ns)) {
            *find(limits, old[i].key) = old[i];
        }
    }
    mem_free(old);
}

static struct entry *find_or_add(struct project_limits *limits, uint64_t key, uint64_t now_ns) {
    struct entry *entry = find(limits, key);
    if (entry->key != 0) {
        return entry;
    }
    if ((limits->used + 1) * 8 > limits->capacity * 7) {
        rebuild_table(limits, now_ns);
        entry = find(limits, key);
    }
    *entry = (struct entry){.key = key};
    limits->used++;
    return entry;
}

static bool is_within_fair_share(uint64_t all, uint64_t used, uint64_t own) {
    return all == 0 || fair_share_allows_transient(all, used, own);
}

bool project_limits_move_connection(struct project_limits *limits, uint64_t from, uint64_t key,
                                    unsigned max, uint64_t now_us) {
    ASSERT(key != 0 && key != from);
    struct entry *entry = find_or_add(limits, key, now_us * NS_PER_US);
    uint64_t others = limits->taken.connections - (from != 0);
    if ((max > 0 && entry->connections >= max) ||
        !is_within_fair_share(limits->all.connections, others, entry->connections)) {
        return false;
    }
    entry->connections++;
    limits->taken.connections++;
    if (from != 0) {
        project_limits_disconnect(limits, from);
    }
    return true;
}

void project_limits_disconnect(struct project_limits *limits, uint64_t key) {
    struct entry *entry = find(limits, key);
    ASSERT(entry->key == key && entry->connections > 0);
    entry->connections--;
    limits->taken.connections--;
}

unsigned project_limits_connections(const struct project_limits *limits, uint64_t key) {
    const struct entry *entry = find(limits, key);
    return entry->key == key ? entry->connections : 0;
}

bool project_limits_take_request(struct project_limits *limits, uint64_t key, unsigned rate,
                                 uint64_t now_us, uint64_t *wait_us) {
    ASSERT(key != 0);
    if (rate == 0) {
        return true;
    }
    uint64_t now_ns = now_us * NS_PER_US;
    struct entry *entry = find_or_add(limits, key, now_ns);
    uint64_t full_at_ns = entry->full_at_ns > now_ns ? entry->full_at_ns : now_ns;
    full_at_ns += NS_PER_SECOND / rate;
    if (full_at_ns - now_ns > NS_PER_SECOND) {
        *wait_us = (full_at_ns - now_ns - NS_PER_SECOND + NS_PER_US - 1) / NS_PER_US;
        return false;
    }
    entry->full_at_ns = full_at_ns;
    return true;
}

void project_limits_force_request(struct project_limits *limits, uint64_t key, unsigned rate,
                                  uint64_t now_us) {
    uint64_t now_ns = now_us * NS_PER_US;
    struct entry *entry = find_or_add(limits, key, now_ns);
    entry->full_at_ns =
        (entry->full_at_ns > now_ns ? entry->full_at_ns : now_ns) + NS_PER_SECOND / rate;
}

/* A project holds at most three times what it leaves free. The fair share alone would let its last
 * operation take nearly all of the rest. Its first operation only has to fit. */
static bool fits_op_bytes(const struct project_limits *limits, const struct entry *entry,
                          uint64_t bytes) {
    uint64_t for_others = entry->ops > 0 ? (entry->op_bytes + bytes) / 3 : 0;
    return limits->taken.op_bytes + bytes + for_others <= limits->all.op_bytes;
}

/* Such an operation would fit only on a nearly idle node, and would then block other projects. One
 * at a time therefore runs outside the limit. */
static bool is_oversized(const struct project_limits *limits, uint64_t bytes) {
    return bytes > limits->all.op_bytes / 2;
}

/* The fast path: no rule about bytes applies while at most half of them are in use. */
static bool has_ample_room(const struct project_limits *limits, uint64_t bytes) {
    return limits->taken.op_bytes + bytes <= limits->all.op_bytes / 2 || limits->all.op_bytes == 0;
}

__attribute__((noinline)) static bool may_begin_under_load(const struct project_limits *limits,
                                                           uint64_t key, uint64_t bytes) {
    const struct entry *entry = find(limits, key);
    bool fits = has_ample_room(limits, bytes) ||
                (is_oversized(limits, bytes) ? limits->exempt_key == 0
                                             : fits_op_bytes(limits, entry, bytes));
    return fits && is_within_fair_share(limits->all.ops, limits->taken.ops, entry->ops) &&
           is_within_fair_share(limits->all.op_bytes, limits->taken.op_bytes, entry->op_bytes);
}

bool project_limits_may_begin(const struct project_limits *limits, uint64_t key, uint64_t bytes) {
    return (has_ample_room(limits, bytes) && limits->taken.ops <= limits->all.ops / 2) ||
           may_begin_under_load(limits, key, bytes);
}

void project_limits_begin_op(struct project_limits *limits, uint64_t key, size_t bytes,
                             uint64_t now_us) {
    ASSERT(key != 0);
    struct entry *entry = find_or_add(limits, key, now_us * NS_PER_US);
    /* Admission uses an upper bound, so an operation that was admitted as oversized may turn out
     * smaller and still not fit. */
    if (!has_ample_room(limits, bytes) && limits->exempt_key == 0 &&
        (is_oversized(limits, bytes) || !fits_op_bytes(limits, entry, bytes))) {
        limits->exempt_key = key;
        limits->exempt_bytes = bytes;
        bytes = 0;
    }
    entry->ops++;
    entry->op_bytes += bytes;
    limits->taken.ops++;
    limits->taken.op_bytes += bytes;
}

void project_limits_end_op(struct project_limits *limits, uint64_t key, size_t bytes) {
    struct entry *entry = find(limits, key);
    if (key == limits->exempt_key && bytes == limits->exempt_bytes) {
        limits->exempt_key = 0;
        bytes = 0;
    }
    ASSERT(entry->key == key && entry->ops > 0 && entry->op_bytes >= bytes);
    entry->ops--;
    entry->op_bytes -= bytes;
    limits->taken.ops--;
    limits->taken.op_bytes -= bytes;
}

unsigned project_limits_ops(const struct project_limits *limits, uint64_t key) {
    return find(limits, key)->ops;
}

void project_limits_charge_input(struct project_limits *limits, uint64_t key, int64_t bytes,
                                 uint64_t now_us) {
    if (bytes != 0) {
        struct entry *entry = find_or_add(limits, key, now_us * NS_PER_US);
        entry->held += (uint64_t)bytes;
        ASSERT(entry->held <= INT64_MAX);
    }
}

uint64_t project_limits_input_bytes(const struct project_limits *limits, uint64_t key) {
    return find(limits, key)->held;
}

bool project_limits_may_subscribe(const struct project_limits *limits, uint64_t key) {
    uint64_t all = limits->all.names;
    return all == 0 || fair_share_allows(all, limits->taken.names, find(limits, key)->names);
}

bool project_limits_may_track(const struct project_limits *limits, uint64_t key) {
    uint64_t half = limits->all.names / 2;
    return half == 0 || (fair_share_allows(half, limits->tracked, find(limits, key)->names) &&
                         project_limits_may_subscribe(limits, key));
}

void project_limits_charge_tracking(struct project_limits *limits, uint64_t key, int64_t bytes,
                                    uint64_t now_us) {
    limits->tracked += (uint64_t)bytes;
    project_limits_charge_pubsub(limits, key, bytes, now_us);
}

void project_limits_charge_pubsub(struct project_limits *limits, uint64_t key, int64_t bytes,
                                  uint64_t now_us) {
    struct entry *entry = find_or_add(limits, key, now_us * NS_PER_US);
    entry->names += (uint64_t)bytes;
    limits->taken.names += (uint64_t)bytes;
    ASSERT(entry->names <= INT64_MAX && limits->taken.names >= entry->names);
}

uint64_t project_limits_pubsub_bytes(const struct project_limits *limits, uint64_t key) {
    return find(limits, key)->names;
}

void project_limits_charge_replies(struct project_limits *limits, uint64_t key, int64_t bytes,
                                   uint64_t now_us) {
    struct entry *entry = find_or_add(limits, key, now_us * NS_PER_US);
    entry->replies += (uint64_t)bytes;
    ASSERT(entry->replies <= INT64_MAX);
}

uint64_t project_limits_reply_bytes(const struct project_limits *limits, uint64_t key) {
    return find(limits, key)->replies;
}

size_t project_limits_memory(const struct project_limits *limits) {
    return limits->capacity * sizeof *limits->entries;
}
