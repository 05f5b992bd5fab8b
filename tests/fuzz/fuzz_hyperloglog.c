/* Decodes the input as a HyperLogLog. Its registers must survive both encodings and an edit. */
#include "base/assert.h"
#include "node/machine/types/hyperloglog/encoding.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(struct hll_sketch *sketch, enum hll_encoding preferred,
                             struct hll_sample sample) {
    struct hll_sketch decoded = {0};
    struct buffer value = hll_encode(sketch, preferred);
    enum hll_encoding encoding = hll_encoding_of(buffer_slice(&value));
    ASSERT(encoding == preferred || encoding == HLL_DENSE);
    if (encoding == HLL_DENSE) {
        ASSERT(hll_dense_get(value.data, sample.index) == sketch->registers[sample.index]);
        hll_cache_count(value.data, 1);
        hll_dense_set(value.data, sample.index, sample.rank);
        sketch->registers[sample.index] = (uint8_t)sample.rank;
    }
    ASSERT(hll_cached_count(buffer_slice(&value)) < 0);
    ASSERT(hll_merge(&decoded, buffer_slice(&value)));
    ASSERT(memcmp(&decoded, sketch, sizeof decoded) == 0);
    buffer_free(&value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice value = slice_make(data, size);
    struct hll_sketch sketch = {0};
    if (hll_encoding_of(value) == HLL_INVALID || !hll_merge(&sketch, value)) {
        return 0;
    }
    ASSERT(size <= HLL_SIZE_MAX && hll_estimate(&sketch) >= 0);
    const struct hll_sample sample = hll_sample_of(value);
    check_round_trip(&sketch, HLL_SPARSE, sample);
    check_round_trip(&sketch, HLL_DENSE, sample);
    return 0;
}
