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
    uint32_t ops;
    uint32_t connections;
};
static_assert(sizeof(struct entry) == PROJECT_LIMITS_ENTRY_SIZE, "as documented");

/* The entries are stored inline with linear probing, and idle ones stay until the table is rebuilt.
 * Unlike with base/hash_table.h, a project that becomes active thus needs no allocation. */
struct project_limits {
    uint64_t seed;
    struct project_shares all; /* the node's limits; 0 means unlimited */
    struct memory_ledger *ledger;
    uint64_t connections; /* of all projects together */
    uint64_t ops;
    /* The one operation in flight that is exempt from all.op_bytes; see is_oversized(). */
    uint64_t exempt_key; /* 0 if there is none */
    size_t exempt_bytes;
    struct entry *entries;
    size_t capacity; /* a power of two */
    size_t used;
};

struct project_limits *project_limits_new(uint64_t seed, struct memory_ledger *ledger) {
    struct project_limits *limits = mem_zalloc(1, sizeof *limits);
    limits->seed = seed;
    limits->ledger = ledger;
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
    return key > MEMORY_OWNER_ADMINS ? key : MEMORY_OWNER_ADMINS + 1;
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
    return entry->connections == 0 && entry->ops == 0 && entry->full_at_ns <= now_ns;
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
    uint64_t others = limits->connections - (from != 0);
    if ((max > 0 && entry->connections >= max) ||
        !is_within_fair_share(limits->all.connections, others, entry->connections)) {
        return false;
    }
    entry->connections++;
    limits->connections++;
    if (from != 0) {
        project_limits_disconnect(limits, from);
    }
    return true;
}

void project_limits_disconnect(struct project_limits *limits, uint64_t key) {
    struct entry *entry = find(limits, key);
    ASSERT(entry->key == key && entry->connections > 0);
    entry->connections--;
    limits->connections--;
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

/* These two exclude the exempt operation. */
static uint64_t all_op_bytes(const struct project_limits *limits) {
    return limits->ledger->bytes[MEMORY_REQUESTS] - limits->exempt_bytes;
}

static uint64_t own_op_bytes(const struct project_limits *limits, uint64_t key) {
    return memory_ledger_held(limits->ledger, key, MEMORY_REQUESTS) -
           (key == limits->exempt_key ? limits->exempt_bytes : 0);
}

/* A project holds at most three times what it leaves free. The fair share alone would let its last
 * operation take nearly all of the rest. Its first operation only has to fit. */
static bool fits_op_bytes(const struct project_limits *limits, const struct entry *entry,
                          uint64_t bytes) {
    uint64_t for_others = entry->ops > 0 ? (own_op_bytes(limits, entry->key) + bytes) / 3 : 0;
    return all_op_bytes(limits) + bytes + for_others <= limits->all.op_bytes;
}

/* Such an operation would fit only on a nearly idle node, and would then block other projects. One
 * at a time therefore runs outside the limit. */
static bool is_oversized(const struct project_limits *limits, uint64_t bytes) {
    return bytes > limits->all.op_bytes / 2;
}

/* The fast path: no rule about bytes applies while at most half of them are in use. */
static bool has_ample_room(const struct project_limits *limits, uint64_t bytes) {
    return all_op_bytes(limits) + bytes <= limits->all.op_bytes / 2 || limits->all.op_bytes == 0;
}

__attribute__((noinline)) static bool may_begin_under_load(const struct project_limits *limits,
                                                           uint64_t key, uint64_t bytes) {
    const struct entry *entry = find(limits, key);
    bool fits = has_ample_room(limits, bytes) ||
                (is_oversized(limits, bytes) ? limits->exempt_key == 0
                                             : fits_op_bytes(limits, entry, bytes));
    return fits && is_within_fair_share(limits->all.ops, limits->ops, entry->ops) &&
           is_within_fair_share(limits->all.op_bytes, all_op_bytes(limits),
                                own_op_bytes(limits, key));
}

bool project_limits_may_begin(const struct project_limits *limits, uint64_t key, uint64_t bytes) {
    return (has_ample_room(limits, bytes) && limits->ops <= limits->all.ops / 2) ||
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
    }
    entry->ops++;
    limits->ops++;
    memory_ledger_charge(limits->ledger, key, MEMORY_REQUESTS, (int64_t)bytes);
}

void project_limits_end_op(struct project_limits *limits, uint64_t key, size_t bytes) {
    struct entry *entry = find(limits, key);
    if (key == limits->exempt_key && bytes == limits->exempt_bytes) {
        limits->exempt_key = 0;
        limits->exempt_bytes = 0;
    }
    ASSERT(entry->key == key && entry->ops > 0);
    entry->ops--;
    limits->ops--;
    memory_ledger_charge(limits->ledger, key, MEMORY_REQUESTS, -(int64_t)bytes);
}

unsigned project_limits_ops(const struct project_limits *limits, uint64_t key) {
    return find(limits, key)->ops;
}

uint64_t project_limits_pubsub_bytes(const struct project_limits *limits, uint64_t key) {
    const struct memory_account *account = memory_ledger_find(limits->ledger, key);
    return account != NULL ? account->bytes[MEMORY_SUBSCRIPTIONS] + account->bytes[MEMORY_TRACKING]
                           : 0;
}

bool project_limits_may_subscribe(const struct project_limits *limits, uint64_t key) {
    const uint64_t *bytes = limits->ledger->bytes;
    return limits->all.names == 0 ||
           fair_share_allows(limits->all.names,
                             bytes[MEMORY_SUBSCRIPTIONS] + bytes[MEMORY_TRACKING],
                             project_limits_pubsub_bytes(limits, key));
}

bool project_limits_may_track(const struct project_limits *limits, uint64_t key) {
    uint64_t half = limits->all.names / 2;
    return half == 0 || (fair_share_allows(half, limits->ledger->bytes[MEMORY_TRACKING],
                                           project_limits_pubsub_bytes(limits, key)) &&
                         project_limits_may_subscribe(limits, key));
}

size_t project_limits_memory(const struct project_limits *limits) {
    return limits->capacity * sizeof *limits->entries;
}
