#include "node/replica/wall_time.h"
#include "tests/unit/test.h"

enum { NOW_MS = 700, ASSUMED_MS = 50000 };

static const uint64_t voters[] = {1, 2, 3, 4, 5};

/* A clock of 0 stands for a voter that does not answer. */
static uint64_t estimate(unsigned n_voters, const uint64_t *clocks_ms, uint64_t age_max_ms) {
    struct wall_time wall = {0};
    wall_time_assume(&wall, ASSUMED_MS, NOW_MS);
    for (unsigned i = 0; i < n_voters; i++) {
        if (clocks_ms[i] != 0) {
            wall_time_add(&wall, voters[i], clocks_ms[i], age_max_ms, NOW_MS);
        }
    }
    wall_time_update(&wall, voters, n_voters, NOW_MS);
    return wall_time_estimate(&wall, NOW_MS);
}

TEST(all_voters_give_the_median) {
    assert_int_equal(estimate(1, (uint64_t[]){60000}, 0), 60000);
    assert_int_equal(estimate(3, (uint64_t[]){90000, 1, 60000}, 0), 60000);
    assert_int_equal(estimate(5, (uint64_t[]){1, 90000, 40000, 2, 80000}, 0), 40000);
}

TEST(the_estimate_moves_only_as_far_as_a_quorum_agrees) {
    assert_int_equal(estimate(3, (uint64_t[]){90000, 0, 60000}, 0), 60000);
    assert_int_equal(estimate(3, (uint64_t[]){1, 0, 40000}, 0), 40000);
    assert_int_equal(estimate(3, (uint64_t[]){1, 0, 60000}, 0), ASSUMED_MS);
    assert_int_equal(estimate(3, (uint64_t[]){90000, 0, 0}, 0), ASSUMED_MS);
    assert_int_equal(estimate(4, (uint64_t[]){1, 1, 90000, 90000}, 0), ASSUMED_MS);
}

TEST(a_delayed_reading_is_not_a_slow_clock) {
    assert_int_equal(estimate(3, (uint64_t[]){48000, 48000, 48000}, 2500), ASSUMED_MS);
    assert_int_equal(estimate(3, (uint64_t[]){48000, 48000, 48000}, 500), 48500);
}

TEST(old_readings_and_other_nodes_do_not_count) {
    struct wall_time wall = {0};
    uint64_t later_ms = NOW_MS + WALL_TIME_VALID_MS;
    for (uint64_t node = 100; node > 1; node--) {
        wall_time_add(&wall, node, 90000, 0, NOW_MS - node);
    }
    wall_time_assume(&wall, ASSUMED_MS, later_ms);
    wall_time_add(&wall, 1, 90000, 0, later_ms);
    wall_time_add(&wall, 4, 90000, 0, later_ms);
    wall_time_update(&wall, voters, 3, later_ms);
    assert_int_equal(wall_time_estimate(&wall, later_ms), ASSUMED_MS);
}
