#include "node/machine/types/hyperloglog/sketch.h"

#include <math.h>

enum { RANK_MAX = 64 - HLL_INDEX_BITS + 1, WORD_BYTES = 8 };

/* ---- hashing ---- */

static const uint64_t murmur_factor = UINT64_C(0xc6a4a7935bd1e995);
static const uint64_t redis_seed = 0xadc83b19;

static uint64_t fold(uint64_t word) {
    return word ^ word >> 47;
}

/* Austin Appleby's MurmurHash64A, on little-endian words. */
static uint64_t murmur_hash(struct slice text) {
    uint64_t hash = redis_seed ^ text.size * murmur_factor;
    size_t at = 0;
    for (; text.size - at >= WORD_BYTES; at += WORD_BYTES) {
        uint64_t mixed = fold(bytes_get_u64(text.data + at) * murmur_factor) * murmur_factor;
        hash = (hash ^ mixed) * murmur_factor;
    }
    if (at < text.size) {
        uint8_t tail[WORD_BYTES] = {0};
        memcpy(tail, text.data + at, text.size - at);
        hash = (hash ^ bytes_get_u64(tail)) * murmur_factor;
    }
    return fold(fold(hash) * murmur_factor);
}

struct hll_sample hll_sample_of(struct slice element) {
    uint64_t hash = murmur_hash(element);
    uint64_t rest = hash >> HLL_INDEX_BITS;
    return (struct hll_sample){.index = (unsigned)(hash % HLL_REGISTERS),
                               .rank = rest != 0 ? 1 + (unsigned)__builtin_ctzll(rest) : RANK_MAX};
}

unsigned hll_skip_zeros(const struct hll_sketch *sketch, unsigned index) {
    while (index + WORD_BYTES <= HLL_REGISTERS && bytes_get_u64(sketch->registers + index) == 0) {
        index += WORD_BYTES;
    }
    while (index < HLL_REGISTERS && sketch->registers[index] == 0) {
        index++;
    }
    return index;
}

/* ---- estimating ----
 *
 * This is Otmar Ertl's improved estimator, whose series sigma and tau correct for the registers
 * that are empty and full.
 *
 * IEEE 754 fixes the result of every step, including sqrt(), but not that of pow() or log(). Each
 * product that enters a sum has a power of two as its last factor and is therefore exact, so a
 * compiler that fuses the two operations gets the same result. */

/* Sums x and x^(2^k) * 2^(k-1) for all k >= 1. It converges for x < 1. */
static double sigma(double x) {
    double sum = x, previous = -1, weight = 1;
    while (sum != previous) {
        previous = sum;
        x *= x;
        sum += x * weight;
        weight *= 2;
    }
    return sum;
}

/* Subtracts (1 - x^(2^-k))^2 * 2^-k for all k >= 1 from 1 - x, and returns a third of the rest. */
static double tau(double x) {
    double rest = 1 - x, previous = -1, weight = 1;
    if (x == 0) {
        return 0;
    }
    while (rest != previous) {
        previous = rest;
        x = sqrt(x);
        weight /= 2;
        rest -= (1 - x) * (1 - x) * weight;
    }
    return rest / 3;
}

/* Most sketches are nearly empty, so zeros are counted a word at a time. */
static void count_ranks(const struct hll_sketch *sketch, unsigned *n_with_rank) {
    unsigned n_skipped = 0;
    for (unsigned at = 0; at < HLL_REGISTERS; at += WORD_BYTES) {
        if (bytes_get_u64(sketch->registers + at) == 0) {
            n_skipped += WORD_BYTES;
            continue;
        }
        for (unsigned i = 0; i < WORD_BYTES; i++) {
            n_with_rank[sketch->registers[at + i]]++;
        }
    }
    n_with_rank[0] += n_skipped;
}

/* Only a forged value has registers above RANK_MAX. As in Redis, they contribute nothing. */
int64_t hll_estimate(const struct hll_sketch *sketch) {
    const double m = HLL_REGISTERS, alpha = M_LOG2E / 2;
    unsigned n_with_rank[1 << HLL_REGISTER_BITS] = {0};
    count_ranks(sketch, n_with_rank);
    if (n_with_rank[0] == HLL_REGISTERS) {
        return 0;
    }
    double sum = tau(1 - n_with_rank[RANK_MAX] / m) * m;
    for (unsigned rank = RANK_MAX - 1; rank > 0; rank--) {
        sum = (sum + n_with_rank[rank]) / 2;
    }
    sum += sigma(n_with_rank[0] / m) * m;
    double estimate = sum > 0 ? alpha * m * m / sum : HUGE_VAL;
    return estimate < 0x1p63 ? llround(estimate) : INT64_MAX;
}
