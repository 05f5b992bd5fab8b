/* Measures stalls of the machine and its disk during a load, which no server can avoid. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

#include "base/error.h"

static inline uint64_t now_ns(void) {
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* The longest of several waits. */
struct longest {
    uint64_t began_ns;
    uint64_t ns;
};

static inline void longest_note(struct longest *longest, uint64_t began_ns, uint64_t ended_ns) {
    if (ended_ns - began_ns > longest->ns) {
        *longest = (struct longest){.began_ns = began_ns, .ns = ended_ns - began_ns};
    }
}

/* Detects pauses of the whole machine, such as a hypervisor throttling its guest. A high-priority
 * thread sleeps repeatedly and measures how late it wakes. */
struct stops {
    pthread_t thread;
    atomic_bool is_over;
    uint64_t total_ns;
    uint64_t longest_ns;
};

/* Returns false if the process may not raise its priority, in which case nothing is measured. */
bool stops_begin(struct stops *stops);
/* Ends the measurement, after which the totals may be read. stops_begin() must have succeeded. */
void stops_end(struct stops *stops);

/* How long the disk takes for a small write and its sync. */
struct syncs {
    pthread_t thread;
    atomic_bool is_over;
    int fd;
    struct longest longest;
};

/* Starts writing to an unnamed file in `directory`. */
enum error_code syncs_begin(struct syncs *syncs, const char *directory, struct error *error);
/* Ends the measurement, after which the result may be read. */
void syncs_end(struct syncs *syncs);
