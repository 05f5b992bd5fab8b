/* A slab allocator for blocks of one size. It carves them from 2 MiB chunks that can use huge
 * pages, which avoids page faults, TLB misses and system calls under malloc's lock. Not
 * thread-safe. */
#pragma once

#include <stddef.h>

#include "base/list.h"

enum { POOL_CHUNK = 2 << 20, POOL_BLOCK_MAX = 8192 };

/* To create an empty pool, set `size` and zero the rest. */
struct pool {
    size_t size; /* of a block: a multiple of 16 up to POOL_BLOCK_MAX */
    size_t chunks;
    struct list_node nonfull_chunks; /* chunks that have a free block */
};

/* NULL when there is no memory. */
void *pool_alloc(struct pool *pool);
void pool_release(struct pool *pool, void *block);
