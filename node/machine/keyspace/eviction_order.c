#include "node/machine/keyspace/eviction_order.h"

#include "node/lsm/row/digest.h"

enum {
    OLDEST_DIVISOR = 2, /* A pass takes this part of the unused keys, ... */
    VICTIM_DIVISOR = 8, /* ... or this part of all keys if the policy ignores their use. */
    LFU_AGING_DIVISOR = 8
};

/* Clients can use keys faster than the passes visit them, so each failure lowers the demands. */
static bool is_struggling(const struct evictor *evictor) {
    return evictor->n_failures > USE_COUNT_MAX;
}

static bool expires_soon(struct evictor *evictor, const struct key *key) {
    if (key->expires_at_ms <= evictor->expiries.cutoff || is_struggling(evictor)) {
        return true;
    }
    rank_sample_add(&evictor->expiries, key->expires_at_ms, prng_next(&evictor->prng));
    return false;
}

/* Under LFU, a key that was read loses its count in only some of the passes. */
static bool is_unused(struct evictor *evictor, const struct key *key, uint64_t hash, bool is_lfu) {
    unsigned count = use_counters_get(&evictor->counters, hash);
    bool has_cutoff = evictor->versions.cutoff != 0;
    bool is_victim = (count == 0 && key->version <= evictor->versions.cutoff) ||
                     (is_struggling(evictor) && count + USE_COUNT_MAX <= evictor->n_failures);
    if (has_cutoff &&
        (!is_lfu || count <= 1 || prng_below(&evictor->prng, LFU_AGING_DIVISOR) == 0)) {
        use_counters_decrement(&evictor->counters, hash);
    }
    if (!is_victim && (count <= 1 || !has_cutoff)) {
        rank_sample_add(&evictor->versions, key->version, prng_next(&evictor->prng));
    }
    return is_victim;
}

bool eviction_order_visit(const struct project *database, const struct key *key) {
    struct evictor *evictor = database->owner->evictor;
    enum eviction_order order = evictor->orders[database->database];
    if (order == EVICTION_BY_TTL) {
        return expires_soon(evictor, key);
    }
    if (order == EVICTION_AT_RANDOM) {
        return prng_below(&evictor->prng, VICTIM_DIVISOR) == 0 || is_struggling(evictor);
    }
    return is_unused(evictor, key, digest_bytes(database->seed, key->name),
                     order == EVICTION_BY_LFU);
}

bool eviction_order_end_pass(struct evictor *evictor) {
    bool is_first = (evictor->versions.cutoff == 0 && evictor->versions.n_seen > 0) ||
                    (evictor->expiries.cutoff == 0 && evictor->expiries.n_seen > 0);
    rank_sample_finish(&evictor->versions, OLDEST_DIVISOR);
    rank_sample_finish(&evictor->expiries, VICTIM_DIVISOR);
    return is_first;
}
