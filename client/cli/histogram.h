/* Counts times in buckets that are 1/64 of their power of two wide: percentiles are exact to 1.6 %,
 * whatever their size, in 30 KiB. Pure. */
#pragma once

#include <stdint.h>

enum { HISTOGRAM_SUB = 64, HISTOGRAM_BUCKETS = HISTOGRAM_SUB * 60 };

/* A zeroed struct is empty. */
struct histogram {
    uint64_t count;
    uint64_t max;
    uint64_t sum;
    uint64_t buckets[HISTOGRAM_BUCKETS];
};

void histogram_add(struct histogram *histogram, uint64_t value);
/* The least value that `share` (0 to 1) of the values do not exceed, but for the bucket's width; 0
 * without values. */
uint64_t histogram_percentile(const struct histogram *histogram, double share);
uint64_t histogram_mean(const struct histogram *histogram);
