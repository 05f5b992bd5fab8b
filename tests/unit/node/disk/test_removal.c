/* Large files are removed beside the event loop: node/disk/removal.c. */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/mem.h"
#include "node/disk/removal.h"
#include "os/files.h"
#include "os/fs.h"
#include "tests/unit/test.h"

static off_t size_of(int fd) {
    struct stat info;
    assert_int_equal(fstat(fd, &info), 0);
    return info.st_size;
}

TEST(the_name_goes_at_once_and_the_blocks_follow) {
    char path[] = "/tmp/ikv-test-remove-XXXXXX";
    uv_loop_t loop;
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(ftruncate(fd, 2 * FS_TRUNCATE_STEP_BYTES + MIB), 0);
    assert_int_equal(uv_loop_init(&loop), 0);
    remove_file_async(&loop, path);
    assert_int_equal(access(path, F_OK), -1);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(size_of(fd), MIB); /* the last piece goes with the last descriptor */

    remove_file_async(&loop, path); /* there is none any more */
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&loop), 0);
    close(fd);
}

/* After a split, the parent and the child shard have one name each for the same file. */
TEST(a_file_with_a_second_name_is_not_truncated) {
    char path[] = "/tmp/ikv-test-remove-XXXXXX";
    uv_loop_t loop;
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    char *second = files_path_with_suffix(path, "-second");
    assert_int_equal(ftruncate(fd, 2 * FS_TRUNCATE_STEP_BYTES + MIB), 0);
    assert_int_equal(link(path, second), 0);
    assert_int_equal(uv_loop_init(&loop), 0);
    remove_file_async(&loop, path);
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(access(path, F_OK), -1);
    assert_int_equal(unlink(second), 0);
    assert_int_equal(size_of(fd), 2 * FS_TRUNCATE_STEP_BYTES + MIB);
    assert_int_equal(uv_loop_close(&loop), 0);
    mem_free(second);
    close(fd);
}

TEST(discarding_a_snapshot_keeps_the_files_of_a_split_in_progress) {
    static const char *const removed[] = {"db.incoming", "db.incoming-rows-1",
                                          "db.incoming-values-2"};
    static const char *const kept[] = {"db.incoming-split", "db.incoming-split-rows-1",
                                       "db.incoming-split-values-2"};
    char dir[] = "/tmp/ikv-test-remove-XXXXXX";
    uv_loop_t loop;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(chdir(dir), 0);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(close(fs_create(removed[i], 0600)), 0);
        assert_int_equal(close(fs_create(kept[i], 0600)), 0);
    }
    assert_int_equal(uv_loop_init(&loop), 0);
    remove_shard_async(&loop, "db.incoming");
    assert_int_equal(uv_run(&loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&loop), 0);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(unlink(kept[i]), 0);
    }
    assert_int_equal(rmdir(dir), 0);
}
