/* Allocates memtable rows from pools that all shards share. Thread-safe, except that a struct
 * row_free_list belongs to one thread. */
#pragma once

#include <stddef.h>

/* Rounds `size` up to a block size, which is at most an eighth larger. */
size_t row_memory_size(size_t size);
/* `size` is what row_memory_size() returned. Stops the process when there is no memory. */
void *row_memory_alloc(size_t size);
void row_memory_free(void *block, size_t size);
/* Returns the size of the blocks in use that do not come from malloc(). */
size_t row_memory_pooled_bytes(void);

enum { ROW_FREE_LIST_MAX = 128 };

/* A per-thread cache of recently freed small blocks of one size. New rows reuse them without
 * locking, while they are still in the CPU cache. A zeroed struct is empty. */
struct row_free_list {
    size_t size;
    unsigned n;
    void *blocks[ROW_FREE_LIST_MAX];
};

void *row_free_list_alloc(struct row_free_list *free_list, size_t size);
void row_free_list_put(struct row_free_list *free_list, void *block, size_t size);
void row_free_list_drain(struct row_free_list *free_list);
