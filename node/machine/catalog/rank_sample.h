/* Estimates a quantile of the numbers by which eviction ranks keys, from a reservoir sample. */
#pragma once

#include <stdint.h>

enum { RANK_SAMPLE_SIZE = 64 };

/* A zeroed sample is empty. */
struct rank_sample {
    uint64_t cutoff; /* the latest estimate, or 0 */
    uint64_t n_seen;
    uint64_t ranks[RANK_SAMPLE_SIZE];
};

void rank_sample_add(struct rank_sample *sample, uint64_t rank, uint64_t random);
/* Sets the cutoff so that about one in `divisor` ranks is at or below it, and empties the sample.
 * An empty sample keeps its cutoff. */
void rank_sample_finish(struct rank_sample *sample, unsigned divisor);
