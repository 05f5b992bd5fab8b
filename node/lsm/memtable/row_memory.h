/* Allocates memtable rows from pools that all shards share. Thread-safe, except that a struct
 * row_stock belongs to one thread. */
#pragma once

#include <stddef.h>

/* What a block of at least `size` bytes has: an eighth more at most. */
size_t row_memory_size(size_t size);
/* `size` is what row_memory_size() returned. Stops the process when there is no memory. */
void *row_memory_take(size_t size);
void row_memory_give(void *block, size_t size);

enum { ROW_STOCK_MAX = 128 };

/* Small blocks of one size that one thread gave back last. Where rows come as others go, it gets
 * them again without the lock, and while the processor has them near. Zeroed it is empty. */
struct row_stock {
    size_t size;
    unsigned n;
    void *blocks[ROW_STOCK_MAX];
};

void *row_stock_take(struct row_stock *stock, size_t size);
void row_stock_give(struct row_stock *stock, void *block, size_t size);
void row_stock_empty(struct row_stock *stock);
