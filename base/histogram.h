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

/* There is at most one bound between two powers of two, so no search is needed. */
static inline unsigned histogram_bucket(uint64_t duration_us) {
    static const uint8_t bucket_of_power[] = {0, 0, 0, 0,  0,  0,  1,  2,  3,  4,  5,  5, 6,
                                              7, 8, 9, 10, 11, 12, 13, 14, 14, 15, 16, 17};
    unsigned power = 63 ^ (unsigned)__builtin_clzll(duration_us | 1);
    if (power >= sizeof bucket_of_power) {
        return HISTOGRAM_BOUNDS;
    }
    unsigned bucket = bucket_of_power[power];
    return bucket + (duration_us > histogram_bounds_us[bucket]);
}

static inline void histogram_add_to(struct histogram *histogram, unsigned bucket,
                                    uint64_t duration_us) {
    histogram->counts[bucket]++;
    histogram->sum_us += duration_us;
}

void histogram_add(struct histogram *histogram, uint64_t duration_us);
/* Returns the number of recorded durations. */
uint64_t histogram_count(const struct histogram *histogram);
/* Returns the upper bound of the bucket that contains this quantile of the durations that were
 * added between two copies of a histogram. */
uint64_t histogram_quantile(const struct histogram *from, const struct histogram *to,
                            unsigned thousandths);
