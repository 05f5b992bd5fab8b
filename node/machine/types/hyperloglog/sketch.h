/* The HyperLogLog algorithm, with the hash function and the parameters of Redis. Replicas store and
 * compare its results, so they must be the same on every host and in every release. */
#pragma once

#include "base/bytes.h"

enum { HLL_INDEX_BITS = 14, HLL_REGISTERS = 1 << HLL_INDEX_BITS, HLL_REGISTER_BITS = 6 };

/* Each register holds the highest rank among its elements. A zero-initialized sketch is empty. */
struct hll_sketch {
    uint8_t registers[HLL_REGISTERS];
};

/* What an element contributes to a sketch. */
struct hll_sample {
    unsigned index; /* of the register */
    unsigned rank;
};

struct hll_sample hll_sample_of(struct slice element);

/* Returns whether the register has changed. */
static inline bool hll_raise(struct hll_sketch *sketch, unsigned index, unsigned rank) {
    unsigned old = sketch->registers[index];
    sketch->registers[index] = (uint8_t)(rank > old ? rank : old);
    return rank > old;
}

/* Returns the index of the first nonzero register from `index` on, or HLL_REGISTERS. */
unsigned hll_skip_zeros(const struct hll_sketch *sketch, unsigned index);

/* Estimates the number of distinct elements. The result saturates at INT64_MAX. */
int64_t hll_estimate(const struct hll_sketch *sketch);
