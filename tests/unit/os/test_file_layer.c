/* No operation of os/ on one name of a file changes the data under its other name. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "os/files.h"
#include "os/fs.h"
#include "tests/unit/test.h"

enum { SIZE = 2 * FS_TRUNCATE_STEP_BYTES + 1 };

static void assert_file(const char *path, const char start[4], off_t size) {
    char found[4];
    struct stat info;
    int fd = open(path, O_RDONLY);
    assert_int_equal(fstat(fd, &info), 0);
    assert_int_equal(info.st_size, size);
    assert_int_equal(read(fd, found, sizeof found), sizeof found);
    assert_memory_equal(found, start, sizeof found);
    close(fd);
}

static void write_and_close(int fd, const char *text) {
    assert_int_equal(fs_write_at(fd, 0, slice_of(text)), 0);
    close(fd);
}

/* Runs `operation` in a directory in which "ours" and "theirs" name the same large file. */
static void with_shared_file(void (*operation)(void)) {
    char dir[] = "/tmp/ikv-test-fs-XXXXXX";
    assert_non_null(mkdtemp(dir));
    assert_int_equal(chdir(dir), 0);
    int fd = fs_create("theirs", 0600);
    assert_int_equal(fs_truncate(fd, SIZE), 0);
    write_and_close(fd, "kept");
    assert_int_equal(fs_link("theirs", "ours"), 0);
    operation();
    assert_file("theirs", "kept", SIZE);
    assert_int_equal(files_remove("ours", "", NULL), ERROR_NONE);
    assert_true(files_remove_step("theirs"));
    assert_true(files_remove_step("theirs"));
    assert_false(files_remove_step("theirs"));
    assert_int_equal(fs_remove_directory(dir), 0);
}

#define SHARED_FILE_TEST(name)                                                                     \
    static void run_##name(void);                                                                  \
    TEST(name) {                                                                                   \
        with_shared_file(run_##name);                                                              \
    }                                                                                              \
    static void run_##name(void)

SHARED_FILE_TEST(sharing_a_file_twice_keeps_its_contents) {
    assert_int_equal(files_link_or_copy("theirs", "ours", NULL), ERROR_NONE);
    assert_file("ours", "kept", SIZE);
}

SHARED_FILE_TEST(copying_over_a_shared_file_replaces_only_one_name) {
    write_and_close(fs_create("source", 0600), "copy");
    assert_int_equal(files_copy("source", "ours", NULL), ERROR_NONE);
    assert_file("ours", "copy", 4);
    assert_int_equal(fs_unlink("source"), 0);
}

SHARED_FILE_TEST(overwriting_reuses_only_an_unshared_file) {
    write_and_close(fs_open_to_overwrite("ours", 0600), "first");
    write_and_close(fs_open_to_overwrite("ours", 0600), "next");
    assert_file("ours", "next", 5);
}

SHARED_FILE_TEST(replacing_does_not_write_into_a_leftover_temporary_file) {
    assert_int_equal(fs_link("theirs", "ours.tmp"), 0);
    assert_int_equal(fs_replace("ours", slice_of("next")), 0);
    assert_file("ours", "next", 4);
}

SHARED_FILE_TEST(a_shared_file_is_not_truncated_or_recycled) {
    int fd = open("ours", O_RDWR);
    assert_true(fs_truncate(fd, 0) == -1 && errno == EMLINK);
    assert_true(fs_punch_hole(fd, 0, SIZE) == -1 && errno == EMLINK);
    assert_true(fs_recycle("ours", "recycled") == -1 && errno == EMLINK);
    close(fd);
}

SHARED_FILE_TEST(a_shared_file_is_removed_in_one_step) {
    assert_false(files_remove_step("ours"));
    assert_false(files_exists("ours", ""));
}

SHARED_FILE_TEST(detaching_a_shared_file_leaves_nothing_to_free) {
    assert_int_equal(fs_detach("ours"), -1);
    assert_false(files_exists("ours", ""));
}
