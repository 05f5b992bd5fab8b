/* The set that decides which keys an import may delete. */
#include "client/cli/diff/copied_keys.h"
#include "tests/unit/test.h"

TEST(a_removal_affects_one_key_of_one_database) {
    enum { N_KEYS = 3500 }; /* Nearly fills the table, so that many hashes collide. */
    struct copied_keys keys = {0};
    copied_keys_remove(&keys, 0, slice_of("absent"));
    for (uint64_t i = 0; i < N_KEYS; i++) {
        copied_keys_add(&keys, 0, SLICE_U64(i));
        copied_keys_add(&keys, 1, SLICE_U64(i));
    }
    copied_keys_mark_all_stale(&keys);
    for (uint64_t i = 0; i < N_KEYS; i++) {
        copied_keys_remove(&keys, (unsigned)(i % 3), SLICE_U64(i));
    }
    size_t count = 0;
    for (uint64_t i = 0; i < N_KEYS; i++) {
        for (unsigned database = 0; database < 3; database++) {
            bool is_kept = database < 2 && database != i % 3;
            assert_int_equal(copied_keys_has(&keys, database, SLICE_U64(i)), is_kept);
            assert_int_equal(copied_keys_is_stale(&keys, database, SLICE_U64(i)), is_kept);
            count += is_kept;
        }
    }
    assert_int_equal(keys.count, count);
    copied_keys_free(&keys);
}

TEST(only_confirmed_keys_survive_the_removal_of_stale_ones) {
    enum { N_KEYS = 7000 };
    struct copied_keys keys = {0};
    for (uint64_t i = 0; i < N_KEYS; i++) {
        copied_keys_add(&keys, 0, SLICE_U64(i));
    }
    copied_keys_mark_all_stale(&keys);
    for (uint64_t i = 0; i < N_KEYS; i += 2) {
        copied_keys_add(&keys, 0, SLICE_U64(i));
    }
    copied_keys_remove_stale(&keys);
    for (uint64_t i = 0; i < N_KEYS; i++) {
        assert_int_equal(copied_keys_has(&keys, 0, SLICE_U64(i)), i % 2 == 0);
    }
    assert_int_equal(keys.count, N_KEYS / 2);
    copied_keys_free(&keys);
}

TEST(millions_of_keys_are_remembered) {
    enum { N_KEYS = 7500000 };
    struct copied_keys keys = {0};
    for (uint64_t i = 1; i <= N_KEYS; i++) {
        copied_keys_add(&keys, 0, SLICE_U64(i));
    }
    assert_int_equal(keys.count, N_KEYS);
    assert_true(copied_keys_has(&keys, 0, SLICE_U64(N_KEYS)));
    copied_keys_free(&keys);
}
