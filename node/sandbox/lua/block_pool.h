/* An allocator for Lua, whose scripts create and discard millions of small strings and closures.
 *
 * Lua passes the size of each block that it frees, so small blocks need no headers and are never
 * merged. They come from one region with a free list for each size. Large blocks, and those that no
 * longer fit in the region, come from malloc(). */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum { BLOCK_POOL_STEP = 16, BLOCK_POOL_CLASSES = 17 };

struct block_pool {
    uint8_t *region;
    size_t capacity;
    size_t used_bytes; /* of the region, including free blocks */
    void *free_lists[BLOCK_POOL_CLASSES];
};

void block_pool_init(struct block_pool *pool);
/* Works like realloc(). A `size` of 0 frees the block, and shrinking a block never fails. */
void *block_pool_resize(struct block_pool *pool, void *old, size_t old_size, size_t size);
/* Returns the region's memory to the system. All blocks must have been freed. */
void block_pool_reset(struct block_pool *pool);
