/* The prebuilt addon for musl links Debian's OpenSSL and hiredis archives, so that it has the same
 * security updates as the other builds. Those archives were compiled for glibc. On x86-64, musl is
 * binary compatible with everything that they call except the functions below. The bounds checks of
 * _FORTIFY_SOURCE stay in effect. The build fails if an update needs another symbol. */
#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/select.h>

static void require(bool is_in_bounds) {
    if (!is_in_bounds) {
        fputs("invoke-kv: buffer overflow detected\n", stderr);
        abort();
    }
}

/* Only the linker refers to these functions, so no header declares them. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): glibc's names */

void *__memcpy_chk(void *to, const void *from, size_t size, size_t capacity) {
    require(size <= capacity);
    return memcpy(to, from, size);
}

void *__memset_chk(void *to, int byte, size_t size, size_t capacity) {
    require(size <= capacity);
    return memset(to, byte, size);
}

long __fdelt_chk(long fd) {
    require(fd >= 0 && fd < FD_SETSIZE);
    return fd / (long)(CHAR_BIT * sizeof(long));
}

int __vsnprintf_chk(char *to, size_t size, int level, size_t capacity, const char *format,
                    va_list arguments) {
    (void)level;
    require(size <= capacity);
    return vsnprintf(to, size, format, arguments);
}

int __snprintf_chk(char *to, size_t size, int level, size_t capacity, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    int length = __vsnprintf_chk(to, size, level, capacity, format, arguments);
    va_end(arguments);
    return length;
}

int __sprintf_chk(char *to, int level, size_t capacity, const char *format, ...) {
    va_list arguments;
    size_t size = capacity < INT_MAX ? capacity : INT_MAX; /* SIZE_MAX means unknown */
    va_start(arguments, format);
    int length = __vsnprintf_chk(to, size, level, capacity, format, arguments);
    va_end(arguments);
    require(length < 0 || (size_t)length < size);
    return length;
}

int __vfprintf_chk(FILE *file, int level, const char *format, va_list arguments) {
    (void)level;
    return vfprintf(file, format, arguments);
}

int __fprintf_chk(FILE *file, int level, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    int length = __vfprintf_chk(file, level, format, arguments);
    va_end(arguments);
    return length;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Newer releases of musl no longer export this alias. */
FILE *fopen64(const char *path, const char *mode) {
    return fopen(path, mode);
}

/* OpenSSL needs contexts only for asynchronous jobs, which the client never starts. It calls the
 * other two functions only after getcontext() has succeeded. */
int getcontext(void *context) {
    (void)context;
    errno = ENOSYS;
    return -1;
}

int setcontext(const void *context) {
    (void)context;
    abort();
}

void makecontext(void *context, void (*start)(void), int argc, ...) {
    (void)context;
    (void)start;
    (void)argc;
    abort();
}
