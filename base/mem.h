/* Allocation that cannot fail for the caller.
 *
 * Sizes that depend on input are bounded before they get here, so an exhausted heap means that the
 * machine itself is out of memory: the process stops with a message and restarts from its log. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

void *mem_alloc(size_t size);
/* `count * size` zeroed bytes; aborts on overflow. */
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
/* Stops the process: there is no memory for so many bytes. */
_Noreturn void mem_exhausted(size_t size);

/* From now on blocks of MEM_LARGE bytes and more are kept for a while when they are freed: the
 * kernel takes ten times as long to provide a large value's pages as it takes to copy it into them.
 * Before other threads start, and only where malloc is the C library's and somebody calls
 * mem_trim(). */
void mem_keep_large(void);
/* Gives back those that nobody wanted during the last MEM_IDLE_TRIMS calls, or all of them. */
enum { MEM_LARGE = 1 << 20, MEM_IDLE_TRIMS = 20 };
void mem_trim(bool all);
