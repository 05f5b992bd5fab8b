/* The clocks of the server and the CLI. No other code reads a system clock or sleeps;
 * scripts/check-file-layer enforces that. All functions are thread-safe. */
#pragma once

#include <stdint.h>
#include <time.h>
#include <unistd.h>

static inline uint64_t clock_read_ns(clockid_t id) {
    struct timespec now;
    (void)clock_gettime(id, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static inline uint64_t clock_monotonic_ns(void) {
    return clock_read_ns(CLOCK_MONOTONIC);
}

static inline uint64_t clock_monotonic_us(void) {
    return clock_monotonic_ns() / 1000;
}

static inline uint64_t clock_monotonic_ms(void) {
    return clock_monotonic_ns() / 1000000;
}

/* Monotonic time that is cheaper to read, and may lag by a few milliseconds. */
static inline uint64_t clock_coarse_ms(void) {
    return clock_read_ns(CLOCK_MONOTONIC_COARSE) / 1000000;
}

/* Time since the Unix epoch. It can jump in either direction. */
static inline uint64_t clock_wall_ms(void) {
    return clock_read_ns(CLOCK_REALTIME) / 1000000;
}

static inline int64_t clock_wall_s(void) {
    return (int64_t)(clock_wall_ms() / 1000);
}

/* The Unix time at which the host booted. It moves when the wall clock is set. */
static inline uint64_t clock_boot_s(void) {
    uint64_t uptime_ns = clock_read_ns(CLOCK_BOOTTIME);
    return (clock_read_ns(CLOCK_REALTIME) - uptime_ns) / 1000000000;
}

#define CLOCK_ISO_8601 "%Y-%m-%dT%H:%M:%SZ"
/* Formats a Unix time in UTC, like strftime(). Returns 0 and leaves `text` unchanged if the time is
 * out of range. */
__attribute__((format(strftime, 3, 0))) static inline size_t
clock_format(char *text, size_t size, const char *format, time_t unix_s) {
    struct tm parts;
    return gmtime_r(&unix_s, &parts) != NULL ? strftime(text, size, format, &parts) : 0;
}

/* A sleep ends early when a signal arrives, and after 71 minutes at the latest. */
static inline void clock_sleep_us(uint64_t us) {
    (void)usleep(us < UINT32_MAX ? (useconds_t)us : UINT32_MAX);
}

static inline void clock_sleep_ms(uint64_t ms) {
    clock_sleep_us(ms * 1000);
}
