#include "node/telemetry/memory_monitor.h"

#include <fcntl.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/connections/memory_reclaim.h"
#include "os/clock.h"

enum {
    TRIM_AGAIN_MS = 1000,
    /* Clients get this long to finish what they have begun, unless the usage keeps rising. */
    RECLAIM_AFTER_MS = 2000,
    RECLAIM_AGAIN_MS = 100,
    /* The blame is decided again when the usage rises by this part of the limit. */
    BLAME_STEPS = 64,
    OPERATION_BYTES = sizeof(struct op) + 256 /* with its session's slot for the reply */
};

struct memory_monitor {
    const struct local_node *local;
    const struct router *router;
    struct session_host *sessions;
    const struct client_log *client_log;
    struct memory_ceiling ceiling;
    int statm; /* -1 if it could not be opened */
    uint64_t trimmed_ms;
    uint64_t blamed_bytes; /* the usage when the blame was decided */
    uint64_t reclaim_ms;   /* when to disconnect clients, or 0 while they are not to blame */
    uint64_t reclaimed_ms;
    uint64_t busy_seen; /* the router's refusals that are already counted */
    uint64_t pressed_seen;
};

struct memory_monitor *memory_monitor_new(const struct local_node *local,
                                          const struct router *router,
                                          struct session_host *sessions,
                                          const struct client_log *client_log) {
    struct memory_monitor *monitor = mem_zalloc(1, sizeof *monitor);
    monitor->local = local;
    monitor->router = router;
    monitor->sessions = sessions;
    monitor->client_log = client_log;
    memory_ceiling_init(&monitor->ceiling, local->config->max_memory);
    monitor->statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    return monitor;
}

void memory_monitor_free(struct memory_monitor *monitor) {
    if (monitor->statm >= 0) {
        (void)close(monitor->statm);
    }
    mem_free(monitor);
}

const struct memory_ceiling *memory_monitor_ceiling(const struct memory_monitor *monitor) {
    return &monitor->ceiling;
}

/* Returns the resident size without file pages, which the kernel can reclaim; 0 if unknown. */
static uint64_t read_resident(const struct memory_monitor *monitor) {
    char text[128];
    size_t resident = 0;
    ssize_t size = monitor->statm >= 0 ? pread(monitor->statm, text, sizeof text - 1, 0) : 0;
    if (size <= 0) {
        return uv_resident_set_memory(&resident) == 0 ? resident : 0;
    }
    text[size] = '\0';
    char *next; /* in pages: total, resident, and resident file pages */
    (void)strtoull(text, &next, 10);
    uint64_t resident_pages = strtoull(next, &next, 10);
    uint64_t file_pages = strtoull(next, NULL, 10);
    return (resident_pages - file_pages) * (uint64_t)sysconf(_SC_PAGESIZE);
}

/* The memory that grows with traffic and is known without a measurement. */
static uint64_t counted_bytes(const struct memory_monitor *monitor) {
    struct router_stats routed = router_stats(monitor->router);
    const struct memory_ledger *ledger = &monitor->sessions->memory;
    return ledger->client_bytes - ledger->bytes[MEMORY_REQUESTS] + routed.inflight_bytes +
           routed.uncommitted_bytes;
}

/* A write is copied once more on its way into the log. */
static uint64_t expected_bytes(const struct memory_monitor *monitor) {
    return router_stats(monitor->router).inflight_bytes;
}

__attribute__((cold, noinline)) static void decide_blame(struct memory_monitor *monitor,
                                                         uint64_t used) {
    struct session_host *host = monitor->sessions;
    bool is_short = monitor->ceiling.level != MEMORY_ENOUGH;
    monitor->blamed_bytes = is_short ? used : 0;
    host->blame = is_short ? memory_blame_decide(&host->memory, used, monitor->ceiling.max)
                           : (struct memory_blame){0};
}

/* A client can announce a value, and fill its buffer later without another check. Most of an
 * ordinary connection's buffer is never used, so only the large owners count. */
static uint64_t promised_bytes(const struct memory_monitor *monitor) {
    const struct memory_ledger *ledger = &monitor->sessions->memory;
    uint64_t max = monitor->ceiling.max;
    uint64_t stored =
        ledger->bytes[MEMORY_ONCE] + ledger->bytes[MEMORY_ROWS] + ledger->bytes[MEMORY_FEED];
    bool matters = max > 0 && ledger->client_bytes > memory_client_floor(max);
    return matters ? stored + memory_surplus(ledger) : 0;
}

static uint64_t used_bytes(const struct memory_monitor *monitor) {
    return memory_ceiling_used(&monitor->ceiling, counted_bytes(monitor));
}

static void measure(struct memory_monitor *monitor) {
    monitor->ceiling.promised = promised_bytes(monitor);
    memory_ceiling_measure(&monitor->ceiling, read_resident(monitor), counted_bytes(monitor),
                           expected_bytes(monitor));
    decide_blame(monitor, used_bytes(monitor) + expected_bytes(monitor));
}

/* malloc may keep freed memory resident, which would make the node refuse work needlessly.
 * Returning it to the kernel takes milliseconds, so the rate is limited. */
static void trim(struct memory_monitor *monitor, uint64_t now_ms) {
    if (now_ms < monitor->trimmed_ms + TRIM_AGAIN_MS) {
        return;
    }
    monitor->trimmed_ms = now_ms;
    mem_trim(true);
    (void)malloc_trim(0);
    measure(monitor);
}

/* Counts the router's refusals, including those of forwarded requests, which no session sees. */
static void count_refusals(struct memory_monitor *monitor) {
    struct router_stats routed = router_stats(monitor->router);
    struct bounds *bounds = &monitor->sessions->bounds;
    if (routed.busy > monitor->busy_seen) {
        uint64_t times = routed.busy - monitor->busy_seen;
        monitor->busy_seen = routed.busy;
        if (client_limit_count_hit(bounds, CLIENT_LIMIT_INFLIGHT, times, clock_monotonic_ms())) {
            client_log_limit(monitor->client_log, CLIENT_LIMIT_INFLIGHT, "", slice_make(NULL, 0),
                             "");
        }
    }
    if (routed.pressed > monitor->pressed_seen) {
        uint64_t times = routed.pressed - monitor->pressed_seen;
        monitor->pressed_seen = routed.pressed;
        if (client_limit_count_hit(bounds, CLIENT_LIMIT_MEMORY, times, clock_monotonic_ms())) {
            client_log_limit(monitor->client_log, CLIENT_LIMIT_MEMORY, "", slice_make(NULL, 0),
                             "memory pressure: refusing requests from other nodes");
        }
    }
}

static void reclaim(struct memory_monitor *monitor, uint64_t now_ms) {
    const struct memory_ceiling *ceiling = &monitor->ceiling;
    if (!monitor->sessions->blame.is_strict) {
        monitor->reclaim_ms = 0;
        return;
    }
    if (monitor->reclaim_ms == 0) {
        monitor->reclaim_ms = now_ms + RECLAIM_AFTER_MS;
    }
    uint64_t used = used_bytes(monitor);
    bool is_urgent = used >= memory_threshold(ceiling->max, MEMORY_READS_RESUME);
    if ((is_urgent || now_ms >= monitor->reclaim_ms) &&
        now_ms >= monitor->reclaimed_ms + RECLAIM_AGAIN_MS) {
        monitor->reclaimed_ms = now_ms;
        if (memory_reclaim(monitor->sessions, used, ceiling->max)) {
            monitor->trimmed_ms = 0; /* The next decision must see the effect of this one. */
        }
    }
}

void memory_monitor_update(struct memory_monitor *monitor, uint64_t now_ms) {
    enum memory_level before = monitor->ceiling.level;
    bool spared_others = monitor->sessions->blame.spares_others;
    measure(monitor);
    /* What the largest owners have just freed must not count against the others. */
    if (spared_others && !monitor->sessions->blame.spares_others) {
        monitor->trimmed_ms = 0;
    }
    if (monitor->ceiling.level != MEMORY_ENOUGH) {
        trim(monitor, now_ms);
    } else if (monitor->ceiling.max > 0 && monitor->ceiling.resident > monitor->ceiling.max / 2) {
        mem_trim(true); /* cached free blocks must not be the cause of a refusal */
    }
    if (before != MEMORY_ENOUGH && monitor->ceiling.level == MEMORY_ENOUGH) {
        say_info("memory pressure ended", "resident_bytes=%" PRIu64 " max_memory=%" PRIu64,
                 monitor->ceiling.resident, monitor->local->config->max_memory);
    }
    reclaim(monitor, now_ms);
    count_refusals(monitor);
}

void memory_monitor_fill_status(struct memory_monitor *monitor, uint64_t row_bytes,
                                struct status *status) {
    uint64_t *bytes = monitor->sessions->memory.bytes;
    const struct router_stats routed = router_stats(monitor->router);
    bytes[MEMORY_ONCE] = bytes[MEMORY_PEERS] = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        bytes[MEMORY_ONCE] += status->shards[i].state.session_memory_bytes;
    }
    for (unsigned i = 0; i < status->n_nodes; i++) {
        bytes[MEMORY_PEERS] += status->nodes[i].queued_bytes;
    }
    bytes[MEMORY_ROWS] = row_bytes;
    bytes[MEMORY_FEED] = status->feed_bytes;
    bytes[MEMORY_LOG] = status->log.cache_bytes + status->log.queued_bytes;
    bytes[MEMORY_RESULTS] = router_result_bytes(monitor->router);
    /* The requests of administrators and of the node itself belong to no project. */
    uint64_t owned = bytes[MEMORY_REQUESTS];
    bytes[MEMORY_ROUTING] = routed.inflight * OPERATION_BYTES +
                            (routed.inflight_bytes > owned ? routed.inflight_bytes - owned : 0);
    memcpy(status->memory_bytes, bytes, sizeof status->memory_bytes);
    status->memory = monitor->ceiling;
}

/* New buffers may have reused free memory that is resident already, so the estimate alone must not
 * raise the level. */
__attribute__((cold, noinline)) static enum memory_level
confirm_shortage(struct memory_monitor *monitor, enum memory_level before, uint64_t *used) {
    struct memory_ceiling *ceiling = &monitor->ceiling;
    uint64_t step = ceiling->max / BLAME_STEPS;
    if (ceiling->level > before) {
        ceiling->level = before;
        trim(monitor, clock_monotonic_ms());
        if (counted_bytes(monitor) > ceiling->counted + step) {
            measure(monitor);
        }
        (void)memory_ceiling_level(ceiling, counted_bytes(monitor), expected_bytes(monitor));
    }
    *used = used_bytes(monitor);
    /* Only a measurement shows freed memory, so only a rise changes the blame in between. */
    if (*used + expected_bytes(monitor) > monitor->blamed_bytes + step) {
        decide_blame(monitor, *used + expected_bytes(monitor));
    }
    return ceiling->level;
}

enum memory_level memory_monitor_level(struct memory_monitor *monitor, uint64_t *used,
                                       uint64_t *max) {
    enum memory_level before = monitor->ceiling.level;
    *max = monitor->ceiling.max;
    if (memory_ceiling_level(&monitor->ceiling, counted_bytes(monitor), expected_bytes(monitor)) ==
        MEMORY_ENOUGH) {
        return MEMORY_ENOUGH;
    }
    return confirm_shortage(monitor, before, used);
}
