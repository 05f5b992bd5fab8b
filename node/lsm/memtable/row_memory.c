#include "node/lsm/memtable/row_memory.h"

#include <pthread.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/memtable/pool.h"

/* There are STEPS sizes from each power of two to the next. */
enum {
    SMALLEST_BITS = 7,
    STEPS_BITS = 3,
    CLASSES_PER_DOUBLING = 1 << STEPS_BITS,
    SIZE_CLASSES = 5 * CLASSES_PER_DOUBLING
};

/* Larger blocks come from malloc(). With sanitizers all blocks do, so that each is tracked. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
enum { POOLED_SIZE_MAX = 0 };
#else
enum { POOLED_SIZE_MAX = 1 << (SMALLEST_BITS + SIZE_CLASSES / CLASSES_PER_DOUBLING) };
#endif

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct pool sizes[SIZE_CLASSES];
static size_t pooled_bytes;

/* Returns the exponent of the largest power of two below `size`. */
static unsigned log2_below(size_t size) {
    return 63U - (unsigned)__builtin_clzll(size - 1);
}

size_t row_memory_size(size_t size) {
    size = size > 1 << SMALLEST_BITS ? size : (1 << SMALLEST_BITS) + 1;
    size_t step = (size_t)1 << (log2_below(size) - STEPS_BITS);
    return (size + step - 1) / step * step;
}

static struct pool *pool_for(size_t size) {
    unsigned bits = log2_below(size);
    size_t step = (size - 1) >> (bits - STEPS_BITS); /* from STEPS to 2 * STEPS - 1 */
    struct pool *pool =
        &sizes[(bits - SMALLEST_BITS) * CLASSES_PER_DOUBLING + step - CLASSES_PER_DOUBLING];
    pool->size = size;
    return pool;
}

void *row_memory_alloc(size_t size) {
    ASSERT(size == row_memory_size(size));
    if (size > POOLED_SIZE_MAX) {
        return mem_alloc(size);
    }
    pthread_mutex_lock(&lock);
    void *block = pool_alloc(pool_for(size));
    if (block == NULL) {
        mem_trim(true); /* Cached blocks count toward the process's limit. */
        block = pool_alloc(pool_for(size));
    }
    pooled_bytes += size;
    pthread_mutex_unlock(&lock);
    if (block == NULL) {
        mem_exhausted(size);
    }
    return block;
}

void row_memory_free(void *block, size_t size) {
    if (size > POOLED_SIZE_MAX) {
        mem_free(block);
        return;
    }
    pthread_mutex_lock(&lock);
    pool_release(pool_for(size), block);
    pooled_bytes -= size;
    pthread_mutex_unlock(&lock);
}

size_t row_memory_pooled_bytes(void) {
    pthread_mutex_lock(&lock);
    size_t bytes = pooled_bytes;
    pthread_mutex_unlock(&lock);
    return bytes;
}

void *row_free_list_alloc(struct row_free_list *free_list, size_t size) {
    return free_list->n > 0 && free_list->size == size ? free_list->blocks[--free_list->n]
                                                       : row_memory_alloc(size);
}

void row_free_list_put(struct row_free_list *free_list, void *block, size_t size) {
    if (free_list->size != size || free_list->n == ROW_FREE_LIST_MAX) {
        row_free_list_drain(free_list);
    }
    if (size > POOLED_SIZE_MAX / 8) {
        row_memory_free(block, size);
        return;
    }
    free_list->size = size;
    free_list->blocks[free_list->n++] = block;
}

void row_free_list_drain(struct row_free_list *free_list) {
    while (free_list->n > 0) {
        row_memory_free(free_list->blocks[--free_list->n], free_list->size);
    }
}
