/* The strings in which Redis stores a HyperLogLog. A client can store any bytes in their place.
 *
 *     "HYLL"
 *     u8        0 for the dense encoding, or 1 for the sparse one
 *     3 bytes   unused
 *     u64       the cached count, little-endian; it is stale if the highest bit is set
 *     ...       the registers
 *
 * The dense encoding packs the 6-bit registers, starting at the lowest bit of each byte. The sparse
 * one lists runs of equal registers, which must cover the sketch exactly:
 *
 *     00nnnnnn            n + 1 zeros
 *     01nnnnnn nnnnnnnn   n + 1 zeros, with the high bits first
 *     1rrrrrnn            n + 1 registers of rank r + 1 */
#pragma once

#include "node/machine/types/hyperloglog/sketch.h"

enum {
    HLL_HEADER_SIZE = 16,
    HLL_DENSE_SIZE = HLL_HEADER_SIZE + HLL_REGISTERS * HLL_REGISTER_BITS / 8,
    HLL_SIZE_MAX = HLL_HEADER_SIZE + 2 * HLL_REGISTERS /* with a two-byte run for each register */
};

enum hll_encoding { HLL_DENSE = 0, HLL_SPARSE = 1, HLL_INVALID };

/* Checks the header and the size. The functions below require a value that has passed. */
enum hll_encoding hll_encoding_of(struct slice value);

/* Raises the registers to those of the value. Returns false if the runs of a sparse value are
 * corrupt, in which case the sketch may have changed. */
bool hll_merge(struct hll_sketch *sketch, struct slice value);

/* Returns a value with a stale count, which the caller frees. It is dense if that is preferred, or
 * if the sketch has outgrown the sparse encoding. */
struct buffer hll_encode(const struct hll_sketch *sketch, enum hll_encoding preferred);

/* Returns a negative number if the count is stale. */
int64_t hll_cached_count(struct slice value);
void hll_cache_count(uint8_t *value, int64_t count);

/* These access one register of a dense value. A change makes the count stale. */
unsigned hll_dense_get(const uint8_t *value, unsigned index);
void hll_dense_set(uint8_t *value, unsigned index, unsigned rank);
