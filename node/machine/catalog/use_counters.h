/* Estimates which keys of a project were used recently, for eviction (keyspace/eviction.h).
 *
 * A key's hash selects a counter of two bits. Keys can share a counter, which only makes one of
 * them look more popular than it is. The counters are neither replicated nor stored. */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum {
    USE_COUNT_MAX = 3,
    USE_COUNTERS_BYTES_PER_KEY = 2, /* With eight counters per key, few of them are shared. */
    USE_COUNTERS_BYTES_MIN = 64
};

/* A zeroed struct must be resized before it counts. */
struct use_counters {
    uint8_t *bytes;
    size_t size; /* a power of two */
};

/* Keeps the counts as far as possible. */
void use_counters_resize(struct use_counters *counters, size_t size);
void use_counters_free(struct use_counters *counters);
/* Increments a counter unless it has reached `max`. */
void use_counters_increment(struct use_counters *counters, uint64_t hash, unsigned max);
unsigned use_counters_get(const struct use_counters *counters, uint64_t hash);
/* Decrements a counter unless it is zero. */
void use_counters_decrement(struct use_counters *counters, uint64_t hash);
