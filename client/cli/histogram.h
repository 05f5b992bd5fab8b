/* A latency histogram with 64 buckets per power of two. It takes 30 KiB, and its percentiles are
 * accurate to 1.6% at any magnitude. */
#pragma once

#include <stdint.h>

enum { HISTOGRAM_SUB_BUCKETS = 64, HISTOGRAM_BUCKETS = HISTOGRAM_SUB_BUCKETS * 60 };

/* A zeroed struct is empty. */
struct histogram {
    uint64_t count;
    uint64_t max;
    uint64_t sum;
    uint64_t buckets[HISTOGRAM_BUCKETS];
};

void histogram_add(struct histogram *histogram, uint64_t value);
/* Returns the quantile `share` (0 to 1) to within one bucket, or 0 if the histogram is empty. */
uint64_t histogram_percentile(const struct histogram *histogram, double share);
uint64_t histogram_mean(const struct histogram *histogram);
