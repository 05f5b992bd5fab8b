#include "node/lsm/memtable/pool.h"

#include <assert.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "node/lsm/row/prefetch.h"

struct free_block {
    struct free_block *next;
};

/* The header at the start of each chunk. */
struct chunk {
    struct list_node link; /* in pool.nonfull_chunks while the chunk has a free block */
    struct free_block *free;
    unsigned fresh; /* blocks from here on were never used */
    unsigned used;
};

enum { CHUNK_HEADER_SIZE = 64 };
static_assert(sizeof(struct chunk) <= CHUNK_HEADER_SIZE,
              "blocks begin behind the chunk's own data");

static unsigned blocks_of_chunk(const struct pool *pool) {
    return (unsigned)((POOL_CHUNK - CHUNK_HEADER_SIZE) / pool->size);
}

static bool has_free_block(const struct pool *pool, const struct chunk *chunk) {
    return chunk->free != NULL || chunk->fresh < blocks_of_chunk(pool);
}

/* Returns NULL if memory is exhausted. The first chunk avoids huge pages to keep small pools
 * small. */
static struct chunk *chunk_new(struct pool *pool) {
    uint8_t *mapped = mmap(NULL, 2 * (size_t)POOL_CHUNK, PROT_READ | PROT_WRITE,
                           MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (mapped == MAP_FAILED) {
        return NULL;
    }
    size_t before = -(uintptr_t)mapped % POOL_CHUNK;
    if (before > 0) {
        (void)munmap(mapped, before);
    }
    (void)munmap(mapped + before + POOL_CHUNK, POOL_CHUNK - before);
    struct chunk *chunk = (struct chunk *)(void *)(mapped + before);
    (void)madvise(chunk, POOL_CHUNK, pool->chunks > 0 ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
    list_push(&pool->nonfull_chunks, &chunk->link);
    pool->chunks++;
    return chunk;
}

/* Prefetches the next free block, which is probably cold and holds the next free list link. */
static void prefetch_next_free(const struct pool *pool) {
    enum { PREFETCH_BYTES_MAX = 256 };
    const struct list_node *first = list_first(&pool->nonfull_chunks);
    const void *next = first != NULL ? LIST_ENTRY(first, struct chunk, link)->free : NULL;
    if (next != NULL) {
        memory_prefetch(next, pool->size < PREFETCH_BYTES_MAX ? pool->size : PREFETCH_BYTES_MAX);
    }
}

void *pool_alloc(struct pool *pool) {
    ASSERT(pool->size % 16 == 0 && pool->size <= POOL_BLOCK_MAX);
    if (pool->nonfull_chunks.next == NULL) {
        list_init(&pool->nonfull_chunks);
    }
    struct chunk *chunk = list_empty(&pool->nonfull_chunks)
                              ? chunk_new(pool)
                              : LIST_ENTRY(list_first(&pool->nonfull_chunks), struct chunk, link);
    if (chunk == NULL) {
        return NULL;
    }
    void *block = chunk->free;
    if (block != NULL) {
        chunk->free = chunk->free->next;
    } else {
        block = (uint8_t *)chunk + CHUNK_HEADER_SIZE + pool->size * chunk->fresh++;
    }
    chunk->used++;
    if (!has_free_block(pool, chunk)) {
        list_remove(&chunk->link);
    }
    prefetch_next_free(pool);
    return block;
}

static bool is_only_nonfull_chunk(const struct pool *pool, const struct chunk *chunk) {
    return pool->nonfull_chunks.next == &chunk->link && pool->nonfull_chunks.prev == &chunk->link;
}

/* The last chunk with free blocks is kept, so that repeatedly allocating one block stays cheap. */
void pool_release(struct pool *pool, void *block) {
    uintptr_t in_chunk = (uintptr_t)block % POOL_CHUNK;
    struct chunk *chunk = (struct chunk *)(void *)((uint8_t *)block - in_chunk);
    ASSERT(chunk->used > 0 && (in_chunk - CHUNK_HEADER_SIZE) % pool->size == 0);
    if (!has_free_block(pool, chunk)) {
        list_push(&pool->nonfull_chunks, &chunk->link);
    }
    struct free_block *freed = block;
    freed->next = chunk->free;
    chunk->free = freed;
    if (--chunk->used == 0 && !is_only_nonfull_chunk(pool, chunk)) {
        list_remove(&chunk->link);
        (void)munmap(chunk, POOL_CHUNK);
        pool->chunks--;
    }
}
