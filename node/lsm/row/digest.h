/* The hashes that make up the state digest. They are part of the replicated state, so two releases
 * that computed them differently would report a false divergence. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

/* XXH64. */
uint64_t digest_bytes(uint64_t seed, struct slice bytes);

/* Bijective finalizer of splitmix64 (Steele, Lea, Flood 2014, with Stafford's "Mix13" constants).
 */
uint64_t digest_mix(uint64_t value);

/* Seed of a project's rows, from its name. */
uint64_t digest_seed(struct slice project);

/* Returns a live row's contribution to the digest. It is also stored with the row as a checksum. */
uint64_t digest_row(uint64_t seed, struct slice key, uint8_t type, struct slice value,
                    uint64_t expires_at_ms);

/* Updates a row's digest for a new expiry time, without needing its value. */
uint64_t digest_row_with_expiry(uint64_t digest, uint64_t old_expires_at_ms,
                                uint64_t expires_at_ms);

/* Returns a project's own contribution to the digest, excluding its rows. */
uint64_t digest_project(uint64_t seed, uint64_t quota);
