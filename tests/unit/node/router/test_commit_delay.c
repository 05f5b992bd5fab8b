#include "node/router/schedule/commit_delay.h"
#include "tests/unit/test.h"

enum { START_MS = 1000 };

static void commit(struct commit_delay *delay, unsigned writes, unsigned shards, uint64_t now_ms) {
    commit_delay_on_proposed(delay, (struct group_commit){writes, writes / shards}, now_ms);
    assert_false(commit_delay_should_wait(delay, 0, true, now_ms));
}

TEST(an_idle_node_and_a_single_shard_do_not_wait) {
    struct commit_delay delay = {0};
    assert_false(commit_delay_should_wait(&delay, 1, true, START_MS));
    commit(&delay, 20, 1, START_MS);
    assert_false(commit_delay_should_wait(&delay, 1, true, START_MS));
}

TEST(a_quiet_shard_does_not_wait_for_a_busy_one) {
    static const unsigned batches[][2] = {{10, 1}, {20, COMMIT_DELAY_FULL_WRITES}};
    for (unsigned i = 0; i < 2; i++) {
        struct commit_delay delay = {0};
        struct group_commit commit = {0};
        group_commit_add(&commit, batches[i][0]);
        group_commit_add(&commit, batches[i][1]);
        commit_delay_on_proposed(&delay, commit, START_MS);
        assert_false(commit_delay_should_wait(&delay, 1, true, START_MS));
    }
}

TEST(a_group_commit_waits_for_most_recent_writers) {
    struct commit_delay delay = {0};
    commit_delay_on_proposed(&delay, (struct group_commit){12, 4}, START_MS);
    assert_true(commit_delay_should_wait(&delay, 5, false, START_MS));
    assert_true(commit_delay_should_wait(&delay, 8, true, START_MS));
    assert_true(commit_delay_should_wait(&delay, 17, true, START_MS));
    assert_false(commit_delay_should_wait(&delay, 18, true, START_MS));
}

TEST(a_full_group_commit_does_not_wait) {
    struct commit_delay delay = {0};
    commit(&delay, 1000, 100, START_MS);
    assert_true(commit_delay_should_wait(&delay, COMMIT_DELAY_FULL_WRITES - 1, true, START_MS));
    assert_false(commit_delay_should_wait(&delay, COMMIT_DELAY_FULL_WRITES, true, START_MS));
}

TEST(the_wait_ends_even_if_the_previous_group_commit_never_commits) {
    struct commit_delay delay = {0};
    commit_delay_on_proposed(&delay, (struct group_commit){12, 4}, START_MS);
    assert_true(commit_delay_should_wait(&delay, 1, false, START_MS + COMMIT_DELAY_MS - 1));
    assert_false(commit_delay_should_wait(&delay, 1, false, START_MS + COMMIT_DELAY_MS));
}

TEST(the_target_shrinks_when_writes_no_longer_overlap) {
    struct commit_delay delay = {0};
    for (unsigned writes = COMMIT_DELAY_FULL_WRITES; writes > 1; writes--) {
        commit(&delay, writes, 2, START_MS);
        assert_false(commit_delay_should_wait(&delay, writes - 1, true, START_MS));
    }
}

/* A client alternates between a burst and one write that depends on it. Each takes 1 ms. */
TEST(wasted_waits_take_a_small_share_of_the_time) {
    enum { DURATION_MS = 10000 };
    struct commit_delay delay = {0};
    unsigned waited_ms = 0;
    uint64_t now_ms = START_MS;
    while (now_ms < START_MS + DURATION_MS) {
        commit(&delay, 10, 3, now_ms++);
        for (; commit_delay_should_wait(&delay, 1, true, now_ms); now_ms++) {
            waited_ms++;
        }
        commit(&delay, 1, 1, now_ms++);
    }
    assert_in_range(waited_ms, 1, DURATION_MS / 25);

    now_ms += COMMIT_DELAY_SUSPEND_MS;
    commit(&delay, 10, 3, now_ms);
    assert_true(commit_delay_should_wait(&delay, 1, true, now_ms));
}

TEST(a_short_wait_that_no_write_joins_is_wasted) {
    struct commit_delay delay = {0};
    unsigned waits = 0;
    for (unsigned i = 0; i < 20; i++) {
        uint64_t end_ms = START_MS + i * COMMIT_DELAY_MS;
        commit(&delay, 10, 3, end_ms - COMMIT_DELAY_MS);
        waits += commit_delay_should_wait(&delay, 1, true, end_ms - 1) ? 1 : 0;
        assert_false(commit_delay_should_wait(&delay, 1, true, end_ms));
    }
    assert_in_range(waits, 1, 5);
}
