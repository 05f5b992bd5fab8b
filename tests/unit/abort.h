/* Tests code that must fail an assertion. */
#pragma once

#include <errno.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "tests/unit/test.h"

/* Runs `body` in a child process, checks that it aborts, and returns what it wrote to stderr. The
 * caller frees it. */
static inline char *output_of_abort(void (*body)(void)) {
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        /* cmocka catches SIGABRT's kin; the child must die of it, and leave no core file. */
        struct rlimit no_core = {0, 0};
        setrlimit(RLIMIT_CORE, &no_core);
        signal(SIGABRT, SIG_DFL);
        dup2(ends[1], STDERR_FILENO);
        close(ends[0]);
        close(ends[1]);
        body();
        _exit(0);
    }
    close(ends[1]);
    struct buffer output = {0};
    for (;;) {
        buffer_reserve(&output, 4096);
        ssize_t size = read(ends[0], output.data + output.size, 4096);
        if (size < 0 && errno == EINTR) {
            continue;
        }
        if (size <= 0) {
            break;
        }
        output.size += (size_t)size;
    }
    close(ends[0]);
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), SIGABRT);
    buffer_put_u8(&output, 0);
    return (char *)output.data;
}
