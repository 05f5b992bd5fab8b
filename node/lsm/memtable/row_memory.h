/* Allocates memtable rows from pools that all shards share. Thread-safe, except that a struct
 * row_stock belongs to one thread. */
#pragma once

#include <stddef.h>

/* Rounds `size` up to a block size, which is at most an eighth larger. */
size_t row_memory_size(size_t size);
/* `size` is what row_memory_size() returned. Stops the process when there is no memory. */
void *row_memory_take(size_t size);
void row_memory_give(void *block, size_t size);

enum { ROW_STOCK_MAX = 128 };

/* A per-thread cache of recently freed small blocks of one size. New rows reuse them without
 * locking, while they are still in the CPU cache. A zeroed struct is empty. */
struct row_stock {
    size_t size;
    unsigned n;
    void *blocks[ROW_STOCK_MAX];
};

void *row_stock_take(struct row_stock *stock, size_t size);
void row_stock_give(struct row_stock *stock, void *block, size_t size);
void row_stock_empty(struct row_stock *stock);
