/* The base index of a restored cluster, and the nodes' agreement on it. */
#include "base/prng.h"
#include "node/cluster/join/restore_base.h"
#include "node/cluster/join/restore_vote.h"
#include "tests/unit/test.h"

#define NOW_MS UINT64_C(1800000000000)
#define DAY_MS UINT64_C(86400000)

TEST(a_later_restore_exceeds_what_an_earlier_one_can_have_issued) {
    const struct restore_floor backup = {.index = 66, .wall_ms = NOW_MS - DAY_MS};
    uint64_t first = restore_base(backup, NOW_MS);
    const struct restore_floor newer = {.index = first + 100, .wall_ms = NOW_MS + 500};
    uint64_t second = restore_base(newer, NOW_MS + 1000);
    assert_true(second > first + 1000000);
    assert_true(restore_base(backup, NOW_MS + 2000) > second + 1000000);
}

TEST(a_restored_cluster_avoids_the_cursor_tags_of_its_ancestors) {
    enum { PROVISIONAL_ID = 7 };
    const uint64_t base = NOW_MS * RESTORE_INDEXES_PER_MS;
    struct origin origin = {0};
    for (unsigned n = 0; n < 3; n++) {
        assert_int_equal(restore_base_with_new_tag(base, PROVISIONAL_ID, &origin), base + n);
        origin.ancestors[origin.n_ancestors++] =
            restore_cluster_id(PROVISIONAL_ID, base + n) + ORIGIN_TAG_MAX;
    }
}

TEST(a_wrong_clock_leaves_a_margin_and_still_separates_restores) {
    const struct restore_floor backup = {.index = NOW_MS * 1024, .wall_ms = NOW_MS + DAY_MS};
    const uint64_t walls_ms[] = {0, NOW_MS - DAY_MS, NOW_MS + 1, 100 * NOW_MS};
    for (size_t i = 0; i < sizeof walls_ms / sizeof walls_ms[0]; i++) {
        uint64_t base = restore_base(backup, walls_ms[i]);
        assert_false(restore_clock_is_plausible(backup, walls_ms[i]));
        assert_in_range(base, backup.index + RESTORE_BASE_MIN, RESTORE_BASE_MAX);
        assert_true(restore_base(backup, walls_ms[i] + 1000) > base + 40000);
    }
}

TEST(restores_ahead_of_the_clock_end_with_an_error_before_versions_become_inexact) {
    struct restore_floor floor = {.index = 2 * NOW_MS * 1024};
    struct error error;
    unsigned n = 0;
    for (; restore_floor_check(floor, &error) == ERROR_NONE; n++) {
        uint64_t base = restore_base(floor, NOW_MS);
        assert_in_range(base, floor.index + RESTORE_BASE_MIN, RESTORE_BASE_MAX);
        floor.index = base;
    }
    assert_int_equal(error.code, ERROR_TOOBIG);
    assert_true(n > 300);
}

enum { NODES = 5, MESSAGES = 32 };

struct network {
    unsigned n;
    struct restore_paxos polls[NODES];
    uint64_t candidates[NODES];
    uint64_t now_ms;
    uint64_t chosen;
};

/* Only the node's own vote survives. */
static void restart(struct network *network, unsigned node) {
    struct restore_paxos *poll = &network->polls[node];
    *poll = (struct restore_paxos){.self = node + 1, .own = poll->own, .n_voters = network->n};
    for (unsigned i = 0; i < network->n; i++) {
        poll->voters[i].id = i + 1;
    }
}

static void begin(struct network *network, unsigned n) {
    *network = (struct network){.n = n, .now_ms = 1};
    for (unsigned i = 0; i < n; i++) {
        network->candidates[i] = RESTORE_BASE_MIN + i;
        restart(network, i);
    }
}

static struct restore_voter message_of(const struct network *network, unsigned node) {
    return (struct restore_voter){
        .id = node + 1, .candidate = network->candidates[node], .vote = network->polls[node].own};
}

static void deliver(struct network *network, struct restore_voter message, unsigned to) {
    struct restore_paxos *poll = &network->polls[to];
    if (message.id != poll->self) {
        restore_paxos_receive(poll, &message);
    }
    restore_paxos_step(poll, network->candidates[to], network->now_ms);
    if (poll->own.chosen != 0) {
        network->chosen = network->chosen != 0 ? network->chosen : poll->own.chosen;
        assert_int_equal(poll->own.chosen, network->chosen);
    }
}

/* Lets the nodes from `first` on exchange votes for a minute. */
static void connect_from(struct network *network, unsigned first) {
    for (unsigned second = 0; second < 60; second++, network->now_ms += 1000) {
        for (unsigned from = first; from < network->n; from++) {
            for (unsigned to = first; to < network->n; to++) {
                deliver(network, message_of(network, from), to);
            }
        }
    }
}

TEST(the_median_clock_is_chosen) {
    struct network network;
    begin(&network, 3);
    network.candidates[0] = RESTORE_BASE_MAX;
    connect_from(&network, 0);
    assert_int_equal(network.chosen, network.candidates[2]);
}

TEST(only_a_majority_chooses) {
    struct network network;
    begin(&network, 4);
    connect_from(&network, 2);
    assert_int_equal(network.chosen, 0);
    connect_from(&network, 1);
    assert_int_equal(network.chosen, network.candidates[2]);
}

TEST(nodes_agree_despite_crashes_and_lost_repeated_or_reordered_messages) {
    for (unsigned seed = 0; seed < 2000; seed++) {
        struct network network;
        struct restore_voter in_flight[MESSAGES] = {0};
        struct prng prng;
        prng_seed(&prng, seed);
        begin(&network, 1 + seed % NODES);
        for (unsigned step = 0; step < 500; step++) {
            unsigned node = (unsigned)prng_below(&prng, network.n);
            network.now_ms += prng_below(&prng, 500);
            network.candidates[node] += NODES;
            deliver(&network, in_flight[prng_below(&prng, MESSAGES)], node);
            /* Withholding the result makes the other nodes reach it in ballots of their own. */
            if (network.polls[node].own.chosen == 0) {
                in_flight[prng_below(&prng, MESSAGES)] = message_of(&network, node);
            }
            if (prng_below(&prng, 30) == 0) {
                restart(&network, node);
            }
        }
        connect_from(&network, 0);
        for (unsigned i = 0; i < network.n; i++) {
            assert_true(restore_base_is_valid(network.polls[i].own.chosen));
        }
    }
}
