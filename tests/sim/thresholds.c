#include "tests/sim/thresholds.h"

#include <inttypes.h>
#include <string.h>

#include "base/threshold.h"
#include "tests/sim/platform/kernel.h"

/* Every constant that is used through THRESHOLD(), with the lowest value that it may take. */
static const struct {
    const char *name;
    uint64_t minimum;
} table[] = {
    /* The file layer and the storage engine. */
    {"FS_TRUNCATE_STEP_BYTES", 4096},
    {"COPY_PIECE_BYTES", 4096},
    {"FILE_BYTES", 16384},
    {"FEW_FILES", 2},
    {"BLOCK_ROWS_MAX", 2},
    {"TURN_BLOCKS", 1},
    {"PAGE_PIECE_BYTES", 8192},
    {"ROW_PACKED_MAX", 8},
    {"ROW_KEPT_MAX", 4096},
    {"BLOB_FILES_TARGET", 4},
    {"JOINED_FILES", 2},
    {"STEP_SOURCES", 1},
    {"STEP_DEAD_VALUES", 4},
    {"SWEEP_KEY_BYTES", 64},
    {"FAN", 4},
    {"RUNS_MANY", 2},
    {"RUNS_CROWDED", 2},
    {"FILE_CACHE_MAX", 8},
    {"GAPS_MAX", 3},
    {"GAP_TOMBSTONES_MIN", 1},
    {"WALK_STEP_WORK", 4},
    {"PIPELINE_STEP_WORK", 1},
    {"SORT_SLICE_ROWS", 2},
    {"DENSE_TOMBSTONES_MIN", 16},
    /* The state machine. */
    {"ROWS_LEAST", 32768},
    {"DECODED_PAGES_BYTES", 65536},
    {"CLEARED_BYTES_MAX", 0},
    {"MEMTABLE_SLACK_BYTES", 0},
    {"STEP_EXTRA_US", 1},
    {"ORDINARY_WORK", 1},
    {"CREDIT_INITIAL", 512},
    {"CREDIT_FREE_REPLY", 4},
    {"CREDIT_FREE_MEMORY", 64},
    {"ENTRY_BYTES_MAX", 2048},
    {"STEP_ROWS_MIN", 4},
    {"STEP_PAGES_MIN", 2},
    {"STEP_ROWS_MAX", 16},
    {"EVICTION_WORK_MIN", 8},
    {"EVICTION_WORK_MAX", 64},
    {"WATERMARK_WORK", 4},
    {"RECOUNT_STEP_BYTES", 16384},
    {"STEP_BYTES", 512},
    {"MACHINE_READ_BYTES", 64},
    {"READ_BYTES_MAX", 64},
    {"VALUE_BYTES_MAX", 16},
    {"APPLY_BYTES", 256},
    {"APPLY_BYTES_OUT", 4096},
    {"SHARE_BYTES_MAX", 1024},
    {"HERE_BYTES", 128},
    {"LISTING_STEP_WORK", 4},
    {"YIELD_SLICE_US", 2},
    {"LARGE_RESULT_BYTES", 16},
    {"LONG_READ_US", 2},
    {"RENDER_STEP_BYTES", 16},
    {"MIRROR_RETAINED_BYTES", 4096},
    /* The log and its retention. */
    {"LIMIT_SEGMENT_SIZE_MIN", 131072},
    {"LOG_FILL_STEP", 32768},
    {"LOG_AHEAD_SIZE", 4096},
    {"BATCH_SIZE_MAX", 4096},
    {"COPY_MAX", 64},
    {"BUFFER_KEEP", 4096},
    {"GAP_MAX", 64},
    {"SPAN_MAX", 4096},
    {"RELOCATE_SEGMENTS", 2},
    {"RELOCATE_SEGMENTS_LATE", 4},
    {"RELOCATE_BYTES", 1024},
    {"SHORT_BYTES", 16384},
    {"LARGE_BYTES", 4096},
    /* Replication, snapshots and splits. */
    {"GROUP_FRAME_BYTES", 1024},
    {"GROUP_NORMAL_BYTES", 128},
    {"GROUP_QUEUE_BYTES", 16384},
    {"GROUP_INFLIGHT_ENTRIES", 16},
    {"SNAPSHOT_CHUNK", 4096},
    {"SYNC_EVERY", 8192},
    {"SMALL_BYTES", 4096},
    {"AHEAD_BYTES", 1024},
    {"MANY_FILES_BYTES", 4096},
    /* Routing and the change feed. */
    {"LIMIT_BATCH_SIZE", 256},
    {"LIMIT_BATCH_COMMANDS", 2},
    {"ROUTER_ALONE", 128},
    {"ROUTER_READ_JOB", 1},
    {"ROUTER_REPLY_QUEUE", 512},
    {"LINK_QUEUE_BYTES", 32768},
    {"ROUTER_UNCOMMITTED_BYTES", 262144},
    {"ROUTER_WINDOW_ALONE_BYTES", 4096},
    {"ROUTER_READ_WINDOW_BYTES", 2048},
    {"THROTTLE_BURST_US", 1000},
    {"GRANT_ALONE", 4096},
    {"GRANT_SHARED", 1024},
    {"FORWARD_INLINE_MAX", 64},
    {"FORWARD_NORMAL_MAX", 128},
    {"OUTCOMES_BYTES", 1024},
    {"OUTCOMES_RESULT_BYTES", 16},
    {"FEED_RUN_BYTES", 256},
    {"FEED_BLOCK_BYTES", 512},
    /* Configuration keys; see cluster.c. */
    {"catch_up_log", 16384},
    {"max_output", 4096},
    /* Parts of a node's memory. */
    {"once_bytes", 524288},
    {"oversized_bytes", 1024},
    {"backlog_size", 16384},
    {"script_data_bytes", 16384},
    {"LARGE_RESULTS_BYTES", 16384},
};

enum { N_THRESHOLDS = sizeof table / sizeof table[0], CACHE_SLOTS = 1021, DOUBLINGS = 3 };

static bool is_lowered;
static uint64_t ceilings[N_THRESHOLDS];

void thresholds_randomize(uint64_t seed) {
    struct prng prng;
    prng_seed(&prng, seed ^ 0x73697a65);
    /* Some thresholds stay as they are, because a low one can hide the path behind another. */
    uint64_t quarters = 2 + prng_below(&prng, 3);
    for (unsigned i = 0; i < N_THRESHOLDS; i++) {
        ceilings[i] = UINT64_MAX;
        if (prng_below(&prng, 4) < quarters) {
            ceilings[i] = table[i].minimum << prng_below(&prng, DOUBLINGS);
            sim_log("%s is at most %" PRIu64, table[i].name, ceilings[i]);
        }
    }
    is_lowered = true;
    cover("runs with lowered thresholds");
}

void thresholds_minimize(void) {
    for (unsigned i = 0; i < N_THRESHOLDS; i++) {
        ceilings[i] = table[i].minimum;
    }
    is_lowered = true;
}

uint64_t thresholds_stretch_work(uint64_t us) {
    enum { LEAST_US = 20000 };
    return is_lowered && us < LEAST_US ? LEAST_US : us;
}

static unsigned find(const char *name) {
    for (unsigned i = 0; i < N_THRESHOLDS; i++) {
        if (strcmp(table[i].name, name) == 0) {
            return i;
        }
    }
    sim_fail("THRESHOLD %s is missing from tests/sim/thresholds.c", name);
}

void thresholds_restore(const char *name) {
    ceilings[find(name)] = UINT64_MAX;
}

bool thresholds_throttle_all(void) {
    return is_lowered && ceilings[find("ORDINARY_WORK")] != UINT64_MAX;
}

void thresholds_minimize_sizes(void) {
    static const char *const budgets[] = {"SHARE_BYTES_MAX",
                                          "ORDINARY_WORK",
                                          "CREDIT_INITIAL",
                                          "THROTTLE_BURST_US",
                                          "GRANT_ALONE",
                                          "GRANT_SHARED",
                                          "ROUTER_WINDOW_ALONE_BYTES",
                                          "ROUTER_READ_WINDOW_BYTES",
                                          "max_output"};
    thresholds_minimize();
    for (unsigned i = 0; i < sizeof budgets / sizeof budgets[0]; i++) {
        ceilings[find(budgets[i])] = UINT64_MAX;
    }
}

/* Replicas must agree whether their cache has its full size, holds a few pages, or is disabled. */
static uint64_t cache_size_of_host(uint64_t full_size) {
    const struct process *process = process_current();
    const uint64_t sizes[] = {0, full_size, 16384};
    return process != NULL ? sizes[process->host->number % 3] : full_size;
}

/* Names are string literals, so their addresses serve as cache keys. */
uint64_t threshold_value(const char *name, uint64_t standard) {
    static struct cached {
        const char *name;
        unsigned index;
        bool varies_by_host;
    } cache[CACHE_SLOTS];
    struct cached *slot = &cache[(uintptr_t)name % CACHE_SLOTS];
    if (slot->name != name) {
        *slot = (struct cached){.name = name,
                                .index = find(name),
                                .varies_by_host = strcmp(name, "DECODED_PAGES_BYTES") == 0};
    }
    uint64_t value =
        is_lowered && ceilings[slot->index] < standard ? ceilings[slot->index] : standard;
    return slot->varies_by_host ? cache_size_of_host(value) : value;
}
