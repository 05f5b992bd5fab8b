/* Cluster time and expiry across elections, restarts and wrong clocks. origins.c checks in every
 * run that times in the log never decrease. */
#include <stdio.h>
#include <stdlib.h>

#include "node/server/server_internal.h"
#include "raft/core/messages.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/scenario.h"

#define HOUR_MS UINT64_C(3600000)

static const struct cluster_options three = {.n_nodes = 3};

static struct shard *shard_of(const struct node *node) {
    return shards_get(node->server->shards, 0);
}

static uint64_t wall_ms_of(const struct node *node) {
    return host_wall_ns(node->host) / SIM_MS;
}

struct reading {
    struct node *node;
    uint64_t ms;
};

static void read_time(void *data) {
    struct reading *reading = data;
    reading->ms = shard_time_ms(shard_of(reading->node));
}

/* Cluster time as the node knows it. */
static uint64_t time_ms_of(struct node *node) {
    struct reading reading = {.node = node};
    run_in_node(node, read_time, &reading);
    return reading.ms;
}

static long ttl_of(const struct node *node, const char *key) {
    return strtol(call_node(node->id, "PTTL %s", key), NULL, 10);
}

static void step_wall_clocks(uint64_t ms) {
    for (unsigned id = 1; id <= 3; id++) {
        host_get(id)->wall_offset_ms += ms;
    }
}

static void kill_all(void) {
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), true);
    }
}

static void start_all(void) {
    for (unsigned id = 1; id <= 3; id++) {
        node_start(cluster_node(id));
    }
}

/* The first leader of a new cluster uses the median of the wall clocks. */
SCENARIO(the_first_clock_is_the_median_wall) {
    host_get(2)->wall_offset_ms += 5000;
    host_get(3)->wall_offset_ms += 250 * HOUR_MS;
    bootstrap_cluster(three);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET key value");
    uint64_t clock_ms = shard_of(leader_of(0))->state.clock_ms;
    uint64_t least_ms = wall_ms_of(cluster_node(1));
    EXPECT(clock_ms + 1000 > least_ms && clock_ms <= least_ms + 5000);
}

/* The new leader continues the cluster time although its wall clock is a year off, so TTLs are
 * unaffected. */
SCENARIO(a_new_leader_with_a_skewed_wall) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key value PX 60000");
    long before_ms = ttl_of(leader, "key");
    uint64_t began = kernel_now();
    host_get(leader->id % 3 + 1)->wall_offset_ms += 8760 * HOUR_MS;
    host_get((leader->id + 1) % 3 + 1)->wall_offset_ms -= 8760 * HOUR_MS;
    node_kill(leader, true);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != leader->id);
    struct node *next = leader_of(0);
    EXPECT_ANSWER("OK", next->id, "SET other value");
    long passed_ms = (long)((kernel_now() - began) / SIM_MS);
    long lost_ms = before_ms - ttl_of(next, "key");
    EXPECT(lost_ms <= passed_ms + 20 && lost_ms >= passed_ms - 100);
}

/* A follower corrects its clock if it is ahead by more than any message delay can explain. */
SCENARIO(a_follower_that_is_ahead_falls_back) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *ahead = other_node(leader->id, 0);
    run_for_ms(1000);
    shard_of(ahead)->clock.base_ms += 5000;
    run_for_ms(1000);
    uint64_t time_ms = time_ms_of(leader);
    EXPECT(time_ms_of(ahead) + 200 > time_ms && time_ms_of(ahead) < time_ms + 400);
}

/* Batches are dropped for a while but probes pass, so a leader could confirm reads long before its
 * first tick commits. */
static uint64_t batches_pass_at;

static bool is_early_batch(unsigned from, unsigned to, const struct peer_message *message) {
    struct raft_wire wire;
    (void)from;
    (void)to;
    if (message->type != PEER_MESSAGE_APPEND ||
        !raft_wire_decode(message->type, message->header, &wire)) {
        return false;
    }
    for (unsigned i = 0; i < wire.append.n; i++) {
        if (wire.append.entries[i].kind == LOG_ENTRY_COMMAND) {
            batches_pass_at = batches_pass_at == 0 ? kernel_now() + 200 * SIM_MS : batches_pass_at;
            return kernel_now() < batches_pass_at;
        }
    }
    return false;
}

/* Reads a key through all nodes before there is a leader. None may return it. */
static void expect_gone(const char *key) {
    struct conn *talks[4] = {NULL};
    lose_messages(is_early_batch);
    for (unsigned id = 1; id <= 3; id++) {
        if (cluster_node(id)->state == NODE_UP) {
            UNTIL(cluster_node(id)->server != NULL && cluster_node(id)->server->local.is_started);
            talks[id] = conn_open(id);
            conn_send(talks[id], "GET %s", key);
        }
    }
    for (unsigned id = 1; id <= 3; id++) {
        if (talks[id] != NULL) {
            EXPECT_NEXT("nil", talks[id]);
        }
    }
    EXPECT(batches_pass_at > 0);
    lose_messages(NULL);
}

/* The wall clocks measure the hour of downtime. */
SCENARIO(the_whole_cluster_was_down) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET short value PX 60000");
    EXPECT_ANSWER("OK", leader->id, "SET long value PX 7200000");
    run_for_ms(100);
    kill_all();
    step_wall_clocks(HOUR_MS);
    start_all();
    expect_gone("short");
    long ttl_ms = ttl_of(leader_of(0), "long");
    EXPECT(ttl_ms > 3500000 && ttl_ms <= 3600000);
}

/* A full restart counts only the downtime, and not earlier steps of the wall clocks. Their offset
 * is stored durably, so it survives a power loss. */
SCENARIO(walls_that_were_stepped_before_all_were_down) {
    bootstrap_cluster(three);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET key value PX 600000");
    step_wall_clocks(HOUR_MS);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET other value");
    run_for_ms(3000);
    kill_all();
    step_wall_clocks(60000);
    start_all();
    UNTIL(cluster_leader(0) != 0);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET other value");
    long ttl_ms = ttl_of(leader_of(0), "key");
    EXPECT(ttl_ms > 510000 && ttl_ms <= 540000);
}

/* The surviving node measures the outage without a wall clock, but no tick was logged meanwhile. */
SCENARIO(no_majority_for_longer_than_a_key_lives) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key value PX 2000");
    run_for_ms(100);
    node_kill(leader, true);
    node_kill(other_node(leader->id, 0), true);
    run_for_ms(2500);
    node_start(leader);
    expect_gone("key");
}

enum { MASS_EXPIRY_KEYS = 3 * MACHINE_PURGE_STEP + 100 };

/* Sets many keys that expire at the same time. */
static void set_mass_expiry_keys(const struct node *node, uint64_t due_ms) {
    struct conn *conn = conn_open(node->id);
    for (unsigned i = 0; i < MASS_EXPIRY_KEYS; i++) {
        conn_send(conn, "SET herd-%u value PXAT %llu", i, (unsigned long long)due_ms);
        while (conn_unread_replies(conn) > 0) {
            EXPECT_NEXT("OK", conn);
        }
        if (i % 32 == 31 || i + 1 == MASS_EXPIRY_KEYS) {
            for (unsigned k = 0; k <= i % 32; k++) {
                EXPECT_NEXT("OK", conn);
            }
        }
    }
}

/* One step does not purge that many, but no read sees any of them. */
SCENARIO(a_herd_is_gone_after_all_were_down) {
    char last[16];
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET first value PX 60000");
    set_mass_expiry_keys(leader, time_ms_of(leader) + 120000);
    kill_all();
    step_wall_clocks(HOUR_MS);
    start_all();
    snprintf(last, sizeof last, "herd-%d", MASS_EXPIRY_KEYS - 1);
    expect_gone(last);
    UNTIL(shard_of(leader_of(0))->state.keys == 0);
}

/* Steps follow each other as fast as they are applied. One for each heartbeat would take 1.2 s. */
SCENARIO(a_herd_expires_at_once) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    uint64_t due_ms = time_ms_of(leader) + 20000;
    set_mass_expiry_keys(leader, due_ms);
    EXPECT(shard_of(leader)->state.keys == MASS_EXPIRY_KEYS);
    UNTIL(time_ms_of(leader) >= due_ms);
    run_for_ms(400);
    EXPECT(shard_of(leader)->state.keys == 0);
    settle_cluster();
}

/* An idle shard logs no entries, but TTLs still count down. At the expiry, an entry removes the key
 * from every replica. */
SCENARIO(time_passes_while_nothing_happens) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key value PX 60000");
    EXPECT_ANSWER("OK", leader->id, "SET stays value");
    run_for_ms(1000);
    uint64_t applied = shard_of(leader)->state.applied_index;
    run_for_ms(29000);
    for (unsigned id = 1; id <= 3; id++) {
        long ttl_ms = ttl_of(cluster_node(id), "key");
        EXPECT(ttl_ms >= 29800 && ttl_ms <= 30100);
    }
    EXPECT(shard_of(leader)->state.applied_index == applied);
    run_for_ms(30200);
    for (unsigned id = 1; id <= 3; id++) {
        EXPECT(shard_of(cluster_node(id))->state.keys == 1);
    }
    applied = shard_of(leader)->state.applied_index;
    run_for_ms(1000);
    EXPECT(shard_of(leader)->state.applied_index == applied);
    settle_cluster();
}

/* The node learns the new time long before it has the entries. The time that it reports to an
 * archiver must not jump too, which covered.c checks. */
SCENARIO(time_leaps_while_a_node_is_away) {
    bootstrap_cluster(three);
    EXPECT_ANSWER("OK", 1, "SET a 1");
    settle_cluster();
    run_for_ms(500);
    partition_network(1 << 3);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != 3);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET a 2");
    uint64_t before_ms = time_ms_of(cluster_node(3));
    step_wall_clocks(HOUR_MS);
    for (unsigned id = 1; id <= 2; id++) {
        node_kill(cluster_node(id), true);
        node_start(cluster_node(id));
    }
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET a 3");
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND, .term = group_term(group_of(leader, 0))};
    wire.append.prev_index = wire.append.commit = group_commit_index(group_of(leader, 0));
    wire.append.prev_term = wire.term;
    wire.append.time_ms = time_ms_of(leader);
    (void)receive_wire(cluster_node(3), leader, &wire);
    run_for_ms(200);
    EXPECT(time_ms_of(cluster_node(3)) > before_ms + HOUR_MS);
    partition_network(0);
    settle_cluster();
}

static bool is_probe_reply(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_PROBE_ACK;
}

/* A new leader commits its first entry before it opens its clock, which may then be behind that of
 * a follower. The follower must not report its own time to an archiver, which covered.c checks. */
SCENARIO(a_leader_commits_before_it_knows_the_time) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *old = leader_of(0);
    conn_send(conn_open(old->id), "SET key value");
    uint64_t last = group_last_index(group_of(old, 0));
    UNTIL(group_last_index(group_of(other_node(old->id, 0), 0)) > last);
    lose_messages(is_probe_reply);
    node_kill(old, true); /* Its successor inherits an entry that may not be committed. */
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != old->id);
    struct node *leader = cluster_node(cluster_leader(0));
    struct node *follower = other_node(old->id, leader->id);
    shard_of(follower)->clock.base_ms += 5000;
    run_for_ms(1000);
    EXPECT(!shard_knows_time(shard_of(leader)));
    const struct router *router = follower->server->router;
    EXPECT(router_fresh_time_at_ms(router, 0) + 500 < router_fresh_ms(router, 0));
    EXPECT(shard_of(follower)->state.applied_term == group_term(group_of(leader, 0)));
    lose_messages(NULL);
    node_start(old);
    settle_cluster();
}

/* --- slewing ---------------------------------------------------------------------------------- */

static long lag_ms_of(struct node *node) {
    uint64_t time_ms = time_ms_of(node);
    return (long)(wall_ms_of(node) - time_ms);
}

/* Two nodes return after an outage, and their leader needs seconds to open its clock. With seed 2,
 * the wall clocks are also corrected in that time. */
SCENARIO_SEEDS(a_slow_opening_after_an_outage_causes_no_lag, 2) {
    bootstrap_cluster(three);
    settle_levels();
    run_for_ms(3000);
    kill_all();
    step_wall_clocks(HOUR_MS);
    lose_messages(is_probe_reply);
    node_start(cluster_node(1));
    node_start(cluster_node(2));
    UNTIL(cluster_leader(0) != 0);
    run_for_ms(5000);
    EXPECT(!shard_knows_time(shard_of(cluster_node(cluster_leader(0)))));
    step_wall_clocks(scenario_seed() == 2 ? HOUR_MS : 0);
    lose_messages(NULL);
    EXPECT(labs(lag_ms_of(leader_of(0))) <= 100);
}

/* The seed selects the direction. A full restart of the idle shard must not undo the correction. */
SCENARIO_SEEDS(slew_returns_to_corrected_wall_clocks, 2) {
    long sign = scenario_seed() == 1 ? 1 : -1;
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    step_wall_clocks((uint64_t)(sign * 300));
    uint64_t previous_ms = 0;
    for (unsigned i = 0; i < 5000; i++) {
        run_for_ms(1);
        uint64_t time_ms = time_ms_of(leader);
        EXPECT(time_ms >= previous_ms);
        previous_ms = time_ms;
    }
    long before_ms = sign * lag_ms_of(leader);
    run_for_ms(50000);
    long corrected_ms = before_ms - sign * lag_ms_of(leader);
    EXPECT(corrected_ms >= 85 && corrected_ms <= 101);
    run_for_ms(130000);
    EXPECT(labs(lag_ms_of(leader)) <= 10);
    kill_all();
    start_all();
    EXPECT(labs(lag_ms_of(leader_of(0))) <= 100);
}

/* The bits of the seed select the wrong clock, its direction, and whether a voter is down. */
SCENARIO_SEEDS(slew_ignores_one_wrong_clock, 8) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    struct node *wrong = scenario_seed() & 1 ? leader : follower;
    UNTIL(labs(lag_ms_of(leader)) <= 5);
    if (scenario_seed() & 4) {
        node_kill(other_node(leader->id, follower->id), false);
    }
    wrong->host->wall_offset_ms += scenario_seed() & 2 ? HOUR_MS : -HOUR_MS;
    run_for_ms(30000);
    EXPECT(labs(lag_ms_of(wrong == leader ? follower : leader)) <= 10);
}

/* The previous release can read neither the wall clocks in probe replies nor those in entries. */
SCENARIO(slew_waits_for_its_feature_level) {
    upgrades_set_level(MACHINE_LEVEL_5);
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    step_wall_clocks(1000);
    run_for_ms(30000);
    EXPECT(lag_ms_of(leader_of(0)) >= 990);
}
