/* Directories for work that is under way, of several processes at once. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/cli/scratch.h"
#include "tests/unit/test.h"

enum { PROCESSES = 4, ROUNDS = 400 };

/* How often a directory went while it was in use. */
static int work(const char *base) {
    const struct cli cli = {.json = false};
    int lost = 0;
    for (int i = 0; i < ROUNDS && lost == 0; i++) {
        struct scratch scratch;
        struct stat status;
        lost += scratch_open(&cli, base, &scratch) != EXIT_OK;
        lost += stat(scratch.path, &status) != 0;
        scratch_close(&scratch);
    }
    return lost;
}

TEST(nobody_removes_what_is_in_use) {
    char base[] = "/tmp/invoke-kv-scratches-XXXXXX";
    assert_non_null(mkdtemp(base));
    for (int i = 0; i < PROCESSES; i++) {
        pid_t child = fork();
        assert_true(child >= 0);
        if (child == 0) {
            _exit(work(base));
        }
    }
    for (int i = 0; i < PROCESSES; i++) {
        int status;
        assert_true(wait(&status) > 0);
        assert_int_equal(status, 0);
    }
    assert_int_equal(rmdir(base), 0); /* nothing is left */
}
