#include "client/cli/histogram.h"

/* Values below 2 * SUB have a bucket each; above, the top 7 bits choose it. */
static unsigned bucket_of(uint64_t value) {
    if (value < 2 * HISTOGRAM_SUB_BUCKETS) {
        return (unsigned)value;
    }
    unsigned shift = 63u - (unsigned)__builtin_clzll(value) - 6u;
    unsigned at =
        (shift + 1) * HISTOGRAM_SUB_BUCKETS + (unsigned)(value >> shift) - HISTOGRAM_SUB_BUCKETS;
    return at < HISTOGRAM_BUCKETS ? at : HISTOGRAM_BUCKETS - 1;
}

/* The greatest value of a bucket. */
static uint64_t bucket_top(unsigned bucket) {
    if (bucket < 2 * HISTOGRAM_SUB_BUCKETS) {
        return bucket;
    }
    unsigned shift = bucket / HISTOGRAM_SUB_BUCKETS - 1;
    uint64_t low = (uint64_t)(bucket % HISTOGRAM_SUB_BUCKETS + HISTOGRAM_SUB_BUCKETS) << shift;
    return low + ((uint64_t)1 << shift) - 1;
}

void histogram_add(struct histogram *histogram, uint64_t value) {
    histogram->count++;
    histogram->sum += value;
    histogram->max = value > histogram->max ? value : histogram->max;
    histogram->buckets[bucket_of(value)]++;
}

uint64_t histogram_percentile(const struct histogram *histogram, double share) {
    double exact = share * (double)histogram->count;
    uint64_t wanted = (uint64_t)exact;
    wanted += (double)wanted < exact;
    wanted = wanted > 0 ? wanted : 1;
    uint64_t seen = 0;
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++) {
        seen += histogram->buckets[i];
        if (seen >= wanted) {
            uint64_t top = bucket_top(i);
            return top < histogram->max ? top : histogram->max;
        }
    }
    return histogram->max;
}

uint64_t histogram_mean(const struct histogram *histogram) {
    return histogram->count > 0 ? histogram->sum / histogram->count : 0;
}
