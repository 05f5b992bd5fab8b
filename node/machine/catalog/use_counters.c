#include "node/machine/catalog/use_counters.h"

#include "base/mem.h"

enum { COUNTER_BITS = 2, COUNTERS_PER_BYTE = 4, LOW_BITS = 0x55 };

static uint8_t decrement_all(uint8_t byte) {
    return (uint8_t)(byte - ((byte | byte >> 1) & LOW_BITS));
}

/* A larger table repeats each counter in every place to which its key may now map. The copies are
 * decremented, because those without a key would otherwise accumulate until the table is full. */
void use_counters_resize(struct use_counters *counters, size_t size) {
    uint8_t *bytes = mem_zalloc(size, 1);
    if (size <= counters->size) {
        for (size_t i = 0; i < counters->size; i++) {
            bytes[i & (size - 1)] |= counters->bytes[i];
        }
    } else if (counters->size > 0) {
        for (size_t i = 0; i < size; i++) {
            bytes[i] = decrement_all(counters->bytes[i & (counters->size - 1)]);
        }
    }
    mem_free(counters->bytes);
    *counters = (struct use_counters){bytes, size};
}

void use_counters_free(struct use_counters *counters) {
    mem_free(counters->bytes);
    *counters = (struct use_counters){0};
}

static uint8_t *byte_of(const struct use_counters *counters, uint64_t hash) {
    return &counters->bytes[hash / COUNTERS_PER_BYTE & (counters->size - 1)];
}

static unsigned shift_of(uint64_t hash) {
    return (unsigned)(hash % COUNTERS_PER_BYTE) * COUNTER_BITS;
}

void use_counters_increment(struct use_counters *counters, uint64_t hash, unsigned max) {
    uint8_t *byte = byte_of(counters, hash);
    if (((unsigned)*byte >> shift_of(hash) & USE_COUNT_MAX) < max) {
        *byte = (uint8_t)(*byte + (1U << shift_of(hash)));
    }
}

unsigned use_counters_get(const struct use_counters *counters, uint64_t hash) {
    return (unsigned)*byte_of(counters, hash) >> shift_of(hash) & USE_COUNT_MAX;
}

void use_counters_decrement(struct use_counters *counters, uint64_t hash) {
    uint8_t *byte = byte_of(counters, hash);
    if (use_counters_get(counters, hash) > 0) {
        *byte = (uint8_t)(*byte - (1U << shift_of(hash)));
    }
}
