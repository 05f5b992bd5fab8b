#include "node/lsm/memtable/row_memory.h"

#include <pthread.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/memtable/pool.h"

/* There are STEPS sizes from each power of two to the next. */
enum { SMALLEST_BITS = 7, STEPS_BITS = 3, STEPS = 1 << STEPS_BITS, SIZES = 5 * STEPS };

/* Larger blocks come from malloc(). With sanitizers all blocks do, so that each is tracked. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
enum { SLOT_MAX = 0 };
#else
enum { SLOT_MAX = 1 << (SMALLEST_BITS + SIZES / STEPS) };
#endif

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct pool sizes[SIZES];

/* Returns the exponent of the largest power of two below `size`. */
static unsigned bits_of(size_t size) {
    return 63U - (unsigned)__builtin_clzll(size - 1);
}

size_t row_memory_size(size_t size) {
    size = size > 1 << SMALLEST_BITS ? size : (1 << SMALLEST_BITS) + 1;
    size_t step = (size_t)1 << (bits_of(size) - STEPS_BITS);
    return (size + step - 1) / step * step;
}

static struct pool *pool_for(size_t size) {
    unsigned bits = bits_of(size);
    size_t step = (size - 1) >> (bits - STEPS_BITS); /* from STEPS to 2 * STEPS - 1 */
    struct pool *pool = &sizes[(bits - SMALLEST_BITS) * STEPS + step - STEPS];
    pool->size = size;
    return pool;
}

void *row_memory_take(size_t size) {
    ASSERT(size == row_memory_size(size));
    if (size > SLOT_MAX) {
        return mem_alloc(size);
    }
    pthread_mutex_lock(&lock);
    void *block = pool_take(pool_for(size));
    pthread_mutex_unlock(&lock);
    if (block == NULL) {
        mem_exhausted(size);
    }
    return block;
}

void row_memory_give(void *block, size_t size) {
    if (size > SLOT_MAX) {
        mem_free(block);
        return;
    }
    pthread_mutex_lock(&lock);
    pool_give(pool_for(size), block);
    pthread_mutex_unlock(&lock);
}

void *row_stock_take(struct row_stock *stock, size_t size) {
    return stock->n > 0 && stock->size == size ? stock->blocks[--stock->n] : row_memory_take(size);
}

void row_stock_give(struct row_stock *stock, void *block, size_t size) {
    if (stock->size != size || stock->n == ROW_STOCK_MAX) {
        row_stock_empty(stock);
    }
    if (size > SLOT_MAX / 8) {
        row_memory_give(block, size);
        return;
    }
    stock->size = size;
    stock->blocks[stock->n++] = block;
}

void row_stock_empty(struct row_stock *stock) {
    while (stock->n > 0) {
        row_memory_give(stock->blocks[--stock->n], stock->size);
    }
}
