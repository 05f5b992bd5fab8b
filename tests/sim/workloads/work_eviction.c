/* One client overfills a cache with pipelines, and keeps changing its policy. No write may be
 * refused for the quota, the usage must stay bounded, and a counter that cannot be evicted must
 * keep growing. */
#include <stdio.h>

#include "tests/sim/workloads/worker.h"

enum { QUOTA = 12000, VALUE_MAX = 900, NAME_BYTES = 32, KEYS = 200, PIPELINE = 6 };

enum stage { CACHE_CREATE, CACHE_CONFIGURE, CACHE_WRITE, CACHE_CHECK };

struct full_cache {
    struct worker worker;
    enum stage stage;
    int64_t counter;
    int64_t written_bytes;
};

static void eviction_init(struct worker *worker, unsigned number) {
    snprintf(worker->project, sizeof worker->project, "evicting-%u", number);
}

static void send_writes(struct worker *worker) {
    worker_send(worker, "INCR kept");
    for (unsigned i = 0; i < PIPELINE; i++) {
        worker_send(worker, "SET k%u %0*d PX %u", (unsigned)kernel_random(KEYS),
                    (int)(VALUE_MAX / 2 + kernel_random(VALUE_MAX / 2)), 0,
                    kernel_random(4) == 0 ? 200U : 3600000U);
    }
}

static void eviction_act(struct worker *worker) {
    static const char *const policies[] = {"lru", "lfu", "random", "ttl"};
    switch (((struct full_cache *)worker)->stage) {
    case CACHE_CREATE:
        worker_send(worker, "PROJECT CREATE %s QUOTA %d", worker->project, QUOTA);
        return;
    case CACHE_CONFIGURE:
        worker_send(worker, "CONFIG SET maxmemory-policy volatile-%s", policies[kernel_random(4)]);
        return;
    case CACHE_WRITE:
        send_writes(worker);
        return;
    case CACHE_CHECK:
        worker_send(worker, "PROJECT INFO");
        return;
    }
}

static void check_write(struct full_cache *cache, unsigned at, const struct reply_value *value) {
    if (at > 0) {
        cache->written_bytes += VALUE_MAX / 2;
    } else if (value->integer > cache->counter) {
        cache->counter = value->integer;
    } else {
        worker_fail(&cache->worker, "a key without a TTL was evicted", value);
    }
    cache->stage = at == PIPELINE ? CACHE_CHECK : CACHE_WRITE;
}

static void check_usage(struct full_cache *cache, const struct reply_value *value) {
    if (reply_find_field(value, "used_bytes") > QUOTA + QUOTA / 4 + VALUE_MAX + NAME_BYTES) {
        worker_fail(&cache->worker, "a cache has exceeded its overdraft", value);
    }
    if (cache->written_bytes > 2 * QUOTA) {
        cover("usage of a full cache checked");
    }
    cache->stage = kernel_random(8) == 0 ? CACHE_CONFIGURE : CACHE_WRITE;
}

static void eviction_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct full_cache *cache = (struct full_cache *)worker;
    bool has_failed = value->kind == LINE_ERROR;
    /* Some runs stay at an earlier feature level, where this refusal is the final answer. */
    worker->n_recent_ops += has_failed && reply_needs_feature_level(value);
    if (has_failed && worker_is_refusal(value) && !reply_has_error(value, "QUOTA")) {
        return;
    }
    if (cache->stage == CACHE_CREATE) { /* The project may exist from an earlier attempt. */
        cache->stage = CACHE_CONFIGURE;
    } else if (cache->stage == CACHE_CONFIGURE) { /* The feature level may still be too low. */
        cache->stage = has_failed ? CACHE_CONFIGURE : CACHE_WRITE;
    } else if (has_failed) {
        worker_fail(worker, "unexpected error", value);
    } else if (cache->stage == CACHE_WRITE) {
        check_write(cache, at, value);
    } else {
        check_usage(cache, value);
    }
}

const struct worker_kind worker_eviction = {.size = sizeof(struct full_cache),
                                            .login = WORKER_AS_ADMIN,
                                            .init = eviction_init,
                                            .act = eviction_act,
                                            .reply = eviction_reply};
