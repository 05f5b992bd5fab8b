/* Has the processor bring memory near while it goes on. It need not be there. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* GCC takes a function that does nothing else for one without an effect, and drops its calls: the
 * empty statement is an effect. */
static inline void memory_fetch_line(const void *at) {
    __builtin_prefetch(at);
    __asm__ volatile("");
}

static inline void memory_fetch(const void *first, size_t size) {
    enum { CACHE_LINE = 64 };
    uintptr_t end = (uintptr_t)first + size;
    for (uintptr_t at = (uintptr_t)first / CACHE_LINE * CACHE_LINE; at < end; at += CACHE_LINE) {
        memory_fetch_line((const void *)at); // NOLINT(performance-no-int-to-ptr)
    }
}
