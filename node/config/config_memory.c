/* Divides the memory of the process among its consumers.
 *
 * A node admits requests until it uses 7/8 of max_memory (node/process/memory_ceiling.c), which
 * covers its caches, requests and replies. One large request can then add its budget of 3/8. With
 * max_memory at two thirds of the process's limit, a sixth remains for the script processes. The
 * default is only half, because the page cache and the operating system need memory too. */
#include <inttypes.h>

#include "base/threshold.h"
#include "node/config/config_internal.h"
#include "node/machine/codec/command.h"
#include "node/process/queue_limits.h"

/* The memory that a node needs without caches, including a few requests. */
#define PROCESS_OVERHEAD_BYTES (64 * MIB)
#define SCRIPT_MEMORY_MIN (32 * MIB)
#define CACHE_MIN (2 * MIB)
/* A published message may take a quarter of the history. */
#define FEED_FOR_LARGEST_MESSAGE (4 * LIMIT_MESSAGE_SIZE)

enum { FEW_SHARDS = 8 };

static uint64_t lower(uint64_t a, uint64_t b) {
    return a < b ? a : b;
}

static uint64_t higher(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

uint64_t config_usable_memory(const struct config *config) {
    uint64_t most = config->memory_limit > 0 ? config->memory_limit / 3 * 2 : UINT64_MAX;
    return config->max_memory > 0 ? lower(config->max_memory, most) : most;
}

/* The budget is a multiple of the unit in which log entries record it. It always suffices to copy
 * the largest value. */
uint64_t config_budget_bytes(const struct config *config) {
    const uint64_t unit = COMMAND_BUDGET_UNIT;
    uint64_t bytes = higher(config_usable_memory(config) / 8 * 3, 3 * config->max_value + unit);
    return lower(bytes / unit, UINT8_MAX) * unit;
}

/* A node holds the arguments in the log and in the memtable, and the reply in two encodings. */
uint64_t config_largest_request_bytes(const struct config *config) {
    return config_budget_bytes(config) + 2 * config->max_value + 2 * LIMIT_REPLY_SIZE;
}

static uint64_t baseline_bytes(const struct config *config) {
    return PROCESS_OVERHEAD_BYTES + config->log_cache +
           config->shards * (config->shard_cache + config->feed_history);
}

/* Returns the minimum max_memory. Writes are always accepted below two thirds of the limit. A node
 * whose baseline usage is higher could reject them forever. */
static uint64_t minimum_memory(const struct config *config) {
    return baseline_bytes(config) / 2 * 3;
}

uint64_t config_script_queue_bytes(const struct config *config) {
    return lower(config_usable_memory(config) / 8, QUEUED_SCRIPTS_BYTES);
}

uint64_t config_large_result_bytes(const struct config *config) {
    return lower(config_usable_memory(config) / 6, THRESHOLD(LARGE_RESULTS_BYTES));
}

/* Each slot covers two values, and the slots get a third of a budget. A node has at least two slots
 * even if they exceed that, so that one shard cannot delay the others. */
unsigned config_value_slots(const struct config *config) {
    uint64_t count = config_budget_bytes(config) / 3 / (2 * config->max_value);
    return (unsigned)lower(higher(count, 2), LIMIT_SHARDS);
}

/* Idempotency sessions get half of a budget. Only gateways without a replica need large results. */
uint64_t config_cluster_bytes(const struct config *config) {
    uint64_t n_peers = config->n_nodes > 0 ? config->n_nodes - 1 : 0;
    bool is_placed = config->replicas > 0 && config->replicas < config->n_nodes;
    uint64_t results =
        is_placed ? OUTCOMES_BYTES + config_large_result_bytes(config) + UNSENT_REPLIES_BYTES
                  : OUTCOMES_NO_PLACEMENT_BYTES;
    return baseline_bytes(config) + config_budget_bytes(config) / 2 +
           config_script_queue_bytes(config) + results + n_peers * LINK_QUEUES * LINK_QUEUE_BYTES;
}

uint64_t config_needed_memory(const struct config *config) {
    uint64_t under_load = config->max_memory / 8 * 7 + config_budget_bytes(config);
    uint64_t for_one_request = baseline_bytes(config) + config_largest_request_bytes(config);
    uint64_t for_inflight = baseline_bytes(config) + config->max_memory_inflight;
    return higher(higher(under_load, config_cluster_bytes(config)),
                  higher(for_one_request, for_inflight)) +
           config->script_memory;
}

/* Lowers a size to `most`, unless the operator has set it. */
#define LIMIT_DEFAULT(config, key, most)                                                           \
    ((config)->key =                                                                               \
         (config)->is_set[CONFIG_KEY_##key] ? (config)->key : lower((config)->key, most))

/* The caches of a few shards get a quarter of the memory. Many shards may be promised more, because
 * a node has few large ones and their rows have a common limit (node/local/shards.c). */
static void fit_caches(struct config *config) {
    uint64_t usable = config_usable_memory(config);
    uint64_t per_shard = usable / 4 / lower(config->shards, FEW_SHARDS);
    LIMIT_DEFAULT(config, log_cache, higher(usable / 64, CACHE_MIN));
    LIMIT_DEFAULT(config, feed_history, higher(per_shard / 8, FEED_FOR_LARGEST_MESSAGE));
    LIMIT_DEFAULT(config, shard_cache,
                  higher(per_shard - lower(per_shard, config->feed_history), CACHE_MIN));
    for (unsigned n = config->shards; n > FEW_SHARDS && usable < minimum_memory(config); n /= 2) {
        LIMIT_DEFAULT(config, shard_cache, config->shard_cache / 2);
        LIMIT_DEFAULT(config, feed_history, config->feed_history / 2);
    }
}

enum error_code config_fit_memory(struct config *config, struct error *error) {
    uint64_t most = config->max_memory;
    if (config->memory_limit > 0) {
        LIMIT_DEFAULT(config, max_memory, config->memory_limit / 2 / MIB * MIB);
        LIMIT_DEFAULT(config, script_memory, higher(config->memory_limit / 6, SCRIPT_MEMORY_MIN));
    }
    fit_caches(config);
    uint64_t least = minimum_memory(config);
    if (most > 0 && most < least) {
        return error_set(error, ERROR_INVALID,
                         "max_memory = '%" PRIu64 "'%s: must be at least %" PRIu64
                         "MiB, which is 1.5 times the sum of log_cache, each shard's shard_cache "
                         "and feed_history, and a fixed overhead of %" PRIu64
                         "MiB; raise max_memory or lower these settings",
                         most,
                         config->is_set[CONFIG_KEY_max_memory] ? "" : " (its highest default)",
                         (least + MIB - 1) / MIB, PROCESS_OVERHEAD_BYTES / MIB);
    }
    /* A configuration is valid on every host or on none, so large caches raise the default. */
    config->max_memory = most > 0 ? higher(config->max_memory, least) : 0;
    /* A project must reach its share before the node's limit stops all projects. */
    LIMIT_DEFAULT(config, max_memory_inflight, config_usable_memory(config) / 4);
    return ERROR_NONE;
}

void config_warn_memory(const struct config *config) {
    uint64_t needed = config_needed_memory(config);
    if (config->memory_limit > 0 && needed > config->memory_limit) {
        say_warn("the settings need more memory than the process has",
                 "needed_bytes=%" PRIu64 " limit_bytes=%" PRIu64 " max_memory=%" PRIu64
                 " script_memory=%" PRIu64 " detail=%s",
                 needed, config->memory_limit, config->max_memory, config->script_memory,
                 "large requests can end the process; give it more memory, or lower max_memory, "
                 "script_memory, max_memory_inflight, max_value or the caches; see "
                 "docs/configuration.md#memory");
    }
}
