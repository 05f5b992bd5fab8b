/* Backups in a place: their names, and which files belong to one. */
#include <stdio.h>
#include <stdlib.h>

#include "backup/backups.h"
#include "base/mem.h"
#include "tests/unit/test.h"

static char root[] = "/tmp/invoke-kv-backups-XXXXXX";
static struct error error;

static int make_root(void **state) {
    (void)state;
    memset(root + sizeof root - 7, 'X', 6);
    return mkdtemp(root) != NULL ? 0 : -1;
}

static int remove_root(void **state) {
    char command[64];
    (void)state;
    snprintf(command, sizeof command, "rm -rf %s", root);
    return system(command); /* NOLINT(cert-env33-c): a name of this file's */
}

TEST(names_tell_cluster_and_time) {
    char path[BACKUPS_PATH_SIZE];
    struct slice cluster;
    int64_t begun_s = 0;
    assert_int_equal(backups_new_path("shop-0123456789abcdef", 1798254245007, path, &error),
                     ERROR_NONE);
    assert_memory_equal(path, "backups/shop-0123456789abcdef/20261226T030405Z-007", 50);
    assert_int_equal(strlen(path), 55);
    assert_true(backups_parse_path(path, &cluster, &begun_s));
    assert_true(slice_equal(cluster, slice_of("shop-0123456789abcdef")));
    assert_int_equal(begun_s, 1798254245);
    assert_true(backups_parse_path("backups/x/20240229T000000Z-00000000", &cluster, &begun_s));
    static const char *const wrong[] = {"backups/x/20230229T000000Z-00000000",
                                        "backups/x/20241301T000000Z-00000000",
                                        "backups/x/20240229T240000Z-00000000",
                                        "backups/x/20240229T000000Z-0000000",
                                        "backups/x/20240229T000000Z-000000000",
                                        "backups//20240229T000000Z-00000000",
                                        "backups/x/y/20240229T000000Z-00000000",
                                        "other/x/20240229T000000Z-00000000",
                                        "backups/x"};
    for (unsigned i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_false(backups_parse_path(wrong[i], &cluster, &begun_s));
    }
}

static void put(struct store *store, const char *name) {
    assert_int_equal(store_put(store, name, slice_of("12345"), &error), ERROR_NONE);
}

/* Else the newer one is removed as the older, and the older one restored. */
TEST_WITH(backups_of_one_second_keep_their_order, make_root, remove_root) {
    enum { N = 10 };
    char paths[N][BACKUPS_PATH_SIZE];
    struct store *store;
    struct backups backups;
    assert_int_equal(store_open(root, &store, &error), ERROR_NONE);
    for (int i = 0; i < N; i++) {
        assert_int_equal(
            backups_new_path("b", 1798254245000 + (int64_t)i * i * i, paths[i], &error),
            ERROR_NONE);
        assert_int_equal(backups_begin(store, paths[i], &error), ERROR_NONE);
    }
    assert_int_equal(backups_list(store, "b", &backups, &error), ERROR_NONE);
    assert_int_equal(backups.n, N);
    for (int i = 0; i < N; i++) {
        assert_string_equal(backups.entries[i].path, paths[i]);
    }
    backups_free(&backups);
    store_close(store);
}

TEST_WITH(backups_are_listed_and_removed, make_root, remove_root) {
    struct store *store;
    struct backups backups;
    assert_int_equal(store_open(root, &store, &error), ERROR_NONE);
    put(store, "backups/b/20260102T000000Z-00000001/backup.json");
    put(store, "backups/b/20260102T000000Z-00000001/proved.json");
    put(store, "backups/b/20260102T000000Z-00000001/shard-0.db");
    put(store, "backups/b/20260101T000000Z-ffffffff/shard-0.db");
    put(store, "backups/a/20260101T120000Z-00000000/backup.json");
    put(store, "backups/a/20260103T120000Z-00000000/proved.json");
    put(store, "backups/a/notes/backup.json");
    put(store, "backups/mine.txt");
    put(store, "archive/a/20260101T120000Z-00000000/backup.json");

    assert_int_equal(backups_list(store, NULL, &backups, &error), ERROR_NONE);
    assert_int_equal(backups.n, 4);
    assert_string_equal(backups.entries[0].path, "backups/b/20260101T000000Z-ffffffff");
    assert_false(backups.entries[0].is_complete);
    assert_string_equal(backups.entries[1].path, "backups/a/20260101T120000Z-00000000");
    assert_true(backups.entries[1].is_complete && !backups.entries[1].restore_verified);
    assert_true(backups.entries[2].is_complete && backups.entries[2].restore_verified);
    assert_int_equal(backups.entries[2].size, 15);
    assert_false(backups.entries[3].is_complete || backups.entries[3].restore_verified);
    backups_free(&backups);

    assert_int_equal(backups_remove(store, "backups/b/20260102T000000Z-00000001", &error),
                     ERROR_NONE);
    assert_int_equal(backups_list(store, "b", &backups, &error), ERROR_NONE);
    assert_int_equal(backups.n, 1);
    backups_free(&backups);
    assert_int_equal(backups_list(store, "a", &backups, &error), ERROR_NONE);
    assert_int_equal(backups.n, 2);
    backups_free(&backups);
    store_close(store);
}
