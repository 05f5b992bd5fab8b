#include "node/machine/catalog/rank_sample.h"

#include <stdlib.h>

void rank_sample_add(struct rank_sample *sample, uint64_t rank, uint64_t random) {
    uint64_t n = sample->n_seen++;
    uint64_t slot = n < RANK_SAMPLE_SIZE ? n : random % (n + 1);
    if (slot < RANK_SAMPLE_SIZE) {
        sample->ranks[slot] = rank;
    }
}

static int compare_ranks(const void *left, const void *right) {
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

void rank_sample_finish(struct rank_sample *sample, unsigned divisor) {
    size_t n = sample->n_seen < RANK_SAMPLE_SIZE ? sample->n_seen : RANK_SAMPLE_SIZE;
    if (n > 0) {
        qsort(sample->ranks, n, sizeof sample->ranks[0], compare_ranks);
        sample->cutoff = sample->ranks[(n - 1) / divisor];
    }
    sample->n_seen = 0;
}
