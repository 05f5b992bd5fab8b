/* Exponential backoff with jitter, so that clients do not retry at the same time. */
#pragma once

#include <stdint.h>

#include "base/prng.h"

/* Returns the delay before the given attempt, counted from 1. The delay is a random 50-100% of
 * min(first_ms * 2^(attempt - 1), max_ms), and is never 0. Both arguments must be positive. */
uint64_t backoff_ms(struct prng *prng, unsigned attempt, uint64_t first_ms, uint64_t max_ms);
