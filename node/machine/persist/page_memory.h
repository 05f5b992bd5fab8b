/* SQLite's memory allocator. Page caches allocate and free thousands of equally sized blocks,
 * especially for large values. These blocks come from pool.h, under a lock that the event loop
 * never waits for. */
#pragma once

#include <stddef.h>

/* Must be called before any other use of SQLite. Without this allocator, database_error() would
 * report a lack of memory as corruption. */
void page_memory_install(void);
/* Returns the size of the pool's chunks, including unused blocks. */
size_t page_memory_bytes(void);
