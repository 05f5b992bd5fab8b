/* Loads memory into the CPU cache ahead of its use. */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum { CACHE_LINE = 64 };

/* GCC considers a function that only prefetches to have no effect, and removes calls to it. The
 * empty asm statement prevents that. */
static inline void memory_prefetch_line(const void *at) {
    __builtin_prefetch(at);
    __asm__ volatile("");
}

static inline void memory_prefetch(const void *first, size_t size) {
    uintptr_t end = (uintptr_t)first + size;
    for (uintptr_t at = (uintptr_t)first / CACHE_LINE * CACHE_LINE; at < end; at += CACHE_LINE) {
        memory_prefetch_line((const void *)at); // NOLINT(performance-no-int-to-ptr)
    }
}

/* Loads memory into the cache by reading it. The CPU drops prefetches once about twenty are
 * pending, but never drops reads. The memory must be valid, and no other thread may be writing
 * it. */
static inline void memory_touch(const void *first, size_t size) {
    const volatile uint8_t *bytes = first;
    for (size_t at = 0; at < size; at += CACHE_LINE) {
        (void)bytes[at];
    }
    if (size > 1) {
        (void)bytes[size - 1];
    }
}

/* Touches several addresses. A TLB miss costs more than the read, especially in a virtual machine,
 * and the CPU overlaps such misses only if few instructions separate the reads. */
static inline void memory_touch_each(const void *const *places, size_t n, size_t size) {
    for (size_t i = 0; i < n; i++) {
        memory_touch(places[i], 1);
    }
    for (size_t i = 0; i < n && size > 1; i++) {
        memory_touch(places[i], size);
    }
}
