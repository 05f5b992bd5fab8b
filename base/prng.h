/* A deterministic pseudorandom number generator: xoshiro256** seeded by splitmix64, by Blackman and
 * Vigna. Secrets must use the operating system's generator instead. */
#pragma once

#include <stdint.h>

struct prng {
    uint64_t state[4];
};

void prng_seed(struct prng *prng, uint64_t seed);
uint64_t prng_next(struct prng *prng);
/* Returns a uniformly distributed number in [0, bound). `bound` must be positive. */
uint64_t prng_below(struct prng *prng, uint64_t bound);
