/* How much memory a process in a control group has. */
#include "node/process/memory_size.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/unit/test.h"

static const char *const folders[] = {"proc",
                                      "proc/self",
                                      "sys",
                                      "sys/fs",
                                      "sys/fs/cgroup",
                                      "sys/fs/cgroup/a",
                                      "sys/fs/cgroup/a/b",
                                      "sys/fs/cgroup/memory",
                                      "sys/fs/cgroup/memory/a"};
static const char *const files[] = {"proc/self/cgroup",
                                    "sys/fs/cgroup/memory.max",
                                    "sys/fs/cgroup/a/memory.max",
                                    "sys/fs/cgroup/a/b/memory.max",
                                    "sys/fs/cgroup/memory/memory.limit_in_bytes",
                                    "sys/fs/cgroup/memory/a/memory.limit_in_bytes",
                                    "sys/fs/cgroup/a/memory.high",
                                    "sys/fs/cgroup/memory/memory.stat"};
enum { N_FOLDERS = sizeof folders / sizeof folders[0], N_FILES = sizeof files / sizeof files[0] };

/* What memory_size() says where these files have these texts; NULL: there is none. */
static uint64_t size_with(const char *const *texts) {
    char root[] = "/tmp/test-memory-XXXXXX";
    char path[128];
    assert_non_null(mkdtemp(root));
    for (unsigned i = 0; i < N_FOLDERS; i++) {
        snprintf(path, sizeof path, "%s/%s", root, folders[i]);
        assert_int_equal(mkdir(path, 0700), 0);
    }
    for (unsigned i = 0; i < N_FILES; i++) {
        snprintf(path, sizeof path, "%s/%s", root, files[i]);
        FILE *file = texts[i] != NULL ? fopen(path, "w") : NULL;
        if (file != NULL) {
            fputs(texts[i], file);
            fclose(file);
        }
    }
    uint64_t size = memory_size(root);
    for (unsigned i = 0; i < N_FILES; i++) {
        snprintf(path, sizeof path, "%s/%s", root, files[i]);
        (void)unlink(path);
    }
    for (unsigned i = N_FOLDERS; i-- > 0;) {
        snprintf(path, sizeof path, "%s/%s", root, folders[i]);
        assert_int_equal(rmdir(path), 0);
    }
    assert_int_equal(rmdir(root), 0);
    return size;
}

TEST(the_lowest_limit_around_counts) {
    (void)state;
    uint64_t machine = size_with((const char *[N_FILES]){NULL});
    assert_true(machine > 64 << 20);
    const char *none[N_FILES] = {"0::/a/b\n", NULL, "max\n", "max\n"};
    assert_int_equal(size_with(none), machine);
    const char *own[N_FILES] = {"1:name=systemd:/x\n0::/a/b\n", NULL, "max\n", "1048576\n"};
    assert_int_equal(size_with(own), 1048576);
    const char *around[N_FILES] = {"0::/a/b\n", NULL, "65536\n", "1048576\n"};
    assert_int_equal(size_with(around), 65536);
    const char *container[N_FILES] = {"0::/\n", "4096000\n", NULL, NULL};
    assert_int_equal(size_with(container), 4096000);
    const char *huge[N_FILES] = {"0::/a\n", NULL, "18446744073709551615\n", NULL};
    assert_int_equal(size_with(huge), machine);
    const char *broken[N_FILES] = {"0::/a\n", NULL, "much\n", NULL};
    assert_int_equal(size_with(broken), machine);
}

TEST(limits_of_version_1_count) {
    (void)state;
    uint64_t machine = size_with((const char *[N_FILES]){NULL});
    const char *none[N_FILES] = {"4:memory:/a\n0::/\n", [4] = "9223372036854771712\n"};
    assert_int_equal(size_with(none), machine);
    const char *own[N_FILES] = {"5:cpu,cpuacct:/a\n4:memory:/a\n0::/\n", [5] = "4096000\n"};
    assert_int_equal(size_with(own), 4096000);
    /* Its own group stands at the root there, whatever its name outside is. */
    const char *container[N_FILES] = {"3:hugetlb,memory:/pod/x\n", [4] = "8192000\n"};
    assert_int_equal(size_with(container), 8192000);
    const char *others[N_FILES] = {"3:memoryless:/a\n", [5] = "8192000\n"};
    assert_int_equal(size_with(others), machine);
}

TEST(the_throttling_limit_counts) {
    (void)state;
    const char *lower[N_FILES] = {"0::/a/b\n", NULL, "1048576\n", [6] = "65536\n"};
    assert_int_equal(size_with(lower), 65536);
    const char *unset[N_FILES] = {"0::/a/b\n", NULL, "1048576\n", [6] = "max\n"};
    assert_int_equal(size_with(unset), 1048576);
}

TEST(version_1_reports_the_limit_of_hidden_ancestors) {
    (void)state;
    const char *texts[N_FILES] = {
        "3:memory:/pod/x\n", [4] = "9223372036854771712\n",
        [7] = "cache 1\nhierarchical_memory_limit 8192000\nhierarchical_memsw_limit 4096\n"};
    assert_int_equal(size_with(texts), 8192000);
}
