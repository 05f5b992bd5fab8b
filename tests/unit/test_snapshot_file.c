/* The file of a snapshot. And SQLite's locks, which every operation on a database in use has to
 * leave in place. */
#include <fcntl.h>
#include <sys/wait.h>

#include "node/machine/machine_internal.h"
#include "tests/unit/one_machine.h"
#include "tests/unit/snapshot_copy.h"
#include "tests/unit/test.h"

static const char *staged(void) {
    static char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s/staged", f.directory);
    return path;
}

/* Nothing is left of it when its process ends. */
TEST_WITH(a_snapshot_has_no_name, setup, teardown) {
    struct snapshot_file *file = NULL;
    uint8_t bytes[8];
    FILE *out = fopen(staged(), "wb");
    assert_non_null(out);
    assert_int_equal(fputs("0123456789", out) >= 0, 1);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(snapshot_file_take(&file, staged(), &f.error), ERROR_NONE);
    assert_int_not_equal(access(staged(), F_OK), 0);
    assert_int_equal(snapshot_file_size(file), 10);
    assert_int_equal(snapshot_file_read(file, 3, bytes, 4, &f.error), ERROR_NONE);
    assert_memory_equal(bytes, "3456", 4);
    assert_int_not_equal(snapshot_file_read(file, 8, bytes, 4, &f.error), ERROR_NONE);
    snapshot_file_close(file);
    assert_int_not_equal(snapshot_file_take(&file, staged(), &f.error), ERROR_NONE);
    assert_null(file);
}

/* --- locks ------------------------------------------------------------------------------------ */

/* What another process sees. */
static void assert_locked(const char *after) {
    enum { SHARED_LOCK = 0x40000000 + 2, SHARED_SIZE = 510 };
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct flock lock = {.l_type = F_WRLCK, .l_start = SHARED_LOCK, .l_len = SHARED_SIZE};
        int fd = open(f.path, O_RDWR);
        bool locked = fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
        _exit(locked ? 0 : 1);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    if (!WIFEXITED(status) || WEXITSTATUS(status) != 0) {
        fail_msg("SQLite's lock is gone after: %s", after);
    }
}

TEST_WITH(locks_stay, setup, teardown) {
    struct machine_export *export = NULL;
    struct machine_state verified;
    struct machine_options options = f.options;
    options.path = staged();
    assert_locked("open");
    fill("p", 500, slice_of("value"), 1, 0);
    assert_locked("commit");
    fixture_merge_all(&f);
    assert_locked("merge");
    assert_int_equal(machine_export_begin(f.machine, &export, &f.error), ERROR_NONE);
    assert_locked("the beginning of a snapshot");
    assert_int_equal(machine_export_write(export, staged(), &f.error), ERROR_NONE);
    machine_export_end(export);
    assert_locked("snapshot");
    assert_int_equal(machine_verify(&options, true, &verified, &f.error), ERROR_NONE);
    assert_locked("verify");
    assert_int_equal(machine_check(f.machine, &f.error), ERROR_NONE);
    assert_locked("check");
    machine_close(f.machine);
    assert_int_equal(machine_replace(&f.options, staged(), &f.error), ERROR_NONE);
    fixture_open(&f);
    assert_locked("install");
}
