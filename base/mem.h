/* Allocation functions that never return NULL.
 *
 * Callers limit every size that depends on input, so a failure means that the machine is out of
 * memory. The process then aborts with a message, and recovers from its log after a restart. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

void *mem_alloc(size_t size);
/* Allocates `count * size` zeroed bytes. Aborts on overflow. */
void *mem_zalloc(size_t count, size_t size);
void *mem_realloc(void *pointer, size_t size);
/* Ensures that an array of `count` elements has space for one more, by doubling its capacity. */
#define ARRAY_GROW(array, count, capacity, initial)                                                \
    do {                                                                                           \
        if ((count) == (capacity)) {                                                               \
            (capacity) = (capacity) == 0 ? (initial) : 2 * (capacity);                             \
            (array) = mem_realloc(array, (capacity) * sizeof *(array));                            \
        }                                                                                          \
    } while (0)
char *mem_strdup(const char *text);
void *mem_dup(const void *data, size_t size);
void mem_free(void *pointer);
/* Reports that `size` bytes could not be allocated, and aborts. */
_Noreturn void mem_exhausted(size_t size);

/* Enables a cache of freed blocks of at least MEM_LARGE bytes, because faulting in new pages takes
 * ten times as long as copying a value into them. Call it before starting other threads, and only
 * in a program that uses the C library's malloc() and calls mem_trim() regularly. */
void mem_enable_large_cache(void);
/* mem_trim() frees the cached blocks that were unused for MEM_IDLE_TRIMS calls, or all of them. */
enum { MEM_LARGE = 1 << 20, MEM_IDLE_TRIMS = 20 };
void mem_trim(bool all);
/* Returns the size of the cached blocks, which malloc() counts as in use. */
size_t mem_cached_bytes(void);
