#include "node/lsm/row/digest.h"

/* Most inputs are short keys, so the function is compiled in instead of linked. */
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/assert.h"

#define GOLDEN_GAMMA UINT64_C(0x9E3779B97F4A7C15)

__attribute__((noinline)) static uint64_t hash_long(uint64_t seed, struct slice bytes) {
    return XXH64(bytes.data, bytes.size, seed);
}

/* The copy for short inputs has no main loop, and so needs no stack frame. */
__attribute__((flatten)) uint64_t digest_bytes(uint64_t seed, struct slice bytes) {
    ASSERT(bytes.data != NULL || bytes.size == 0);
    return bytes.size < 32 ? XXH64(bytes.data, bytes.size, seed) : hash_long(seed, bytes);
}

uint64_t digest_mix(uint64_t value) {
    value = (value ^ (value >> 30)) * UINT64_C(0xBF58476D1CE4E5B9);
    value = (value ^ (value >> 27)) * UINT64_C(0x94D049BB133111EB);
    return value ^ (value >> 31);
}

/* digest_mix() backwards: the multipliers are the inverses modulo 2^64. */
static uint64_t unmix(uint64_t value) {
    value = (value ^ (value >> 31) ^ (value >> 62)) * UINT64_C(0x319642B2D24D8EC3);
    value = (value ^ (value >> 27) ^ (value >> 54)) * UINT64_C(0x96DE1B173F119089);
    return value ^ (value >> 30) ^ (value >> 60);
}

uint64_t digest_seed(struct slice project) {
    return digest_bytes(0, project);
}

uint64_t digest_row(uint64_t seed, struct slice key, uint8_t type, struct slice value,
                    uint64_t expires_at_ms) {
    /* XXH64 folds the length in, so that moving a byte from the key to the value changes both.
     * The type is added, so that strings have the same hash as in releases without types. */
    uint64_t hash = digest_bytes(digest_bytes(seed, key) + type, value);
    return digest_mix(hash ^ digest_mix(expires_at_ms + GOLDEN_GAMMA));
}

uint64_t digest_row_with_expiry(uint64_t digest, uint64_t old_expires_at_ms,
                                uint64_t expires_at_ms) {
    uint64_t hash = unmix(digest) ^ digest_mix(old_expires_at_ms + GOLDEN_GAMMA);
    return digest_mix(hash ^ digest_mix(expires_at_ms + GOLDEN_GAMMA));
}

uint64_t digest_project(uint64_t seed, uint64_t quota) {
    return digest_mix(seed ^ digest_mix(quota - GOLDEN_GAMMA));
}
