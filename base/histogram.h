/* A Prometheus-style histogram of durations with fixed buckets. It is not thread-safe, so pass a
 * copy to other threads. */
#pragma once

#include <stdint.h>

enum { HISTOGRAM_BOUNDS = 18 };

/* The inclusive upper bounds of the buckets, from 50 us to 30 s. One extra bucket counts longer
 * durations. */
extern const uint64_t histogram_bounds_us[HISTOGRAM_BOUNDS];

/* A zeroed struct is an empty histogram. */
struct histogram {
    uint64_t counts[HISTOGRAM_BOUNDS + 1]; /* not cumulative */
    uint64_t sum_us;
};

void histogram_add(struct histogram *histogram, uint64_t duration_us);
/* Returns the number of recorded durations. */
uint64_t histogram_count(const struct histogram *histogram);
