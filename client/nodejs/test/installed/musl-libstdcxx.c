/* Bun for musl needs a libstdc++, and Debian builds that library only for glibc. These definitions
 * let the test link Debian's archive against musl. The addon under test does not use them. */

/* Only the linker refers to these functions, so no header declares them. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): glibc's names */

char __libc_single_threaded = 0;

/* Finds no unwind tables, so a C++ exception would abort the test. */
int _dl_find_object(void *address, void *result) {
    (void)address;
    (void)result;
    return -1;
}

/* Destructors of thread-local objects never run, which is harmless in a short test. */
int __cxa_thread_atexit_impl(void (*destructor)(void *), void *object, void *library) {
    (void)destructor;
    (void)object;
    (void)library;
    return 0;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
