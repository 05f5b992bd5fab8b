#include "node/telemetry/memory_monitor.h"

#include <fcntl.h>
#include <inttypes.h>
#include <malloc.h>
#include <stdlib.h>
#include <unistd.h>

#include "os/clock.h"

enum { TRIM_AGAIN_MS = 1000 };

struct memory_monitor {
    const struct local_node *local;
    const struct router *router;
    struct session_host *sessions;
    const struct client_log *client_log;
    struct memory_ceiling ceiling;
    int statm; /* -1 if it could not be opened */
    uint64_t trimmed_ms;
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
    return monitor->sessions->input_bytes + monitor->sessions->reply_bytes + routed.inflight_bytes +
           routed.uncommitted_bytes;
}

/* A write is copied once more on its way into the log. */
static uint64_t expected_bytes(const struct memory_monitor *monitor) {
    return router_stats(monitor->router).inflight_bytes;
}

static void measure(struct memory_monitor *monitor) {
    memory_ceiling_measure(&monitor->ceiling, read_resident(monitor), counted_bytes(monitor),
                           expected_bytes(monitor));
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

void memory_monitor_update(struct memory_monitor *monitor, uint64_t now_ms) {
    enum memory_level before = monitor->ceiling.level;
    measure(monitor);
    if (monitor->ceiling.level != MEMORY_ENOUGH) {
        trim(monitor, now_ms);
    } else if (monitor->ceiling.max > 0 && monitor->ceiling.resident > monitor->ceiling.max / 2) {
        mem_trim(true); /* cached free blocks must not be the cause of a refusal */
    }
    if (before != MEMORY_ENOUGH && monitor->ceiling.level == MEMORY_ENOUGH) {
        say_info("memory pressure ended", "resident_bytes=%" PRIu64 " max_memory=%" PRIu64,
                 monitor->ceiling.resident, monitor->local->config->max_memory);
    }
    count_refusals(monitor);
}

enum memory_level memory_monitor_level(struct memory_monitor *monitor, uint64_t *used,
                                       uint64_t *max) {
    if (monitor->ceiling.max == 0) {
        return MEMORY_ENOUGH;
    }
    uint64_t counted = counted_bytes(monitor);
    *used = memory_ceiling_used(&monitor->ceiling, counted);
    *max = monitor->ceiling.max;
    return memory_ceiling_level(&monitor->ceiling, counted, expected_bytes(monitor));
}
