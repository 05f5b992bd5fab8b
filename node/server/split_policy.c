/* Splits that nobody asks for. Each shard's leader judges its own: too large, or most of this
 * node's load for long. Shard 0 lets one happen at a time, and a shard that was split, or looked at
 * in vain, rests for `shard_split_after`. */
#include "node/process/logging.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"
#include "node/server/splits.h"

enum {
    SHARE_LEAST = 10,     /* a split that takes less than one part of so many helps nobody */
    PROJECTS_MOST = 20000 /* unlike rows they are copied while clients wait */
};

static const char *const reasons[] = {
    [SPLIT_BY_BYTES] = "size", [SPLIT_BY_LOAD] = "load", [SPLIT_BY_PROJECTS] = "projects"};

static void planned(struct server *server, unsigned shard, const struct result *result) {
    const struct server_splits *splits = &server->splits;
    (void)shard;
    if (result->kind == RESULT_INTEGER) {
        say_info("splits a shard", "shard=%u child=%lld reason=%s", splits->considered,
                 (long long)result->integer, reasons[splits->weight]);
    } else if (result->code == ERROR_TOOBIG) {
        say_warn("cannot split a shard", "shard=%u reason=%.*s", splits->considered,
                 (int)result->data.size, (const char *)result->data.data);
        server->splits.rests_since_ms[splits->considered] = server_now(server);
    }
}

static void point_found(struct server *server, unsigned shard, const struct result *result) {
    if (result->kind != RESULT_INTEGERS) {
        return;
    }
    struct reader numbers = reader_make(buffer_slice(&result->data));
    uint64_t slot = reader_u64(&numbers);
    uint64_t lighter = reader_u64(&numbers);
    if (lighter == 0 || lighter < reader_u64(&numbers) / SHARE_LEAST) {
        say_info("leaves a shard whole: one project is nearly all of it", "shard=%u reason=%s",
                 shard, reasons[server->splits.weight]);
        server->splits.rests_since_ms[shard] = server_now(server);
        return;
    }
    const uint64_t plan[] = {server->slots.n_founded, server->n_shards, shard, slot,
                             SLOT_COUNT - 1};
    server->splits.plan.done = planned;
    server_ask(server, &server->splits.plan, 0, COMMAND_PLAN_SPLIT, plan, 5);
}

/* Notes which shard, if any, has taken most of what this node leads since the last time. */
static void watch_load(struct server *server, uint64_t now_ms) {
    struct server_splits *splits = &server->splits;
    uint64_t all = 0;
    uint64_t most = 0;
    unsigned busiest = 0;
    for (unsigned i = 0; i < server->n_shards; i++) {
        uint64_t led = router_led(server->router, i) - splits->led[i];
        splits->led[i] += led;
        all += led;
        busiest = led > most ? i : busiest;
        most = led > most ? led : most;
    }
    uint64_t least = server->config->shard_split_load * (now_ms - splits->led_ms) / 1000;
    if (server->config->shard_split_load == 0 || most < least || 2 * most <= all ||
        busiest != splits->busiest) {
        splits->busiest_since_ms = now_ms;
    }
    splits->busiest = busiest;
    splits->led_ms = now_ms;
}

static bool has_lasted(const struct server *server, uint64_t since_ms, uint64_t now_ms) {
    since_ms = since_ms > server->started_ms ? since_ms : server->started_ms;
    return now_ms >= since_ms + server->config->shard_split_after;
}

static bool may_split(const struct server *server, unsigned shard, uint64_t now_ms) {
    const struct server_splits *splits = &server->splits;
    return shard_is_ready(&server->shards[shard]) &&
           has_lasted(server, splits->changed_ms[shard], now_ms) &&
           has_lasted(server, splits->rests_since_ms[shard], now_ms);
}

void server_consider_splits(struct server *server, uint64_t now_ms) {
    struct server_splits *splits = &server->splits;
    uint64_t most_bytes = server->config->shard_split_size;
    watch_load(server, now_ms);
    if (server->stopping || splits->plan.is_open || slot_map_open_split(&server->slots) != NULL ||
        server_level(server) < MACHINE_LEVEL_3 || server->disk.is_short_of_room) {
        return;
    }
    for (unsigned n = 1; n <= server->n_shards; n++) {
        unsigned i = (splits->considered + n) % server->n_shards; /* each has its turn */
        bool is_large = most_bytes > 0 && server->shards[i].state.used_bytes > most_bytes;
        bool is_crowded = most_bytes > 0 && server->shards[i].state.projects > PROJECTS_MOST;
        bool is_busy = i == splits->busiest && has_lasted(server, splits->busiest_since_ms, now_ms);
        if ((is_large || is_crowded || is_busy) && may_split(server, i, now_ms)) {
            splits->considered = i;
            splits->weight = is_crowded ? SPLIT_BY_PROJECTS
                             : is_busy  ? SPLIT_BY_LOAD
                                        : SPLIT_BY_BYTES;
            const uint64_t weight = splits->weight;
            splits->plan.done = point_found;
            server_ask(server, &splits->plan, i, COMMAND_SPLIT_POINT, &weight, 1);
            return;
        }
    }
}
