/* Decides when a node is short of memory; memory_blame.h then decides whom it refuses.
 *
 * Usage is the process's resident size, which includes caches, SQLite, TLS, replication and
 * malloc's free lists. It is measured periodically. In between, growth is estimated from the node's
 * own accounting of requests, replies and queues. Requests are rejected before the limit is
 * reached, so that admitted work can finish, and are accepted again at a lower threshold.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum memory_level {
    MEMORY_ENOUGH,
    MEMORY_NO_WRITES,         /* writes are refused, at least those of the largest owners */
    MEMORY_NO_READS_OR_WRITES /* key reads are refused too; status commands still work */
};

/* In sixteenths of the limit. Requests are rejected at the higher value of each pair, and accepted
 * again below the lower. */
enum memory_threshold {
    MEMORY_RECLAIMED = 10, /* the usage that disconnecting clients aims for */
    MEMORY_WRITES_RESUME = 11,
    MEMORY_WRITES_STOP = 12,
    MEMORY_READS_RESUME = 13,
    MEMORY_READS_STOP = 14
};

static inline uint64_t memory_threshold(uint64_t max, enum memory_threshold threshold) {
    return max / 16 * threshold;
}

struct memory_ceiling {
    uint64_t max; /* limit in bytes, or 0 for none */
    uint64_t resident;
    /* A lower bound for the usage, which includes buffers that clients have not filled yet. The
     * owner sets it before a measurement. */
    uint64_t promised;
    uint64_t counted; /* accounted bytes when `resident` was measured */
    enum memory_level level;
};

void memory_ceiling_init(struct memory_ceiling *ceiling, uint64_t max);
/* Records a new measurement. `expected` is the additional memory that admitted requests will
 * need. */
void memory_ceiling_measure(struct memory_ceiling *ceiling, uint64_t resident, uint64_t counted,
                            uint64_t expected);
/* Updates and returns the level for the currently accounted bytes. */
enum memory_level memory_ceiling_level(struct memory_ceiling *ceiling, uint64_t counted,
                                       uint64_t expected);
/* Returns the estimated current memory usage. */
uint64_t memory_ceiling_used(const struct memory_ceiling *ceiling, uint64_t counted);
