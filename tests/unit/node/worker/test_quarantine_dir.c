/* The quarantine directory keeps the newest copies, and never harms any other file. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/worker/quarantine_dir.h"
#include "tests/unit/test.h"

static void create(const char *path, int size) {
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_int_equal(fprintf(file, "%*s", size, ""), size);
    assert_int_equal(fclose(file), 0);
}

static off_t size_of(const char *path) {
    struct stat info;
    return stat(path, &info) == 0 ? info.st_size : -1;
}

TEST(pruning_removes_the_oldest_copy_and_nothing_else) {
    char directory[] = "/tmp/ikv-quarantine-XXXXXX";
    assert_non_null(mkdtemp(directory));
    assert_int_equal(chdir(directory), 0);
    create("shard-1.db", 10);
    create("shard-1.db-rows-7", 100);
    create("shard-10.db", 1000);
    assert_int_equal(quarantine_dir_measure("./shard-1.db"), 110);
    quarantine_dir_add("./shard-1.db", 999);
    assert_int_equal(quarantine_dir_measure_unshared("./shard-1.db"), 10);
    quarantine_dir_add("./shard-1.db", 1000);
    create("quarantine/1-notes", 5);

    assert_int_equal(quarantine_dir_prune(".", 220), 220);
    assert_int_equal(quarantine_dir_prune(".", 219), 110);
    assert_int_equal(size_of("quarantine/999-shard-1.db-rows-7"), -1);
    assert_int_equal(size_of("quarantine/1000-shard-1.db-rows-7"), 100);
    assert_int_equal(quarantine_dir_prune(".", 0), 0);
    assert_int_equal(size_of("shard-1.db-rows-7"), 100);

    const char *const left[] = {"quarantine/1-notes", "quarantine",  "shard-1.db",
                                "shard-1.db-rows-7",  "shard-10.db", directory};
    for (size_t i = 0; i < sizeof left / sizeof left[0]; i++) {
        assert_int_equal(remove(left[i]), 0);
    }
}
