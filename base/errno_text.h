/* What an errno means, in every C library and thread. */
#pragma once

#include <string.h>

/* The text is constant or in `room`. glibc's strerror_r() returns it, that of POSIX a status. */
static inline const char *errno_text(int number, char *room, size_t size) {
#ifdef __GLIBC__
    return strerror_r(number, room, size);
#else
    return strerror_r(number, room, size) == 0 ? room : "unknown error";
#endif
}
