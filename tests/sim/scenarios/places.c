/* Replica placement: how shards move, and how nodes without a replica serve them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/threshold.h"
#include "node/metrics/readiness.h"
#include "node/router/forward.h"
#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"
#include "tests/sim/thresholds.h"

/* The shard under test. Shard 0 is unsuitable, because every node has it. */
enum { SHARD = 1 };

static unsigned starved; /* the node whose messages are lost */

static void bootstrap_placed(struct cluster_options options) {
    options.replicas = 3;
    options.n_shards = options.n_shards == 0 ? 2 : options.n_shards;
    bootstrap_cluster(options);
    UNTIL(sim_placement_is_optimal());
}

static bool votes(const struct node *node) {
    return member_presence(group_of(leader_of(SHARD), SHARD), node->id) == VOTER;
}

/* Returns a running node other than `a` and `b`, either of which may be 0. */
static struct node *find_node(bool is_voter, unsigned a, unsigned b) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        struct node *node = cluster_node(i);
        if (i != a && i != b && node->state == NODE_UP && votes(node) == is_voter) {
            return node;
        }
    }
    sim_fail("EXPECTED another node that %s", is_voter ? "votes" : "does not vote");
}

static struct node *node_without_replica(void) {
    return find_node(false, 0, 0);
}

static struct node *follower(void) {
    return find_node(true, leader_of(SHARD)->id, 0);
}

/* Connects to a project in the shard. */
static struct conn *connect_to_shard(const struct node *node, unsigned shard) {
    char project[16];
    unsigned number = 0;
    do {
        snprintf(project, sizeof project, "p%u", number++);
    } while (slot_shard(slot_of(slice_of(project)), cluster_options()->n_shards) != shard);
    struct conn *conn = conn_open(node->id);
    conn_send(conn, "AUTH %s x", project);
    EXPECT_NEXT("OK", conn);
    return conn;
}

static void order(const char *change, const struct node *node) {
    UNTIL(strcmp(call_node(other_node(node->id, 0)->id, "CLUSTER %s %u", change, node->id), "OK") ==
          0);
}

/* --- placement -------------------------------------------------------------------------------- */

SCENARIO(shards_are_spread_and_every_node_answers_for_all) {
    bootstrap_placed((struct cluster_options){.n_nodes = 6, .n_shards = 5, .n_zones = 3});
    for (unsigned id = 1; id <= 6; id++) {
        EXPECT(strstr(call_node(id, "INFO figures"), "shards_held:3\r\n") != NULL);
        for (unsigned k = 0; k < 5; k++) {
            char count[8];
            struct conn *conn = connect_to_shard(cluster_node(id), k);
            snprintf(count, sizeof count, "%u", id);
            EXPECT_OF(count, conn, "INCR a");
            EXPECT_OF(count, conn, "GET a");
            EXPECT_OF("OK", conn, "CONSISTENCY SESSION");
            EXPECT_OF(count, conn, "GET a");
            run_for_ms(200);
            EXPECT_OF("OK", conn, "CONSISTENCY EVENTUAL MAXSTALE 1000");
            EXPECT_OF(count, conn, "GET a");
        }
    }
}

SCENARIO(replicas_count_once_all_nodes_say_the_same) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_shards = 2});
    run_for_ms(3000);
    EXPECT(text_starts_with(call_node(1, "CLUSTER DRAIN 2"),
                            "ERR cannot drain while every node has every shard"));
    cluster_node(1)->server->local.config->replicas = 3;
    run_for_ms(5000);
    EXPECT(!sim_placement_has_map());
    EXPECT(strstr(call_node(1, "CLUSTER PLAN"), "takes effect when node 2 has the same setting") !=
           NULL);
    sim_placement_set_replicas(3);
    UNTIL(sim_placement_is_optimal());
    order("DRAIN", cluster_node(2));
    UNTIL(member_marks(shards_group(cluster_node(1)->server->shards, 0), 2).is_drained &&
          sim_placement_is_optimal());
    UNTIL(text_starts_with(call_node(1, "CLUSTER DRAIN 3"),
                           "ERR only 2 nodes would be left for 3 replicas"));
    order("ADD", cluster_node(2));
    sim_placement_set_replicas(0);
    UNTIL(sim_placement_is_optimal());
    EXPECT(votes(cluster_node(2)) && votes(cluster_node(4)));
}

/* Only the node's own replica measures writes, so nothing would ever lower the estimate. */
SCENARIO(a_gateway_that_loses_its_replica_does_not_throttle_copies) {
    static uint8_t value[512 << 10];
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    const struct node *gateway = follower();
    const struct route *route = &gateway->server->router->routes[SHARD];
    struct conn *conn = connect_to_shard(gateway, SHARD);
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
    order("DRAIN", gateway);
    UNTIL(route->location.is_remote && sim_placement_is_optimal());
    /* The write must stay in flight for long enough to be observed. */
    net_path(gateway->id, leader_of(SHARD)->id)->propagation_ns = 50 * SIM_MS;
    conn_send(conn, "APPEND small x");
    UNTIL(route->window.ops > 0);
    EXPECT(route->window.bytes < QUEUE_OP_BYTES + 256);
    EXPECT_NEXT("1", conn);
}

/* sim_placement_check_change() checks the number of voters. */
SCENARIO_SEEDS(a_drained_leader_hands_its_shard_over_and_no_write_fails, 3) {
    bootstrap_placed((struct cluster_options){.n_nodes = 5});
    struct node *drained = leader_of(SHARD);
    struct conn *conns[] = {
        connect_to_shard(drained, SHARD), connect_to_shard(node_without_replica(), SHARD),
        connect_to_shard(find_node(false, node_without_replica()->id, 0), SHARD)};
    unsigned n = 0;
    order("DRAIN", drained);
    while (shard_has_data(shards_get(drained->server->shards, SHARD))) {
        for (unsigned i = 0; i < 3; i++) {
            conn_send(conns[i], "INCR a");
        }
        for (unsigned i = 0; i < 3; i++, n++) {
            EXPECT(strspn(conn_next_reply(conns[i]), "0123456789") > 0);
        }
        EXPECT(n < 100000);
    }
    char count[16];
    snprintf(count, sizeof count, "%u", n);
    EXPECT_OF(count, conns[0], "GET a");
    UNTIL(sim_placement_is_optimal());
}

/* move_rate throttles snapshots, but not entries. */
SCENARIO(a_shard_with_a_short_log_moves_as_a_snapshot) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *destination = node_without_replica();
    EXPECT_OF("OK", connect_to_shard(destination, SHARD), "SET a 1");
    run_for_ms(30000);
    order("DRAIN", follower());
    UNTIL(votes(destination));
    EXPECT(shards_get(destination->server->shards, SHARD)->stats.snapshots_installed == 1);
}

SCENARIO(a_drain_that_is_taken_back_before_it_began_is_not_carried_out) {
    bootstrap_placed((struct cluster_options){.n_nodes = 5});
    struct node *first = leader_of(0);
    struct node *drained = other_node(first->id, 0);
    struct node *teller = other_node(first->id, drained->id);
    partition_network(bit(drained) | bit(teller));
    EXPECT_ANSWER("OK", teller->id, "CLUSTER DRAIN %u", drained->id);
    run_for_ms(50);
    EXPECT(changes_current(drained->server->changes)->kind == CLUSTER_DRAIN);
    EXPECT_ANSWER("OK", teller->id, "CLUSTER ADD %u", drained->id);
    run_for_ms(50);
    EXPECT(changes_current(drained->server->changes)->kind != CLUSTER_DRAIN);
}

SCENARIO_SEEDS(a_lost_zone_is_made_up_for_and_welcome_back, 2) {
    bootstrap_placed((struct cluster_options){
        .n_nodes = 6, .n_shards = 3, .n_zones = 3, .repair_after_ms = 10000});
    EXPECT_OF("OK", connect_to_shard(cluster_node(1), SHARD), "SET a 1");
    node_kill(cluster_node(1), true);
    node_kill(cluster_node(4), true);
    run_for_ms(8000);
    EXPECT(votes(cluster_node(1)) || votes(cluster_node(4)));
    EXPECT(strstr(call_node(2, "INFO figures"), "shards_short:3\r\n") != NULL);
    UNTIL(strstr(call_node(2, "INFO figures"), "shards_moving:0\r\nshards_short:0\r\n") != NULL);
    EXPECT(!votes(cluster_node(1)) && !votes(cluster_node(4)));
    node_start(cluster_node(1));
    node_start(cluster_node(4));
    UNTIL(sim_placement_is_optimal());
    EXPECT(votes(cluster_node(1)) || votes(cluster_node(4)));
    struct conn *conn = connect_to_shard(cluster_node(1), SHARD);
    EXPECT_OF("1", conn, "GET a");
}

/* --- removals during drains ------------------------------------------------------------------- */

static unsigned count_voters(void) {
    uint64_t ids[LIMIT_NODES];
    return group_voters(group_of(leader_of(SHARD), SHARD), ids);
}

static void remove_via_node(const struct node *teller, struct node *node) {
    sim_placement_note_removal(node);
    UNTIL(strcmp(call_node(teller->id, "CLUSTER REMOVE %u", node->id), "OK") == 0);
    node->member = false;
}

static struct node *bootstrap_four_with_one_drained(void) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *drained = follower();
    EXPECT_OF("OK", connect_to_shard(drained, SHARD), "SET a 1");
    order("DRAIN", drained);
    UNTIL(!votes(drained) && sim_placement_is_optimal());
    return drained;
}

SCENARIO_SEEDS(a_removal_does_not_wait_for_a_drained_node_to_take_its_shards, 2) {
    struct node *drained = bootstrap_four_with_one_drained();
    remove_via_node(drained, leader_of(0));
    UNTIL(sim_placement_is_optimal());
    EXPECT(count_voters() == 2 && !votes(drained));
    UNTIL(strcmp(call_node(leader_of(0)->id, "CLUSTER ADD %u", drained->id), "OK") == 0);
    UNTIL(count_voters() == 3 && sim_placement_is_optimal());
    struct conn *conn = connect_to_shard(drained, SHARD);
    EXPECT_OF("1", conn, "GET a");
}

SCENARIO(the_removal_of_the_last_node_that_is_not_drained_is_refused) {
    struct node *drained = bootstrap_four_with_one_drained();
    for (unsigned i = 0; i < 2; i++) {
        remove_via_node(drained, follower());
        UNTIL(sim_placement_is_optimal());
    }
    UNTIL(text_starts_with(call_node(drained->id, "CLUSTER REMOVE %u", leader_of(0)->id),
                           "ERR all other nodes are drained"));
}

static bool plan_says(const struct node *node, const char *words) {
    return strstr(call_node(node->id, "CLUSTER PLAN"), words) != NULL;
}

SCENARIO_SEEDS(the_plan_is_without_a_node_as_soon_as_that_is_out, 3) {
    struct node *drained = bootstrap_four_with_one_drained();
    struct node *removed = follower();
    remove_via_node(drained, removed);
    UNTIL(plan_says(drained, "leaving"));
    UNTIL(member_presence(group_of(drained, 0), removed->id) == ABSENT);
    EXPECT(!plan_says(drained, "leaving"));
}

SCENARIO(the_plan_tells_why_replicas_lack_and_when_it_may_be_old) {
    struct node *drained = bootstrap_four_with_one_drained();
    EXPECT(plan_says(drained, "waits, , "));
    remove_via_node(drained, follower());
    UNTIL(sim_placement_is_optimal());
    EXPECT(plan_says(drained, "too few nodes for 3 replicas"));
    partition_network(bit(drained));
    UNTIL(plan_says(drained, "cannot reach the leader of shard 0"));
}

SCENARIO_SEEDS(a_drain_counts_the_one_just_before_it, 3) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    const struct node *teller = cluster_node(1);
    EXPECT_ANSWER("OK", teller->id, "CLUSTER DRAIN 2");
    UNTIL(member_marks(shards_group(teller->server->shards, 0), 2).is_drained &&
          !group_has_pending_config(group_of(teller, 0)));
    EXPECT(text_starts_with(call_node(teller->id, "CLUSTER DRAIN 3"),
                            "ERR only 2 nodes would be left"));
}

static bool is_for_destination(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == starved && message->group == SHARD;
}

SCENARIO(a_removal_in_the_middle_of_a_drain_leaves_the_drained_node_its_vote) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *drained = follower();
    struct node *dead = find_node(true, leader_of(SHARD)->id, drained->id);
    starved = node_without_replica()->id;
    lose_messages(is_for_destination);
    order("DRAIN", drained);
    UNTIL(placement_assigns(locator_map(drained->server->locator), SHARD, starved));
    node_kill(dead, false);
    remove_via_node(drained, dead);
    UNTIL(!placement_assigns(locator_map(drained->server->locator), SHARD, dead->id));
    lose_messages(NULL);
    UNTIL(sim_placement_is_optimal());
    EXPECT(count_voters() == 3 && votes(drained));
}

SCENARIO(a_removal_that_waits_is_taken_back_while_its_node_leads_shard_0) {
    struct node *away = bootstrap_four_with_one_drained();
    node_kill(away, false);
    run_for_ms(10000);
    struct node *leaving = leader_of(0);
    struct node *teller = other_node(leaving->id, away->id);
    EXPECT_ANSWER("OK", teller->id, "CLUSTER ADD %u", away->id);
    UNTIL(strcmp(call_node(teller->id, "CLUSTER REMOVE %u", leaving->id), "OK") == 0);
    run_for_ms(10000);
    EXPECT(member_marks(shards_group(teller->server->shards, 0), leaving->id).is_leaving &&
           leader_of(0) == leaving);
    EXPECT(count_voters() == 3);
    EXPECT_ANSWER("OK", teller->id, "CLUSTER ADD %u", leaving->id);
    UNTIL(!member_marks(shards_group(teller->server->shards, 0), leaving->id).is_leaving);
    node_start(away);
    UNTIL(sim_placement_is_optimal());
}

/* --- moves under adverse conditions ----------------------------------------------------------- */

SCENARIO(replicas_move_off_two_full_nodes) {
    bootstrap_placed((struct cluster_options){.n_nodes = 5});
    struct node *full[] = {leader_of(SHARD), follower()};
    struct conn *conns[] = {connect_to_shard(node_without_replica(), 0),
                            connect_to_shard(node_without_replica(), SHARD)};
    EXPECT_OF("1", conns[SHARD], "INCR a");
    for (unsigned i = 0; i < 2; i++) {
        struct disk *disk = full[i]->host->disk;
        disk->capacity = disk->used + full[i]->config.min_free_disk / 4;
    }
    for (unsigned i = 0; i < 2; i++) {
        UNTIL(!shard_has_data(shards_get(full[i]->server->shards, SHARD)));
        UNTIL(member_presence(group_of(leader_of(0), 0), full[i]->id) == STANDBY);
    }
    EXPECT_OF("1", conns[0], "INCR a");
    EXPECT_OF("2", conns[SHARD], "INCR a");
}

SCENARIO(a_busy_shard_moves_over_a_slow_link) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4, .trailing_entries = 4096});
    struct node *leader = leader_of(SHARD);
    struct node *destination = node_without_replica();
    struct conn *conn = connect_to_shard(leader, SHARD);
    net_path(leader->id, destination->id)->propagation_ns = 300 * SIM_MS;
    order("DRAIN", follower());
    for (unsigned n = 0; !votes(destination); n++) {
        EXPECT_OF("OK", conn, "SET a 1");
        EXPECT(n < 10000);
    }
    const struct group *group = group_of(leader, SHARD);
    EXPECT(group_match_index(group, destination->id) + 64 < group_commit_index(group));
}

/* The first seed moves the leader's replica, and the second one a follower's. */
SCENARIO_SEEDS(a_move_has_four_voters_only_until_the_promotion_commits, 2) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *drained = scenario_seed() == 1 ? leader_of(SHARD) : follower();
    struct node *destination = node_without_replica();
    order("DRAIN", drained);
    UNTIL(votes(destination));
    UNTIL(!group_has_pending_config(group_of(leader_of(SHARD), SHARD)));
    EXPECT(count_voters() == 3 && !votes(drained));
}

static bool is_receiving(const struct node *node) {
    return snapshot_streams_progress(node->server->streams, SHARD).receiving;
}

SCENARIO(a_snapshot_that_restores_the_quorum_preempts_a_move) {
    thresholds_minimize();
    bootstrap_placed((struct cluster_options){.n_nodes = 4, .trailing_entries = 1});
    struct node *leader = leader_of(SHARD);
    struct node *lagging = follower();
    struct node *drained = find_node(true, leader->id, lagging->id);
    struct node *destination = node_without_replica();
    struct conn *conn = connect_to_shard(leader, SHARD);
    leader->server->local.config->move_rate = THRESHOLD(SNAPSHOT_CHUNK) / 5;
    starved = lagging->id;
    lose_messages(is_for_destination);
    run_for_ms(11 * cluster_options()->election_ms); /* The leader stops retaining its log. */
    node_kill(lagging, false);
    for (unsigned i = 0; i < 40; i++) {
        static const uint8_t value[20000];
        conn_send_value(conn, slice_make(value, sizeof value), "SET large");
        EXPECT_NEXT("OK", conn);
    }
    order("DRAIN", drained);
    UNTIL(is_receiving(destination));
    node_start(lagging);
    lose_messages(NULL);
    run_for_ms(2000);
    EXPECT(is_receiving(destination));
    node_kill(drained, false);
    UNTIL(shards_get(lagging->server->shards, SHARD)->stats.snapshots_installed > 0);
    EXPECT_OF("OK", conn, "SET a 1");
    EXPECT(shards_get(destination->server->shards, SHARD)->stats.snapshots_installed == 0);
}

SCENARIO(a_corrupt_database_that_has_moved_is_deleted_without_a_rebuild) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4, .repair_after_ms = 2000});
    struct node *node = follower();
    EXPECT_OF("OK", connect_to_shard(node, SHARD), "SET a 1");
    node_stop(node);
    UNTIL(node->state == NODE_DOWN);
    order("DRAIN", node);
    UNTIL(member_presence(group_of(leader_of(SHARD), SHARD), node->id) == ABSENT);
    inode_corrupt(disk_find(node->host->disk, "/data/shard-1.db"), 0, 1);
    node->may_have_bit_rot = true;
    node_start(node);
    UNTIL(node->server != NULL);
    const struct shard *replica = shards_get(node->server->shards, SHARD);
    UNTIL(!shard_has_data(replica));
    EXPECT(replica->stats.corruptions == 1 && replica->stats.rebuilds == 0);
    EXPECT_OF("1", connect_to_shard(node, SHARD), "GET a");
}

/* --- readiness -------------------------------------------------------------------------------- */

static bool can_serve(const struct node *node) {
    return readiness_can_serve(collector_status(node->server->collector));
}

/* Every node lacks one link, so no node is fitter to lead. */
SCENARIO(readiness_fails_if_only_this_node_cannot_reach_a_leader) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .rebalance = true});
    UNTIL(cluster_leader(0) == 1);
    run_for_ms(1000);
    net_path(1, 3)->cut = net_path(3, 1)->cut = true;
    net_path(2, 4)->cut = net_path(4, 2)->cut = true;
    run_for_ms(12000);
    EXPECT(cluster_leader(0) == 1 && can_serve(cluster_node(2)) && !can_serve(cluster_node(3)));
}

SCENARIO(readiness_holds_while_one_shard_loses_its_quorum) {
    bootstrap_placed((struct cluster_options){.n_nodes = 6, .n_shards = 4});
    run_for_ms(2000);
    struct node *far = node_without_replica();
    node_kill(follower(), true);
    node_kill(leader_of(SHARD), true);
    for (unsigned i = 0; i < 100; i++) {
        run_for_ms(100);
        EXPECT(can_serve(far));
    }
    EXPECT(!far->ready);
}

/* --- replacements and removals ---------------------------------------------------------------- */

static void lose_disk(struct node *node) {
    node_kill(node, false);
    disk_wipe(node->host->disk);
    invariants_forget_node(node);
    sim_placement_note_removal(node);
    node->joins = true;
}

/* The second seed uses a placement map. */
SCENARIO_SEEDS(two_of_five_voters_are_replaced_while_both_are_down, 2) {
    bootstrap_cluster((struct cluster_options){
        .n_nodes = 5, .n_shards = 2, .replicas = scenario_seed() == 2 ? 5 : 0});
    settle_levels();
    UNTIL(sim_placement_is_optimal());
    run_for_ms(2000);
    EXPECT_OF("OK", connect_to_shard(cluster_node(1), SHARD), "SET a 1");
    lose_disk(cluster_node(4));
    lose_disk(cluster_node(5));
    run_for_ms(1000);
    order("REPLACE", cluster_node(4));
    order("REPLACE", cluster_node(5));
    UNTIL(count_voters() == 3);
    node_start(cluster_node(4));
    node_start(cluster_node(5));
    UNTIL(count_voters() == 5 && cluster_has_all_voters());
    EXPECT_OF("1", connect_to_shard(cluster_node(5), SHARD), "GET a");
}

SCENARIO(adding_a_wiped_node_is_refused_unless_it_is_being_replaced) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    lose_disk(cluster_node(4));
    node_start(cluster_node(4));
    run_for_ms(2000);
    EXPECT(strstr(call_node(1, "CLUSTER ADD 4"), "[directory_mismatch") != NULL);
    EXPECT_ANSWER("OK", 1, "CLUSTER REPLACE 4");
    EXPECT_ANSWER("OK", 1, "CLUSTER ADD 4");
    UNTIL(sim_placement_is_optimal());
}

/* The second seed uses a placement map. */
SCENARIO_SEEDS(a_departing_node_redirects_only_cluster_mode_clients, 2) {
    bootstrap_cluster((struct cluster_options){
        .n_nodes = 4, .n_shards = 2, .replicas = scenario_seed() == 2 ? 3 : 0});
    settle_levels();
    UNTIL(sim_placement_is_optimal());
    struct node *removed = leader_of(SHARD);
    struct node *other = follower();
    struct conn *conn = connect_to_shard(removed, SHARD);
    struct conn *standalone = connect_to_shard(removed, SHARD);
    conn_send(conn, "CLUSTER SLOTS");
    (void)conn_next_reply(conn);
    char host[16];
    snprintf(host, sizeof host, "10.0.0.%u", removed->id);
    remove_via_node(other, removed);
    const char *answer;
    do {
        EXPECT(member_presence(group_of(other, 0), removed->id) != ABSENT);
        run_for_ms(20);
        conn_send(conn, "SET a 1");
        answer = conn_next_reply(conn);
    } while (strcmp(answer, "OK") == 0);
    EXPECT(text_starts_with(answer, "MOVED") && strstr(answer, host) == NULL);
    conn_send(standalone, "GET a");
    EXPECT(!text_starts_with(conn_next_reply(standalone), "MOVED"));
    UNTIL(member_presence(group_of(other, 0), removed->id) == ABSENT);
    run_for_ms(3000);
    conn_send(conn, "GET a");
    EXPECT(text_starts_with(conn_next_reply(conn), "MOVED"));
    EXPECT(strstr(call_node(removed->id, "CLUSTER SLOTS"), host) == NULL);
    EXPECT(strstr(call_node(other->id, "CLUSTER SLOTS"), host) == NULL);
}

/* --- deleted replicas ------------------------------------------------------------------------- */

/* Matches all appends except the one that starts the shard's log. */
static bool is_later_entries(unsigned from, unsigned to, const struct peer_message *message) {
    struct raft_wire wire;
    (void)from;
    return to == starved && message->group == SHARD && message->type == PEER_MESSAGE_APPEND &&
           raft_wire_decode(message->type, message->header, &wire) && wire.append.n > 0 &&
           wire.append.prev_index > 0;
}

/* The stale node's configuration has three voters, including the deleted replica. */
SCENARIO_SEEDS(an_emptied_replica_elects_nobody_who_lacks_what_it_had, 2) {
    bootstrap_placed((struct cluster_options){.n_nodes = 5, .repair_after_ms = 2000});
    struct node *old = follower();
    struct node *emptied = find_node(true, leader_of(SHARD)->id, old->id);
    node_kill(old, false);
    UNTIL(!votes(old));
    struct node *last = find_node(false, 0, 0);
    EXPECT_OF("OK", connect_to_shard(last, SHARD), "SET a 1");
    order("DRAIN", emptied);
    UNTIL(!shard_has_data(shards_get(emptied->server->shards, SHARD)));
    starved = emptied->id;
    lose_messages(is_later_entries);
    order("ADD", emptied);
    UNTIL(!member_marks(shards_group(leader_of(0)->server->shards, 0), emptied->id).is_drained);
    order("DRAIN", last);
    UNTIL(group_last_index(group_of(emptied, SHARD)) > 0);
    partition_network(bit(old) | bit(emptied));
    node_kill(emptied, false);
    node_start(emptied);
    node_start(old);
    run_for_ms(10000);
    EXPECT(group_elections(group_of(old, SHARD)) > 0);
    EXPECT(group_role(group_of(old, SHARD)) != GROUP_LEADER);
    EXPECT(group_elections(group_of(emptied, SHARD)) == 0);
    lose_messages(NULL);
    partition_network(0);
    UNTIL(sim_placement_is_optimal());
    struct conn *conn = connect_to_shard(emptied, SHARD);
    EXPECT_OF("1", conn, "GET a");
}

SCENARIO_SEEDS(power_fails_while_a_replica_is_given_up, 8) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *drained = follower();
    EXPECT_OF("OK", connect_to_shard(drained, SHARD), "SET a 1");
    UNTIL(shards_get(drained->server->shards, SHARD)->durable.keys == 1);
    order("DRAIN", drained);
    UNTIL(!group_is_started(group_of(drained, SHARD)));
    drained->process->crash_is_power_loss = kernel_random(4) != 0;
    drained->process->die_after_ios = 1 + kernel_random(16);
    UNTIL(drained->state == NODE_DOWN);
    node_start(drained);
    /* The state that the node found at startup may have been only in the page cache. */
    UNTIL(drained->server != NULL && drained->server->local.is_started);
    run_for_ms(20);
    node_kill(drained, true);
    node_start(drained);
    UNTIL(sim_placement_is_optimal());
    order("ADD", drained);
    UNTIL(!member_marks(shards_group(leader_of(0)->server->shards, 0), drained->id).is_drained);
    order("DRAIN", find_node(true, 0, 0));
    UNTIL(votes(drained) && sim_placement_is_optimal() && cluster_has_converged());
}

/* Without the floor in its identity file, the emptied replica could elect a stale leader. */
SCENARIO(a_replica_is_not_deleted_until_its_floor_is_saved) {
    struct inode *obstacle;
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *drained = follower();
    const struct shard *replica = shards_get(drained->server->shards, SHARD);
    EXPECT(disk_create(drained->host->disk, "/data/identity.tmp", true, &obstacle) == 0);
    order("DRAIN", drained);
    UNTIL(!votes(drained));
    run_for_ms(5000);
    EXPECT(shard_has_data(replica));
    EXPECT(disk_unlink(drained->host->disk, "/data/identity.tmp") == 0);
    UNTIL(!shard_has_data(replica));
}

SCENARIO(a_replica_removal_that_fails_is_finished_after_a_restart) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *drained = follower();
    fail_jobs(drained, 1u << JOB_REMOVE_REPLICA);
    drained->process->io_failed = true;
    order("DRAIN", drained);
    UNTIL(drained->state == NODE_DOWN);
    verify_and_start(drained);
    UNTIL(drained->server != NULL && sim_placement_is_optimal() &&
          !shard_has_data(shards_get(drained->server->shards, SHARD)));
}

/* --- write outcomes on a node without a replica ----------------------------------------------- */

static bool is_reply(unsigned from, unsigned to, const struct peer_message *message) {
    struct forward_reply reply;
    (void)from;
    (void)to;
    if (message->type != PEER_MESSAGE_REPLY) {
        return false;
    }
    bool is_of_write = forward_reply_decode(message, &reply) && reply.sequence >> 63 == 0;
    result_free(&reply.result);
    return is_of_write;
}

static bool is_forward(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_FORWARD;
}

/* Sends an INCR through a node without a replica, and drops the selected messages. */
static struct conn *write_losing(message_drop_filter_fn is_lost, uint64_t request_timeout_ms) {
    bootstrap_placed(
        (struct cluster_options){.n_nodes = 5, .request_timeout_ms = request_timeout_ms});
    struct conn *conn = connect_to_shard(node_without_replica(), SHARD);
    EXPECT_OF("1", conn, "INCR a");
    lose_messages(is_lost);
    conn_send(conn, "INCR a");
    run_for_ms(200);
    EXPECT(conn_unread_replies(conn) == 0);
    lose_messages(NULL);
    return conn;
}

SCENARIO(a_far_write_whose_answer_died_with_its_leader_is_recalled) {
    struct conn *conn = write_losing(is_reply, 0);
    node_kill(leader_of(SHARD), true);
    EXPECT_NEXT("2", conn);
    EXPECT_OF("2", conn, "GET a");
}

SCENARIO(a_far_write_whose_answer_is_lost_is_recalled_behind_a_fence) {
    struct conn *conn = write_losing(is_reply, 0);
    EXPECT_NEXT("2", conn);
    EXPECT_OF("2", conn, "GET a");
}

SCENARIO(a_far_write_that_never_arrived_is_sent_again) {
    struct conn *conn = write_losing(is_forward, 0);
    EXPECT_NEXT("2", conn);
    lose_messages(is_forward);
    conn_send(conn, "INCR a");
    run_for_ms(200);
    node_kill(leader_of(SHARD), true);
    lose_messages(NULL);
    EXPECT_NEXT("3", conn);
    EXPECT_OF("3", conn, "GET a");
}

/* A graceful stop flushes, so the next start does not replay the entry. */
SCENARIO(a_far_write_that_no_replica_remembers_is_uncertain) {
    struct node *voters[3];
    struct conn *conn = write_losing(is_reply, 30000);
    voters[0] = leader_of(SHARD);
    voters[1] = follower();
    voters[2] = find_node(true, voters[0]->id, voters[1]->id);
    partition_network(bit(voters[0]) | bit(voters[1]) | bit(voters[2]));
    for (unsigned i = 0; i < 3; i++) {
        node_stop(voters[i]);
        UNTIL(voters[i]->state == NODE_DOWN);
        node_start(voters[i]);
    }
    uint64_t since_ns = kernel_now();
    partition_network(0);
    EXPECT(text_starts_with(conn_next_reply(conn), "UNCERTAIN") &&
           kernel_now() < since_ns + 15 * SIM_S);
    EXPECT_OF("2", conn, "GET a");
}

static bool is_for_starved(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)message;
    return to == starved;
}

static int64_t length_of_jobs(struct conn *conn) {
    conn_send(conn, "LLEN jobs");
    return strtoll(conn_next_reply(conn), NULL, 10);
}

/* The gateway is the leader, a follower or a node without a replica. During its partition, the log
 * is truncated, the cached outcomes expire, and another gateway pops several megabytes. The other
 * nodes also restart. The later seeds stay at the previous feature level. */
SCENARIO_SEEDS(a_pop_in_flight_is_put_back_after_a_long_partition, 9) {
    static const uint8_t value[8 * KIB];
    bootstrap_placed((struct cluster_options){.n_nodes = 4,
                                              .snapshot_log_bytes = 64 * KIB,
                                              .trailing_entries = 64,
                                              .upgrades = scenario_seed() > 6});
    run_for_ms(3000);
    struct node *const gateways[] = {leader_of(SHARD), follower(), node_without_replica()};
    struct node *gateway = gateways[scenario_seed() % 3];
    bool has_replica = votes(gateway);
    struct conn *worker = connect_to_shard(gateway, SHARD);
    struct conn *other = connect_to_shard(find_node(true, gateway->id, gateways[0]->id), SHARD);
    EXPECT_OF("3", worker, "RPUSH jobs a b c");
    EXPECT_OF("[jobs, a]", worker, "BLPOP jobs 0"); /* The next pop needs no probe. */
    starved = gateway->id;
    lose_messages(is_for_starved);
    conn_send(worker, "BLPOP jobs 0");
    run_for_ms(100);
    partition_network(bit(gateway));
    lose_messages(NULL);
    EXPECT_NEXT("gone", worker);
    EXPECT_OF("[c]", other, "LRANGE jobs 0 -1");
    for (unsigned i = 0; i < 300; i++) {
        conn_send_value(other, slice_make(value, sizeof value), "RPUSH busy");
        EXPECT_NEXT("1", other);
        conn_send(other, "BLPOP busy 0");
        EXPECT(text_starts_with(conn_next_reply(other), "[busy"));
    }
    for (unsigned id = 1; id <= 4; id++) {
        if (id != gateway->id) {
            node_kill(cluster_node(id), true);
            node_start(cluster_node(id));
        }
    }
    run_for_ms(45000);
    other = connect_to_shard(other_node(gateway->id, 0), SHARD);
    partition_network(0);
    UNTIL(length_of_jobs(other) == 2);
    UNTIL(!has_replica ||
          shards_get(gateway->server->shards, SHARD)->stats.snapshots_installed > 0);

    /* Results that arrive again must not be put back again. */
    partition_network(bit(gateway));
    run_for_ms(10000);
    partition_network(0);
    run_for_ms(10000);
    EXPECT_OF("[b, c]", other, "LRANGE jobs 0 -1");
}

/* Even seeds use a pop without a receipt, which only its result can save. */
SCENARIO_SEEDS(a_large_pop_without_a_replica_survives_an_election, 4) {
    static const uint8_t value[700 * KIB];
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    settle_levels();
    struct node *gateway = node_without_replica();
    struct conn *worker = connect_to_shard(gateway, SHARD);
    struct conn *other = connect_to_shard(follower(), SHARD);
    EXPECT_OF("1", worker, "RPUSH jobs a");
    for (unsigned i = 0; i < 2; i++) {
        conn_send_value(worker, slice_make(value, sizeof value), "RPUSH jobs");
        EXPECT_NEXT(i == 0 ? "2" : "3", worker);
    }
    EXPECT_OF("[jobs, a]", worker, "BLPOP jobs 0");
    starved = gateway->id;
    lose_messages(is_for_starved);
    conn_send(worker, "%s 1 jobs LEFT COUNT 2", scenario_seed() % 2 == 0 ? "LMPOP" : "BLMPOP 0");
    UNTIL(length_of_jobs(other) == 0);
    node_kill(leader_of(SHARD), false);
    lose_messages(NULL);
    EXPECT(text_starts_with(conn_next_reply(worker), "[jobs, "));
    EXPECT_OF("0", worker, "LLEN jobs");
}

/* --- reads and the change feed on a node without a replica ------------------------------------ */

SCENARIO(a_far_session_read_is_not_overtaken_when_its_answer_is_lost) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct conn *writer = connect_to_shard(leader_of(SHARD), SHARD);
    struct conn *reader = connect_to_shard(node_without_replica(), SHARD);
    EXPECT_OF("OK", writer, "SET a 1");
    EXPECT_OF("OK", reader, "CONSISTENCY SESSION");
    for (unsigned i = 0; i < 8; i++) {
        EXPECT_OF("1", reader, "GET a"); /* This allows the connection several reads in flight. */
    }
    lose_messages(is_reply);
    conn_send(reader, "GET a");
    run_for_ms(50);
    lose_messages(NULL);
    conn_send(reader, "GET a");
    run_for_ms(50);
    EXPECT_OF("OK", writer, "SET a 2");
    EXPECT_NEXT("2", reader);
    EXPECT_NEXT("2", reader);
}

static bool is_later_reply(unsigned from, unsigned to, const struct peer_message *message) {
    static unsigned n_replies;
    return from == starved && is_reply(from, to, message) && n_replies++ > 0;
}

SCENARIO(a_far_session_read_that_is_resent_to_a_lagging_replica_does_not_go_back) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4, .request_timeout_ms = 30000});
    const struct router *router = node_without_replica()->server->router;
    struct node *nearest = cluster_node((unsigned)router_nearest_replica(router, SHARD, 0));
    struct node *lagging = cluster_node((unsigned)router_nearest_replica(router, SHARD, 1));
    struct conn *writer = connect_to_shard(nearest, SHARD);
    struct conn *reader = connect_to_shard(node_without_replica(), SHARD);
    EXPECT_OF("OK", writer, "SET a 1");
    EXPECT_OF("OK", reader, "CONSISTENCY SESSION");
    for (unsigned i = 0; i < 8; i++) {
        EXPECT_OF("1", reader, "GET a");
    }
    run_for_ms(200);
    hold_entries(lagging, true);
    EXPECT_OF("OK", writer, "SET a 2");
    starved = nearest->id;
    lose_messages(is_later_reply);
    conn_send(reader, "GET a");
    conn_send(reader, "GET a");
    EXPECT_NEXT("2", reader);
    run_for_ms(3000);
    hold_entries(lagging, false);
    lose_messages(NULL);
    EXPECT_NEXT("2", reader);
}

SCENARIO(the_way_from_a_far_replica_counts_as_age) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *far = node_without_replica();
    struct conn *conn = connect_to_shard(far, SHARD);
    EXPECT_OF("OK", conn, "SET a 1");
    EXPECT_OF("OK", conn, "CONSISTENCY EVENTUAL MAXSTALE 300");
    EXPECT_OF("1", conn, "GET a");
    for (unsigned i = 1; i <= 4; i++) {
        net_path(i, far->id)->propagation_ns = 400 * SIM_MS;
    }
    conn_send(conn, "GET a");
    EXPECT(text_starts_with(conn_next_reply(conn), "STALE"));
    EXPECT_OF("OK", conn, "CONSISTENCY EVENTUAL");
    EXPECT_OF("1", conn, "GET a");
}

static void expect_event(struct conn *watcher, const char *key) {
    char end[32];
    const char *event;
    do {
        event = conn_next_reply(watcher);
    } while (strstr(event, "progress") != NULL);
    snprintf(end, sizeof end, "set, %s]", key);
    if (strstr(event, end) == NULL) {
        sim_fail("EXPECTED the event of %s, not %s", key, event);
    }
}

SCENARIO_SEEDS(a_watch_goes_on_while_its_shard_comes_and_goes, 2) {
    bootstrap_placed((struct cluster_options){.n_nodes = 4});
    struct node *node = node_without_replica();
    struct conn *writer = connect_to_shard(node, SHARD);
    struct conn *watcher = connect_to_shard(node, SHARD);
    unsigned long long index = group_commit_index(group_of(leader_of(SHARD), SHARD));
    EXPECT_OF("OK", writer, "SET before 1");
    conn_send(watcher, "WATCHKEYS b FROM %llu", index);
    EXPECT(text_starts_with(conn_next_reply(watcher), "[watchkeys, b, "));
    expect_event(watcher, "before");
    struct node *other = leader_of(SHARD);
    unsigned n = 0;
    for (unsigned round = 0; round < 2; round++) {
        if (round == 1) {
            order("ADD", other);
        }
        order("DRAIN", round == 0 ? other : node);
        for (unsigned calm = 0; calm < 20; calm = votes(node) == (round == 0) ? calm + 1 : 0) {
            char key[16];
            snprintf(key, sizeof key, "b%u", n++);
            EXPECT_OF("OK", writer, "SET %s 1", key);
            expect_event(watcher, key);
            run_for_ms(100);
            EXPECT(n < 1000);
        }
    }
}
