/* Lets a fixture check that a test closes every descriptor that it opens. */
#pragma once

#include <dirent.h>
#include <uv.h>

#include "tests/unit/test.h"

static inline unsigned count_descriptors(void) {
    DIR *fds = opendir("/proc/self/fd");
    assert_non_null(fds);
    unsigned n = 0;
    while (readdir(fds) != NULL) {
        n++;
    }
    closedir(fds);
    return n;
}

/* libuv opens a permanent pipe with its first loop, which must not count as a leak. */
static inline unsigned count_descriptors_at_setup(void) {
    uv_loop_t first;
    assert_int_equal(uv_loop_init(&first), 0);
    assert_int_equal(uv_loop_close(&first), 0);
    return count_descriptors();
}
