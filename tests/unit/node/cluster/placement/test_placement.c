/* The steps from any map to a good one. */
#include <stdio.h>
#include <string.h>

#include "node/cluster/placement/moves.h"
#include "node/cluster/view/marks.h"
#include "tests/unit/test.h"

static struct placement map;

static void add_node(unsigned n_zones, bool has_all) {
    struct placement_node *node = &map.nodes[map.n_nodes++];
    *node = (struct placement_node){.id = map.n_nodes, .free_bytes = 1024 * GIB};
    if (n_zones > 0) {
        snprintf(node->zone, sizeof node->zone, "z%u", map.n_nodes % n_zones);
    }
    for (unsigned k = 0; k < map.n_shards && has_all; k++) {
        shard_set_add(&node->shards, k);
    }
    node->votes = node->shards;
}

/* Every node has every shard. */
static void begin(unsigned n_nodes, unsigned n_shards, unsigned n_zones) {
    map = (struct placement){.replicas = 3, .n_shards = n_shards};
    for (unsigned k = 0; k < n_shards; k++) {
        map.shards[k] = (struct placement_shard){.leader = 1, .bytes = GIB};
    }
    while (map.n_nodes < n_nodes) {
        add_node(n_zones, true);
    }
}

/* Begins all that may; returns how many replicas are to be filled. */
static unsigned begin_moves(void) {
    struct placement_move move;
    unsigned n = 0;
    for (unsigned steps = 0; placement_next(&map, &move); steps++) {
        assert_true(steps < 10000);
        placement_apply(&map, &move);
        n += move.to != 0;
    }
    return n;
}

static bool end_moves(void) {
    bool any = false;
    for (unsigned i = 0; i < map.n_nodes; i++) {
        any = any || !shard_set_equal(&map.nodes[i].votes, &map.nodes[i].shards);
        map.nodes[i].votes = map.nodes[i].shards;
    }
    return any;
}

static unsigned settle(void) {
    unsigned n = 0;
    do {
        n += begin_moves();
        assert_true(n < 1000);
    } while (end_moves());
    return n;
}

/* But for shard 0. */
static unsigned held_by(unsigned id) {
    const struct shard_set *shards = &map.nodes[id - 1].shards;
    return shard_set_count(shards) - shard_set_has(shards, 0);
}

static unsigned led_by(unsigned id) {
    unsigned n = 0;
    for (unsigned k = 0; k < map.n_shards; k++) {
        n += map.shards[k].leader == id;
    }
    return n;
}

/* A leader that has lost its replica is followed by any; returns how many were handed over then. */
static unsigned balance(void) {
    struct placement_move move;
    unsigned n = 0;
    for (unsigned k = 0; k < map.n_shards; k++) {
        while (!shard_set_has(&map.nodes[map.shards[k].leader - 1].shards, k)) {
            map.shards[k].leader = map.shards[k].leader % map.n_nodes + 1;
        }
    }
    for (unsigned id = 1; id <= map.n_nodes; id++) {
        if (placement_next_leader(&map, id, &move)) {
            map.shards[move.shard].leader = move.to;
            assert_true(++n < 1000);
            id = 0;
        }
    }
    return n;
}

static void assert_spread(unsigned replicas, unsigned n_zones) {
    for (unsigned k = 0; k < map.n_shards; k++) {
        unsigned n = 0;
        uint64_t zones = 0;
        for (unsigned i = 0; i < map.n_nodes; i++) {
            if (shard_set_has(&map.nodes[i].shards, k)) {
                n++;
                zones |= (uint64_t)1 << (map.nodes[i].zone[1] & 15);
            }
        }
        assert_int_equal(n, replicas);
        assert_int_equal(__builtin_popcountll(zones), n_zones);
    }
}

TEST(nine_nodes_keep_a_third_each_and_nothing_is_copied) {
    begin(9, 64, 3);
    assert_int_equal(settle(), 0);
    assert_spread(3, 3);
    (void)balance();
    for (unsigned id = 1; id <= 9; id++) {
        assert_int_equal(held_by(id), 21);
        assert_in_range(led_by(id), 7, 8);
    }
}

TEST(a_leadership_is_passed_on_to_a_node_that_shares_no_shard) {
    static const uint64_t held[] = {007, 074, 030};
    static const uint64_t leaders[] = {1, 1, 1, 2, 3, 2};
    begin(3, 6, 0);
    for (unsigned i = 0; i < 3; i++) {
        shard_set_put_word(&map.nodes[i].shards, 0, held[i]);
    }
    for (unsigned k = 0; k < 6; k++) {
        map.shards[k].leader = leaders[k];
    }
    assert_int_equal(balance(), 2);
    assert_true(led_by(1) == 2 && led_by(2) == 2 && led_by(3) == 2);
}

TEST(shards_that_move_change_few_leaders) {
    begin(9, 64, 3);
    (void)settle();
    (void)balance();
    add_node(3, false);
    unsigned n = 0;
    while (begin_moves() > 0 && end_moves()) {
        n += balance();
    }
    assert_in_range(led_by(10), 6, 7);
    assert_in_range(n, 6, 20);
}

TEST(a_node_that_is_drained_away_or_full_gets_no_leadership) {
    begin(5, 8, 0);
    map.nodes[0].fate = PLACEMENT_DRAINED;
    map.nodes[1].health = PLACEMENT_UNREACHABLE;
    map.nodes[2].free_bytes = 0;
    assert_int_equal(balance(), 8);
    assert_true(led_by(4) == 4 && led_by(5) == 4);
}

TEST(where_all_have_every_shard_a_drained_node_is_not_missed) {
    begin(5, 4, 0);
    map.replicas = 0;
    map.nodes[0].fate = PLACEMENT_DRAINED;
    assert_int_equal(placement_wanted_replicas(&map), 4);
    map.nodes[1].fate = map.nodes[2].fate = PLACEMENT_DRAINED;
    assert_int_equal(placement_wanted_replicas(&map), 3);
}

TEST(a_hundred_nodes_share_what_there_is) {
    begin(3, 64, 0);
    while (map.n_nodes < LIMIT_VOTING_NODES) {
        add_node(0, false);
    }
    (void)settle();
    for (unsigned id = 1; id <= LIMIT_VOTING_NODES; id++) {
        assert_in_range(held_by(id), 1, 2);
    }
}

TEST(a_new_node_takes_its_share_one_shard_at_a_time) {
    begin(3, 17, 0);
    add_node(0, false);
    assert_int_equal(begin_moves(), 1);
    assert_int_equal(settle(), 11);
    assert_int_equal(held_by(4), 12);
}

TEST(a_heavy_shard_has_its_nodes_for_itself) {
    for (unsigned by_load = 0; by_load < 2; by_load++) {
        begin(6, 9, 0);
        (void)settle();
        *(by_load ? &map.shards[1].load : &map.shards[1].bytes) = by_load ? 100000 : 1000 * GIB;
        assert_true(settle() > 0);
        for (unsigned id = 1; id <= 6; id++) {
            assert_int_equal(held_by(id) <= 3, shard_set_has(&map.nodes[id - 1].shards, 1));
        }
    }
}

TEST(sizes_that_sway_move_nothing) {
    begin(5, 9, 0);
    (void)settle();
    for (unsigned k = 1; k < 9; k++) {
        map.shards[k].bytes += k % 3 * GIB / 20;
    }
    assert_int_equal(settle(), 0);
}

TEST(a_node_that_is_away_keeps_its_shards_and_a_lost_zone_is_made_up_for) {
    begin(6, 9, 3);
    (void)settle();
    map.nodes[0].health = map.nodes[3].health = PLACEMENT_UNREACHABLE;
    assert_int_equal(settle(), 0);
    map.nodes[0].health = map.nodes[3].health = PLACEMENT_LOST;
    assert_in_range(begin_moves(), 2, 4); /* side by side, one for each node */
    (void)settle();
    assert_spread(3, 2);
    assert_true(shard_set_is_empty(&map.nodes[0].shards) &&
                shard_set_is_empty(&map.nodes[3].shards));
    map.nodes[0].health = map.nodes[3].health = PLACEMENT_UP;
    (void)settle();
    assert_spread(3, 3);
}

TEST(without_a_successor_only_a_node_that_leaves_gives_its_shards_up) {
    begin(3, 4, 0);
    map.nodes[2].health = PLACEMENT_LOST;
    assert_int_equal(settle(), 0);
    assert_int_equal(held_by(3), 3);
    map.nodes[2].health = PLACEMENT_UP;
    map.nodes[2].fate = PLACEMENT_DRAINED;
    assert_int_equal(settle(), 0);
    assert_int_equal(held_by(3), 3);
    map.nodes[2].fate = PLACEMENT_LEAVES;
    assert_int_equal(settle(), 0);
    assert_true(shard_set_is_empty(&map.nodes[2].shards));
}

enum { NODE_STATES = 4 * 3 * 2 * 2 };

/* One shard on four nodes: each has any fate and health, is in the map or not, and votes or not. */
static void begin_in_state(unsigned state) {
    begin(4, 1, 0);
    for (unsigned i = 0; i < map.n_nodes; i++, state /= NODE_STATES) {
        map.nodes[i].fate = (enum placement_fate)(state % 4);
        map.nodes[i].health = (enum placement_health)(state / 4 % 3);
        map.nodes[i].shards = shard_set_all(state / 12 % 2);
        map.nodes[i].votes = shard_set_all(state / 24 % 2);
    }
}

static void assert_at_rest(void) {
    unsigned nodes[PLACEMENT_LEAVES_UNUSABLE + 1] = {0};
    unsigned holders[PLACEMENT_LEAVES_UNUSABLE + 1] = {0};
    for (unsigned i = 0; i < map.n_nodes; i++) {
        nodes[map.nodes[i].fate]++;
        holders[map.nodes[i].fate] += shard_set_has(&map.nodes[i].shards, 0);
    }
    unsigned wanted = placement_wanted_replicas(&map);
    unsigned staying = nodes[PLACEMENT_STAYS];
    assert_int_equal(holders[PLACEMENT_STAYS], staying < wanted ? staying : wanted);
    assert_true(holders[PLACEMENT_STAYS] + holders[PLACEMENT_DRAINED] <= wanted);
    assert_true(holders[PLACEMENT_LEAVES] == 0 || staying == 0);
    assert_int_equal(holders[PLACEMENT_LEAVES_UNUSABLE], 0);
}

TEST(any_mix_of_drains_and_removals_comes_to_rest_once_all_nodes_are_up) {
    for (unsigned mix = 0; mix < NODE_STATES * NODE_STATES * NODE_STATES * NODE_STATES;
         mix += 53) { /* a sample of the five million, by a prime */
        begin_in_state(mix);
        (void)begin_moves();
        for (unsigned i = 0; i < map.n_nodes; i++) {
            map.nodes[i].health = PLACEMENT_UP;
        }
        (void)settle();
        assert_at_rest();
    }
}

TEST(a_node_without_room_gets_nothing_and_loses_what_was_on_its_way) {
    begin(3, 5, 0);
    add_node(0, false);
    map.nodes[3].free_bytes = GIB;
    assert_int_equal(settle(), 0);
    map.nodes[3].free_bytes = 3 * GIB;
    assert_int_equal(begin_moves(), 1);
    map.nodes[3].free_bytes = 0;
    (void)begin_moves();
    assert_int_equal(held_by(4), 0);
    assert_spread(3, 1);
}

TEST(a_full_node_sheds_its_largest_replica_first_and_gets_nothing_back) {
    begin(3, 4, 3);
    map.shards[2].bytes = 2 * GIB;
    map.nodes[2].free_bytes = 0;
    assert_int_equal(settle(), 0);
    add_node(3, false);
    assert_int_equal(begin_moves(), 1);
    assert_false(shard_set_has(&map.nodes[2].shards, 2));
    (void)settle();
    assert_true(shard_set_is_empty(&map.nodes[2].shards));
}

TEST(a_shard_without_a_leader_stays_as_it_is) {
    begin(4, 3, 0);
    map.shards[1].leader = 0;
    (void)settle();
    for (unsigned i = 0; i < 4; i++) {
        assert_true(shard_set_has(&map.nodes[i].shards, 1));
    }
}

TEST(small_ones_of_many_shards_move_together) {
    begin(4, 1000, 0);
    (void)begin_moves();
    (void)end_moves();
    map.nodes[3].fate = PLACEMENT_DRAINED;
    assert_int_equal(begin_moves(), 1);
    (void)end_moves();
    for (unsigned k = 0; k < map.n_shards; k++) {
        map.shards[k].bytes = MIB;
    }
    assert_int_equal(begin_moves(), 16);
    assert_int_equal(begin_moves(), 0);
    (void)settle();
    assert_int_equal(held_by(4), 0);
    map.nodes[3].fate = PLACEMENT_STAYS;
    assert_int_equal(begin_moves(), 16);
    const struct shard_set moving = placement_moving_shards(&map);
    assert_int_equal(shard_set_count(&moving), 16);
}

TEST(marks_are_written_as_they_were_read) {
    static const char *const addresses[] = {"10.0.0.4:7201",
                                            "[fe80::1%eth0]:7201#812",
                                            "a:1#812@00c0ffee12345678~!",
                                            "a:1@00c0ffee12345678<=3:8000000000000005:eu-1",
                                            "a:1=0:0:",
                                            "a:1=3:200000000000000000000000000000001:b"};
    char written[MARKS_ADDRESS_SIZE];
    for (size_t i = 0; i < sizeof addresses / sizeof addresses[0]; i++) {
        struct marks marks = marks_read(addresses[i]);
        marks_write(&marks, written);
        assert_string_equal(written, addresses[i]);
    }
    struct marks marks = marks_read(addresses[3]);
    assert_true(marks.is_drained && !marks.is_leaving && shard_set_has(&marks.shards, 63));
    assert_int_equal(marks.replicas, 3);
    assert_string_equal(marks.zone, "eu-1");
    assert_int_equal(marks_read(addresses[2]).membership, 812);
    marks = marks_read(addresses[5]);
    assert_int_equal(shard_set_next(&marks.shards, 1), 129);
    marks.shards = shard_set_all(LIMIT_SHARDS);
    marks_write(&marks, written);
    marks = marks_read(written);
    assert_int_equal(shard_set_count(&marks.shards), LIMIT_SHARDS);
    assert_string_equal(marks.zone, "b");
}
