/* Cluster time: estimates, opening by a new leader, and what walls may and may not do. */
#include "base/prng.h"
#include "node/replica/cluster_time.h"
#include "tests/unit/test.h"

#define T0 UINT64_C(1700000000000)

static void answer(struct cluster_time *clock, uint64_t node, uint64_t time_ms, uint64_t wall_ms,
                   bool anchored) {
    struct cluster_time_sample sample = {.node = node,
                                         .time_ms = time_ms,
                                         .wall_ms = wall_ms,
                                         .received_mono = clock->opening_since_ms,
                                         .anchored = anchored};
    cluster_time_sample(clock, &sample);
}

TEST(estimate_follows_the_monotonic_clock) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    assert_int_equal(cluster_time_estimate(&clock, 1000), T0);
    assert_int_equal(cluster_time_estimate(&clock, 1500), T0 + 500);
    assert_int_equal(cluster_time_estimate(&clock, 900), T0); /* never before its base */
}

TEST(observations_only_move_forward) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_observe(&clock, T0 + 5000, 1100);
    assert_int_equal(cluster_time_estimate(&clock, 1100), T0 + 5000);
    assert_false(clock.anchored); /* it may have stood in a log for long */
    cluster_time_follow(&clock, T0 + 10, 0, 1200);
    assert_int_equal(cluster_time_estimate(&clock, 1200), T0 + 5000);
    assert_int_equal(cluster_time_estimate(&clock, 1300), T0 + 5100);
    assert_true(clock.anchored);
    cluster_time_observe(&clock, T0 + 20, 1300);
    assert_true(clock.anchored);
}

/* A follower whose clock is fast by a thousandth, for an hour: it is not ahead of its leader by
 * seconds when it takes over, but by what its clock gains until the leader speaks. */
TEST(drift_does_not_add_up) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    uint64_t passed_ms = 0;
    uint64_t now_ms = 0;
    for (; passed_ms < 3600000; passed_ms += 50) {
        now_ms = 1000 + passed_ms + passed_ms / 1000;
        cluster_time_follow(&clock, T0 + passed_ms, 150, now_ms);
        assert_in_range(cluster_time_estimate(&clock, now_ms), T0 + passed_ms, T0 + passed_ms + 2);
    }
    cluster_time_begin_opening(&clock, now_ms);
    answer(&clock, 1, cluster_time_estimate(&clock, now_ms), 0, true);
    assert_true(cluster_time_try_open(&clock, 1, now_ms));
    assert_in_range(cluster_time_estimate(&clock, now_ms), T0 + passed_ms - 50, T0 + passed_ms);
}

/* What was late when it came says little, and moves the estimate only as far as it must be wrong.
 */
TEST(late_messages_do_not_hold_the_clock_up) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_follow(&clock, T0 + 100, 1, 1100);
    cluster_time_follow(&clock, T0 + 110, 290, 1400);                /* 290 ms late */
    assert_int_equal(cluster_time_estimate(&clock, 1400), T0 + 399); /* one leaked */
    /* A link that is congested for a minute: seconds late, each. */
    uint64_t now_ms = 1400;
    for (; now_ms < 61400; now_ms += 100) {
        uint64_t told_ms = T0 + now_ms - 1000 > T0 + 3000 ? T0 + now_ms - 4000 : T0;
        cluster_time_follow(&clock, told_ms, 3300, now_ms);
    }
    uint64_t true_ms = T0 + now_ms - 1000;
    assert_in_range(cluster_time_estimate(&clock, now_ms), true_ms - 310, true_ms);
    cluster_time_follow(&clock, true_ms, 2, now_ms); /* one in time puts it right */
    assert_int_equal(cluster_time_estimate(&clock, now_ms), true_ms);
}

/* A new leader knew less: keys that it gives a time to live must not pay for what others knew. */
TEST(the_time_of_a_leader_that_is_behind) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_follow(&clock, T0 + 5000, 1, 1000);
    cluster_time_follow(&clock, T0 + 3000, UINT64_MAX, 1010); /* may be as old as that */
    assert_int_equal(cluster_time_estimate(&clock, 1010), T0 + 5010);
    cluster_time_follow(&clock, T0 + 3050, 120, 1060);
    assert_int_equal(cluster_time_estimate(&clock, 1060), T0 + 3170);
    cluster_time_observe(&clock, T0 + 3100, 1060);
    cluster_time_follow(&clock, T0 + 3060, 3, 1070); /* not below what was applied */
    assert_int_equal(cluster_time_estimate(&clock, 1070), T0 + 3100);
    uint64_t now_ms = 1100;
    for (; now_ms <= 41100; now_ms += 100) {
        cluster_time_follow(&clock, T0 + 2000 + now_ms, 150, now_ms);
    }
    assert_in_range(cluster_time_estimate(&clock, now_ms), T0 + 2000 + now_ms, T0 + 2001 + now_ms);
}

/* Nobody spoke for an hour: the clock went on by itself, and does not fall back for it. */
TEST(silence_does_not_leak) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_follow(&clock, T0, 0, 1000);
    cluster_time_follow(&clock, T0, UINT64_MAX, 3601000);
    assert_in_range(cluster_time_estimate(&clock, 3601000), T0 + 3599990, T0 + 3600000);
}

TEST(opening_needs_a_majority) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_begin_opening(&clock, 1000);
    answer(&clock, 1, T0, T0, true);
    assert_false(cluster_time_try_open(&clock, 3, 1000 + 10 * CLUSTER_TIME_WAIT_MS));
    answer(&clock, 1, T0, T0, true); /* the same voter again does not count twice */
    assert_false(cluster_time_try_open(&clock, 3, 1000 + 10 * CLUSTER_TIME_WAIT_MS));
    answer(&clock, 2, T0 + 70, T0, false);
    assert_true(cluster_time_try_open(&clock, 3, 1000));
    assert_int_equal(cluster_time_estimate(&clock, 1000), T0 + 70);
    assert_true(cluster_time_try_open(&clock, 3, 1000)); /* stays open */
}

/* Somebody has followed a leader: time goes on from there, whatever the walls say. */
TEST(walls_do_not_count_while_anybody_is_anchored) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_begin_opening(&clock, 1000);
    answer(&clock, 1, T0, T0 + 86400000, false);
    answer(&clock, 2, T0 + 30, T0 + 86400000, true);
    assert_true(cluster_time_try_open(&clock, 3, 1001));
    assert_int_equal(cluster_time_estimate(&clock, 1001), T0 + 31);
}

/* The leader's anchor counts although its own sample does not show it. */
TEST(own_anchor_counts) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_begin_opening(&clock, 1000);
    answer(&clock, 1, T0, T0 + 86400000, false);
    answer(&clock, 2, T0, T0 + 86400000, false);
    cluster_time_follow(&clock, T0 + 400, 5, 1010);
    assert_true(cluster_time_try_open(&clock, 3, 1010));
    assert_int_equal(cluster_time_estimate(&clock, 1010), T0 + 400);
}

/* The whole cluster was down: the lower median of the walls is the floor, so that one clock that is
 * ahead kills no key; all voters are waited for, but not for long. */
TEST(walls_after_the_whole_cluster_was_down) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_begin_opening(&clock, 1000);
    answer(&clock, 1, T0, T0 + 3600000, false);
    answer(&clock, 2, T0, T0 + 99999999, false);
    assert_false(cluster_time_try_open(&clock, 3, 1000 + CLUSTER_TIME_WAIT_MS - 1));
    struct cluster_time two = clock;
    assert_true(cluster_time_try_open(&two, 3, 1000 + CLUSTER_TIME_WAIT_MS));
    assert_int_equal(two.base_ms, T0 + 3600000 + CLUSTER_TIME_WAIT_MS);
    answer(&clock, 3, T0, T0 + 3600500, false);
    assert_true(cluster_time_try_open(&clock, 3, 1001));
    assert_int_equal(clock.base_ms, T0 + 3600501);
    assert_true(clock.anchored);
}

/* A wall clock counts on from the time that the cluster had, unless that was wrong by hours. */
TEST(the_time_by_a_wall) {
    const int64_t most_ms = CLUSTER_TIME_OFFSET_MAX_MS;
    assert_int_equal(cluster_time_by_wall(T0, 0), T0);
    assert_int_equal(cluster_time_by_wall(T0, -3000), T0 - 3000);
    assert_int_equal(cluster_time_by_wall(T0, 3000), T0 + 3000);
    assert_int_equal(cluster_time_by_wall(T0, most_ms), T0 + (uint64_t)most_ms);
    assert_int_equal(cluster_time_by_wall(T0, -most_ms), T0 - (uint64_t)most_ms);
    assert_int_equal(cluster_time_by_wall(T0, most_ms + 1), T0);
    assert_int_equal(cluster_time_by_wall(T0, -most_ms - 1), T0);
    assert_int_equal(cluster_time_by_wall(T0, INT64_MIN), T0);
    assert_int_equal(cluster_time_by_wall(5, -6), 0);
    assert_true(cluster_time_by_wall(UINT64_MAX - 5, 6) == UINT64_MAX);
}

/* Voters with correct clocks answer at random moments, some only once. Whenever the clock opens, it
 * must show the true time. */
TEST(a_slow_opening_loses_no_time) {
    enum { HOUR_MS = 3600000 };
    struct prng prng;
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        struct cluster_time clock;
        uint64_t now_ms = HOUR_MS;
        prng_seed(&prng, seed);
        unsigned n_voters = 1 + (unsigned)prng_below(&prng, 5);
        cluster_time_init(&clock, T0, now_ms);
        cluster_time_begin_opening(&clock, now_ms);
        do {
            bool anchored = prng_below(&prng, 4) == 0;
            struct cluster_time_sample sample = {.node = 1 + prng_below(&prng, n_voters),
                                                 .time_ms = anchored ? T0 + now_ms : T0,
                                                 .wall_ms = T0 + now_ms,
                                                 .received_mono = now_ms,
                                                 .anchored = anchored};
            cluster_time_sample(&clock, &sample);
            now_ms += prng_below(&prng, HOUR_MS);
        } while (prng_below(&prng, 2) == 0 || !cluster_time_try_open(&clock, n_voters, now_ms));
        assert_int_equal(cluster_time_estimate(&clock, now_ms), T0 + now_ms);
    }
}

TEST(walls_never_turn_time_back) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_begin_opening(&clock, 1000);
    answer(&clock, 1, T0, 5, false);
    answer(&clock, 2, T0 + 9, 6, false);
    answer(&clock, 3, T0, 7, false);
    assert_true(cluster_time_try_open(&clock, 3, 1000));
    assert_int_equal(cluster_time_estimate(&clock, 1000), T0 + 9);
}

TEST(answers_outside_an_opening_are_ignored) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    answer(&clock, 2, T0 + 500, T0, true);
    assert_int_equal(clock.n_samples, 0);
    cluster_time_begin_opening(&clock, 1000);
    answer(&clock, 2, T0 + 500, T0, true);
    cluster_time_abandon(&clock);
    assert_int_equal(clock.n_samples, 0);
    assert_int_equal(cluster_time_estimate(&clock, 1000), T0);
}

TEST(more_answers_than_nodes) {
    struct cluster_time clock;
    cluster_time_init(&clock, T0, 1000);
    cluster_time_begin_opening(&clock, 1000);
    for (uint64_t node = 1; node <= LIMIT_NODES + 5; node++) {
        answer(&clock, node, T0, T0, false);
    }
    assert_int_equal(clock.n_samples, LIMIT_NODES);
}

/* Whatever happens, the estimate of a replica falls only to what a leader told, and never below
 * what was applied; that of a leader never falls. */
TEST(never_backwards) {
    struct prng prng;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct cluster_time clock;
        uint64_t now_ms = 1000;
        prng_seed(&prng, seed);
        cluster_time_init(&clock, T0, now_ms);
        uint64_t last_ms = 0;
        uint64_t applied_ms = T0;
        for (unsigned i = 0; i < 200; i++) {
            uint64_t time_ms = T0 - 1000 + prng_below(&prng, 5000);
            now_ms += prng_below(&prng, 30);
            switch (prng_below(&prng, 6)) {
            case 0:
                cluster_time_observe(&clock, time_ms, now_ms);
                applied_ms = time_ms > applied_ms ? time_ms : applied_ms;
                break;
            case 5:
                cluster_time_follow(&clock, time_ms, prng_below(&prng, 300), now_ms);
                assert_true(cluster_time_estimate(&clock, now_ms) >= time_ms);
                last_ms = 0;
                break;
            case 1:
                cluster_time_begin_opening(&clock, now_ms);
                break;
            case 2:
                answer(&clock, 1 + prng_below(&prng, 3), time_ms, prng_below(&prng, 2 * T0),
                       prng_below(&prng, 2) == 0);
                break;
            case 3:
                (void)cluster_time_try_open(&clock, 3, now_ms);
                break;
            default:
                cluster_time_abandon(&clock);
                break;
            }
            uint64_t estimate_ms = cluster_time_estimate(&clock, now_ms);
            assert_true(estimate_ms >= last_ms && estimate_ms >= applied_ms);
            last_ms = estimate_ms;
        }
    }
}
