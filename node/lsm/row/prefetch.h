/* Loads memory into the CPU cache ahead of its use. */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum { CACHE_LINE = 64 };

/* GCC takes a function that does nothing else for one without an effect, and drops its calls: the
 * empty statement is an effect. */
static inline void memory_fetch_line(const void *at) {
    __builtin_prefetch(at);
    __asm__ volatile("");
}

static inline void memory_fetch(const void *first, size_t size) {
    uintptr_t end = (uintptr_t)first + size;
    for (uintptr_t at = (uintptr_t)first / CACHE_LINE * CACHE_LINE; at < end; at += CACHE_LINE) {
        memory_fetch_line((const void *)at); // NOLINT(performance-no-int-to-ptr)
    }
}

/* The same of bytes that are there, for many at once: the processor drops requests while it has a
 * score of them under way, but no reads. Nobody else may be writing there. */
static inline void memory_touch(const void *first, size_t size) {
    const volatile uint8_t *bytes = first;
    for (size_t at = 0; at < size; at += CACHE_LINE) {
        (void)bytes[at];
    }
    if (size > 1) {
        (void)bytes[size - 1];
    }
}

/* At each of several places. To find a page takes longer than to read there, above all in a virtual
 * machine; and the processor looks for several at once only where a few instructions stand between
 * the reads. */
static inline void memory_touch_each(const void *const *places, size_t n, size_t size) {
    for (size_t i = 0; i < n; i++) {
        memory_touch(places[i], 1);
    }
    for (size_t i = 0; i < n && size > 1; i++) {
        memory_touch(places[i], size);
    }
}
