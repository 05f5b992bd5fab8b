#include "protocol/slot_map.h"

#include "base/limits.h"
#include "base/prng.h"
#include "tests/unit/test.h"

static struct split done(unsigned parent, unsigned first, unsigned last) {
    return (struct split){.parent = (uint16_t)parent,
                          .first = (uint16_t)first,
                          .last = (uint16_t)last,
                          .is_settled = true,
                          .index = 9};
}

TEST(a_split_takes_only_what_its_parent_has) {
    struct slot_map map = {.n_bootstrap_shards = 2};
    assert_true(slot_map_record_split(&map, 2, done(0, 100, 100)));
    assert_true(slot_map_record_split(&map, 3, done(0, 50, SLOT_COUNT - 1)));
    assert_true(slot_map_record_split(&map, 4, done(3, 0, 60)));
    const unsigned owners[][2] = {{49, 0},  {50, 4},  {60, 4},   {61, 3},
                                  {100, 2}, {101, 3}, {8191, 3}, {8192, 1}};
    for (size_t i = 0; i < sizeof owners / sizeof owners[0]; i++) {
        assert_int_equal(slot_map_owner(&map, owners[i][0]), owners[i][1]);
    }
    assert_int_equal(slot_map_initial_ancestor(&map, 4), 0);
    assert_true(slot_map_has_split(&map, 0) && slot_map_has_split(&map, 2));
    assert_false(slot_map_has_split(&map, 1));
    slot_map_free(&map);
}

TEST(a_split_is_planned_happens_and_settles_before_the_next) {
    struct slot_map map = {.n_bootstrap_shards = 1};
    struct split split = {.first = 7, .last = 7};
    assert_false(slot_map_record_split(&map, 2, split));
    assert_true(slot_map_record_split(&map, 1, split));
    assert_int_equal(slot_map_shards(&map), 1);
    assert_int_equal(slot_map_owner(&map, 7), 0);
    split.index = 9;
    assert_true(slot_map_record_split(&map, 1, split));
    assert_int_equal(slot_map_owner(&map, 7), 1);
    assert_false(slot_map_record_split(&map, 2, done(0, 8, 8)));
    assert_true(slot_map_record_split(&map, 1, done(0, 7, 7)));
    assert_false(slot_map_record_split(&map, 1, split));
    assert_null(slot_map_unsettled_split(&map));
    assert_int_equal(slot_map_steps(&map), 3);
    slot_map_free(&map);
}

TEST(halves_of_halves_up_to_the_limit) {
#ifdef __SANITIZE_THREAD__
    skip(); /* The test starts no thread, and would take minutes. */
#endif
    struct slot_map map = {.n_bootstrap_shards = 8};
    for (unsigned child = 8; child < LIMIT_SHARDS; child++) {
        unsigned parent = child - (1U << (31 - __builtin_clz(child)));
        unsigned middle = slot_map_middle(&map, parent);
        assert_true(slot_map_record_split(&map, child, done(parent, middle, SLOT_COUNT - 1)));
    }
    assert_false(slot_map_record_split(&map, LIMIT_SHARDS, done(0, 0, 0)));
    unsigned counts[LIMIT_SHARDS] = {0};
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
        counts[slot_map_owner(&map, slot)]++;
    }
    for (unsigned shard = 0; shard < LIMIT_SHARDS; shard++) {
        assert_int_equal(counts[shard], SLOT_COUNT / LIMIT_SHARDS);
    }
    slot_map_free(&map);
}

TEST(what_is_told_is_joined_and_an_index_says_the_same) {
    struct prng prng;
    struct slot_map map = {.n_bootstrap_shards = 3};
    struct slot_map other = {.n_bootstrap_shards = 3};
    prng_seed(&prng, 1);
    for (unsigned child = 3; child < 40; child++) {
        unsigned first = (unsigned)prng_below(&prng, SLOT_COUNT);
        unsigned last = first + (unsigned)prng_below(&prng, SLOT_COUNT - first);
        struct buffer bytes = {0};
        struct slot_map told;
        assert_true(
            slot_map_record_split(&map, child, done(slot_map_owner(&map, first), first, last)));
        assert_false(slot_map_merge(&map, &other));
        slot_map_encode(&map, &bytes);
        assert_false(slot_map_decode(slice_make(bytes.data, bytes.size - 1), &told));
        assert_true(slot_map_decode(buffer_slice(&bytes), &told));
        assert_true(slot_map_merge(&other, &told));
        slot_map_build_index(&other);
        for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
            assert_int_equal(slot_map_owner(&other, slot), slot_map_owner(&map, slot));
        }
        slot_map_free(&told);
        buffer_free(&bytes);
    }
    slot_map_free(&other);
    slot_map_free(&map);
}
