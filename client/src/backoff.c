#include "client/src/backoff.h"

uint64_t backoff_ms(struct prng *prng, unsigned attempt, uint64_t first_ms, uint64_t max_ms) {
    uint64_t ceiling_ms = first_ms;
    for (unsigned i = 1; i < attempt && ceiling_ms < max_ms; i++) {
        ceiling_ms *= 2;
    }
    if (ceiling_ms > max_ms) {
        ceiling_ms = max_ms;
    }
    uint64_t half = (ceiling_ms + 1) / 2;
    return half + prng_below(prng, ceiling_ms - half + 1);
}
