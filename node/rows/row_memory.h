/* Where rows in memory have their room from: all machines of the process share it, so that what one
 * gives back serves the others. See pool.h. */
#pragma once

#include <stddef.h>

/* What a block of at least `size` bytes has: an eighth more at most. */
size_t row_memory_size(size_t size);
/* `size` is what row_memory_size() returned. Stops the process when there is no memory. */
void *row_memory_take(size_t size);
void row_memory_give(void *block, size_t size);
