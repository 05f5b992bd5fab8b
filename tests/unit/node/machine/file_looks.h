/* Counts accesses to a shard's files, with or without SQLite, so that tests can check that an
 * operation stays in memory. Include this in only one source file of a program. */
#pragma once

#include <dlfcn.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>

static _Atomic unsigned file_looks;

typedef int (*step_function)(sqlite3_stmt *statement);

/* These functions wrap those of the libraries. */

int sqlite3_step(sqlite3_stmt *statement) {
    static _Atomic(step_function) next;
    if (next == NULL) {
        next = (step_function)dlsym(RTLD_NEXT, "sqlite3_step");
    }
    atomic_fetch_add_explicit(&file_looks, 1, memory_order_relaxed);
    return next(statement);
}

ssize_t pread(int fd, void *bytes, size_t size, off_t at) {
    atomic_fetch_add_explicit(&file_looks, 1, memory_order_relaxed);
    return syscall(SYS_pread64, fd, bytes, size, at);
}
