/* Memory for many blocks of one size. From malloc() each new one would cost a page fault, and a
 * system call while the heap's lock is held. Here they are cut from chunks of 2 MiB, for which the
 * kernel has huge pages: it provides one at once, and the processor finds what lies there faster.
 *
 * Threads: one at a time. */
#pragma once

#include <stddef.h>

#include "base/list.h"

enum { POOL_CHUNK = 2 << 20, POOL_BLOCK_MAX = 8192 };

/* Zeroed but for the size, it has no memory yet. */
struct pool {
    size_t size; /* of a block: a multiple of 16 up to POOL_BLOCK_MAX */
    size_t chunks;
    struct list_node with_room; /* those that have a free block */
};

/* NULL when there is no memory. */
void *pool_take(struct pool *pool);
void pool_give(struct pool *pool, void *block);
