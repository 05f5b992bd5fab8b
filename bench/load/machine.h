/* What the machine does while a load runs; no server answers sooner. */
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

/* Of many waits. */
struct longest {
    uint64_t began_ns;
    uint64_t ns;
};

static inline void longest_note(struct longest *longest, uint64_t began_ns, uint64_t ended_ns) {
    if (ended_ns - began_ns > longest->ns) {
        *longest = (struct longest){.began_ns = began_ns, .ns = ended_ns - began_ns};
    }
}

/* Moments in which the whole machine stands still, as when a host stops its guest for having had
 * its share of the processors. No server can answer then.
 *
 * A thread that goes before all others sleeps for a moment, again and again, and looks how much
 * longer it took. */
struct stops {
    pthread_t thread;
    atomic_bool is_over;
    uint64_t total_ns;
    uint64_t longest_ns;
};

/* False when this process may not go before others: then nobody can tell. */
bool stops_begin(struct stops *stops);
/* Only after stops_begin() was true; the figures may be read then. */
void stops_end(struct stops *stops);

/* How long the disk takes for a small write and its sync. */
struct syncs {
    pthread_t thread;
    atomic_bool is_over;
    int fd;
    struct longest longest;
};

/* Writes to a file without a name in `directory`. */
enum error_code syncs_begin(struct syncs *syncs, const char *directory, struct error *error);
/* The figure may be read then. */
void syncs_end(struct syncs *syncs);
