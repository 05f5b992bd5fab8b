#include "node/sandbox/lua/block_pool.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

/* Only large scripts get huge pages, which speed up the garbage collector's random accesses. */
enum { REGION_BYTES = 96 << 20, SMALL_PAGES_BYTES = 4 << 20 };

void block_pool_init(struct block_pool *pool) {
    *pool = (struct block_pool){0};
#ifndef IKV_SANITIZED /* Sanitizers must see every block. */
    uint8_t *region = mmap(NULL, REGION_BYTES, PROT_READ | PROT_WRITE,
                           MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (region != MAP_FAILED) {
        (void)madvise(region, SMALL_PAGES_BYTES, MADV_NOHUGEPAGE);
        (void)madvise(region + SMALL_PAGES_BYTES, REGION_BYTES - SMALL_PAGES_BYTES, MADV_HUGEPAGE);
        pool->region = region;
        pool->capacity = REGION_BYTES;
    }
#endif
}

static size_t class_of(size_t size) {
    return (size + BLOCK_POOL_STEP - 1) / BLOCK_POOL_STEP;
}

static void *take(struct block_pool *pool, size_t size) {
    size_t size_class = class_of(size);
    if (size_class >= BLOCK_POOL_CLASSES) {
        return malloc(size);
    }
    void *block = pool->free_lists[size_class];
    if (block != NULL) {
        pool->free_lists[size_class] = *(void **)block;
        __builtin_prefetch(pool->free_lists[size_class]);
        return block;
    }
    if (size_class * BLOCK_POOL_STEP > pool->capacity - pool->used_bytes) {
        return malloc(size);
    }
    block = pool->region + pool->used_bytes;
    pool->used_bytes += size_class * BLOCK_POOL_STEP;
    return block;
}

static void *resize_pooled(struct block_pool *pool, void *old, size_t old_size, size_t size) {
    void *fresh = NULL;
    if (size > 0) {
        fresh = take(pool, size);
        if (fresh == NULL) {
            return size <= old_size ? old : NULL;
        }
        memcpy(fresh, old, size < old_size ? size : old_size);
    }
    *(void **)old = pool->free_lists[class_of(old_size)];
    pool->free_lists[class_of(old_size)] = old;
    return fresh;
}

void *block_pool_resize(struct block_pool *pool, void *old, size_t old_size, size_t size) {
    if (old == NULL) {
        return size > 0 ? take(pool, size) : NULL;
    }
    if ((uintptr_t)old - (uintptr_t)pool->region < pool->capacity) {
        return resize_pooled(pool, old, old_size, size);
    }
    if (size == 0) {
        free(old);
        return NULL;
    }
    return realloc(old, size);
}

void block_pool_reset(struct block_pool *pool) {
    if (pool->used_bytes > 0) {
        (void)madvise(pool->region, pool->capacity, MADV_DONTNEED);
    }
    *pool = (struct block_pool){.region = pool->region, .capacity = pool->capacity};
}
