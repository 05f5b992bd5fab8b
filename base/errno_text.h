/* A thread-safe strerror() that works with both glibc and other C libraries. */
#pragma once

#include <string.h>

/* Returns a static string or `room`. glibc's strerror_r() returns the text, whereas the POSIX
 * version returns a status. */
static inline const char *errno_text(int number, char *room, size_t size) {
#ifdef __GLIBC__
    return strerror_r(number, room, size);
#else
    return strerror_r(number, room, size) == 0 ? room : "unknown error";
#endif
}
