/* Leadership leaves a node that is unfit for it, and stays where it is if no node is fitter. */
#include <string.h>

#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

#define EACH_NODE(id) for (unsigned id = 1; (id) <= cluster_options()->n_nodes; (id)++)

static const struct cluster_options three = {.n_nodes = 3, .n_shards = 3, .rebalance = true};

static void start(struct cluster_options options) {
    bootstrap_cluster(options);
    settle_levels();
    for (unsigned i = 0; i < options.n_shards && options.rebalance; i++) {
        UNTIL(cluster_leader(i) == 1 + i);
    }
    run_for_ms(2000);
}

static unsigned count_led(const struct node *node) {
    unsigned n = 0;
    for (unsigned i = 0; i < cluster_shards(); i++) {
        n += cluster_leader(i) == node->id;
    }
    return n;
}

static uint64_t sum_terms(void) {
    uint64_t sum = 0;
    for (unsigned i = 0; i < cluster_shards(); i++) {
        sum += group_term(group_of(leader_of(i), i));
    }
    return sum;
}

/* The key is in the same shard for all nodes, and the node keeps one write in flight. */
static void write_for_ms(unsigned node, uint64_t ms) {
    for (uint64_t end = kernel_now() + ms * SIM_MS; kernel_now() < end; run_for_ms(100)) {
        (void)call_node(node, "INCR a");
    }
}

static bool reports(const struct node *node, const char *field) {
    char zero[64];
    snprintf(zero, sizeof zero, "%s:0\r\n", field);
    const char *info = call_node(node->id, "INFO figures");
    EXPECT(strstr(info, field) != NULL);
    return strstr(info, zero) == NULL;
}

static void set_cut(unsigned a, unsigned b, bool is_cut) {
    net_path(a, b)->cut = net_path(b, a)->cut = is_cut;
}

SCENARIO_SEEDS(a_leader_whose_disk_hangs_yields_within_five_seconds, 3) {
    start(three);
    struct node *hung = cluster_node(scenario_seed());
    unsigned gateway = other_node(hung->id, 0)->id;
    hung->host->disk->faults.holds = true;
    write_for_ms(gateway, 5000);
    EXPECT(count_led(hung) == 0 && reports(hung, "disk_stall_seconds"));
    uint64_t terms = sum_terms();
    write_for_ms(gateway, 30000);
    EXPECT(sum_terms() == terms);

    hung->host->disk->faults.holds = false;
    write_for_ms(gateway, 8000);
    EXPECT(count_led(hung) == 0 && !reports(hung, "disk_stall_seconds"));
    UNTIL(count_led(hung) == 1);
}

/* The successor would need the vote of the old leader, which cannot store one. */
SCENARIO_SEEDS(a_leader_whose_disk_hangs_stays_if_no_successor_can_be_elected, 2) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *hung = leader_of(0);
    struct node *first = other_node(hung->id, 0);
    struct node *second = other_node(hung->id, first->id);
    EXPECT_ANSWER("OK", hung->id, "SET b 1");
    if (scenario_seed() == 1) {
        node_kill(second, false);
    } else {
        set_cut(first->id, second->id, true);
    }
    hung->host->disk->faults.holds = true;
    conn_send(conn_open(hung->id), "SET a 1");
    run_for_ms(20000);
    EXPECT(reports(hung, "disk_stall_seconds") && cluster_leader(0) == hung->id);
    EXPECT_ANSWER("1", first->id, "GET b");
}

/* The hung follower has the whole log of an idle shard, and answers heartbeats. */
SCENARIO_SEEDS(a_stopping_leader_avoids_a_follower_whose_disk_hangs, 2) {
    start((struct cluster_options){.n_nodes = 5, .n_shards = 3, .rebalance = true});
    struct node *hung = cluster_node(3 + scenario_seed());
    hung->host->disk->faults.holds = true;
    write_for_ms(1, 5000);
    for (unsigned i = 0; i < 3; i++) {
        EXPECT(group_peer_space(group_of(leader_of(i), i), hung->id) == GROUP_SPACE_FINE);
        EXPECT(fitness_peer_is_unfit(leader_of(i)->server->fitness, hung->id));
    }
    struct node *stopping = cluster_node(1);
    node_stop(stopping);
    run_for_ms(200);
    EXPECT(cluster_leader(0) != stopping->id && cluster_leader(0) != 0);
}

SCENARIO_SEEDS(leaders_stay_while_all_disks_are_slow, 3) {
    start(three);
    uint64_t terms = sum_terms();
    for (unsigned i = 0; i < 8; i++) {
        EACH_NODE(id) {
            cluster_node(id)->host->disk->faults.holds = true;
        }
        conn_send(conn_open(1), "INCR a");
        run_for_ms(2000 + 2000 * scenario_seed());
        EACH_NODE(id) {
            cluster_node(id)->host->disk->faults.holds = false;
        }
        run_for_ms(300);
    }
    run_for_ms(30000);
    EXPECT(sum_terms() == terms);
}

static void set_sync_ms(const struct node *node, uint64_t ms) {
    node->host->disk->faults.sync_extra_ns = ms * SIM_MS;
}

static void add_no_fault(struct node *leader) {
    (void)leader;
}

static void fill_disk(struct node *leader) {
    leader->host->disk->capacity = leader->host->disk->used;
}

static void hang_disk(struct node *leader) {
    leader->host->disk->faults.holds = true;
}

static void cut_one_link(struct node *leader) {
    set_cut(leader->id, leader->id % cluster_options()->n_nodes + 1, true);
}

static void (*const leader_faults[])(struct node *) = {add_no_fault, hang_disk, fill_disk,
                                                       cut_one_link};

/* Every quorum has a slow disk, so an election would leave the shard without a leader for as long
 * as that lasts. The seeds combine each fault of the leader with each size and speed. The clients
 * then pause, which hides the slowness, and finally the leader yields to repaired nodes. */
SCENARIO_SEEDS(a_leader_yields_only_if_a_quorum_can_vote_in_time, 24) {
    static const unsigned sync_ms[] = {450, 1300, 5000};
    unsigned fault = scenario_seed() % 4, n_nodes = scenario_seed() / 4 % 2 == 0 ? 3 : 5;
    start((struct cluster_options){.n_nodes = n_nodes});
    struct node *leader = leader_of(0);
    unsigned fast = (leader->id + n_nodes - 2) % n_nodes + 1;
    struct conn *conn = conn_open(fast);
    uint64_t term = group_term(group_of(leader, 0));
    for (unsigned i = 0; i <= n_nodes / 2; i++) {
        set_sync_ms(cluster_node((leader->id - 1 + i) % n_nodes + 1),
                    sync_ms[scenario_seed() / 8 % 3]);
    }
    for (unsigned second = 0; second < 60; second++) {
        /* The quicker disks are idle between these writes. */
        if (second < 40 && second % 3 == 0) {
            conn_send(conn, "INCR a");
        }
        if (second == 25) {
            leader_faults[fault](leader);
        }
        run_for_ms(1000);
        EXPECT(group_term(group_of(cluster_node(fast), 0)) == term);
    }
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 0);
    }
    write_for_ms(fast, 15000);
    EXPECT(cluster_leader(0) != 0 && (fault == 0 || cluster_leader(0) != leader->id));
}

/* Elections take several attempts with such disks, but do succeed. */
SCENARIO_SEEDS(a_leader_yields_if_all_disks_are_only_somewhat_slow, 3) {
    start((struct cluster_options){.n_nodes = 3, .n_shards = 1});
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(leader->id);
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 300);
    }
    conn_send(conn, "INCR a");
    run_for_ms(2000);
    leader_faults[scenario_seed()](leader);
    conn_send(conn, "INCR a");
    run_for_ms(20000);
    EXPECT(cluster_leader(0) != leader->id && cluster_leader(0) != 0);
}

/* No client writes afterwards, so no new entry shows that the disks are quick again. */
SCENARIO_SEEDS(one_slow_write_does_not_keep_an_unfit_leader, 2) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 800);
    }
    conn_send(conn_open(leader->id), "INCR a");
    run_for_ms(400);
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 0);
    }
    leader_faults[1 + scenario_seed()](leader);
    run_for_ms(6000);
    EXPECT(cluster_leader(0) != leader->id && cluster_leader(0) != 0);
}

/* Node 1 has paused, and would get shards back. The seeds combine each layout with slow disks in
 * that node, in all others, and everywhere. Only one shard is written, so the others have no lag.
 */
SCENARIO_SEEDS(balancing_starts_no_election_that_slow_disks_would_defeat, 9) {
    static const struct cluster_options layouts[] = {
        {.n_nodes = 3, .n_shards = 4, .rebalance = true},
        {.n_nodes = 5, .n_shards = 6, .rebalance = true},
        {.n_nodes = 3, .n_shards = 6, .replicas = 3, .rebalance = true}};
    unsigned slow = scenario_seed() / 3 % 3;
    bootstrap_cluster(layouts[scenario_seed() % 3]);
    settle_levels();
    run_for_ms(30000);
    process_pause(cluster_node(1)->process, 2 * SIM_S);
    run_for_ms(3000);
    EXPECT(count_led(cluster_node(1)) == 0);
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), slow == 0 || (slow == 1) == (id == 1) ? 900 : 0);
    }
    struct conn *conn = conn_open(2);
    for (unsigned i = 0; i < 10; i++) {
        conn_send(conn, "INCR a");
        run_for_ms(3000);
        for (unsigned shard = 0; shard < cluster_shards(); shard++) {
            EXPECT(cluster_leader(shard) > 1);
        }
    }
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 0);
    }
    write_for_ms(2, 15000);
    EXPECT(count_led(cluster_node(1)) > 0);
}

/* Each sync exceeds the limit only near its end, but writes time out all the time. */
SCENARIO_SEEDS(a_disk_that_stalls_in_every_write_is_reported_without_gaps, 3) {
    start((struct cluster_options){.n_nodes = 3});
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 2000 + 1500 * scenario_seed());
    }
    struct conn *conn = conn_open(1);
    for (unsigned i = 0; i < 40; i++) {
        conn_send(conn, "INCR a");
        run_for_ms(500);
        EACH_NODE(id) {
            EXPECT(i < 8 || reports(cluster_node(id), "disk_stall_seconds"));
        }
    }
    EACH_NODE(id) {
        set_sync_ms(cluster_node(id), 0);
    }
    run_for_ms(8000);
    EACH_NODE(id) {
        EXPECT(!reports(cluster_node(id), "disk_stall_seconds"));
    }
}

SCENARIO(a_leader_that_serves_nothing_yields_despite_a_slow_voter) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *slow = other_node(leader->id, 0);
    struct conn *conn = conn_open(slow->id);
    set_sync_ms(slow, 450);
    hang_disk(leader);
    hold_jobs(leader, true);
    for (unsigned second = 0; second < 15; second++) {
        conn_send(conn, "INCR a");
        run_for_ms(1000);
    }
    EXPECT(cluster_leader(0) != leader->id && cluster_leader(0) != 0);
}

/* Every six seconds, a sync takes over a second on all nodes but `broken`. */
static void write_with_hiccups(const struct node *broken, unsigned n) {
    struct conn *conn = conn_open(other_node(broken != NULL ? broken->id : 0, 0)->id);
    for (unsigned step = 0; step < n; step++) {
        EACH_NODE(id) {
            if (cluster_node(id) != broken) {
                cluster_node(id)->host->disk->faults.holds = step % 60 >= 47;
            }
        }
        conn_send(conn, "INCR a");
        run_for_ms(100);
    }
}

SCENARIO_SEEDS(a_fault_outweighs_the_hiccups_of_all_disks, 3) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct disk *disk = leader->host->disk;
    write_with_hiccups(NULL, 121);
    EXPECT(leader_of(0) == leader);
    if (scenario_seed() == 1) {
        disk->faults.holds = true;
    } else if (scenario_seed() == 2) {
        disk->capacity = disk->used;
    } else {
        set_cut(leader->id, other_node(leader->id, 0)->id, true);
    }
    write_with_hiccups(leader, 46);
    EXPECT(cluster_leader(0) != leader->id && cluster_leader(0) != 0);
}

SCENARIO(no_node_is_unstable_if_all_pause_equally_often) {
    start(three);
    for (unsigned i = 0; i < 24; i++) {
        process_pause(cluster_node(1 + i % 3)->process, 900 * SIM_MS);
        run_for_ms(5000);
        EACH_NODE(id) {
            EXPECT(!reports(cluster_node(id), "unstable_seconds"));
        }
    }
    EXPECT(reports(cluster_node(1), "probation_seconds"));
}

SCENARIO(two_nodes_that_keep_pausing_are_both_unstable) {
    start(three);
    for (unsigned i = 0; i < 8; i++) {
        process_pause(cluster_node(2 + i % 2)->process, 900 * SIM_MS);
        run_for_ms(4000);
    }
    EACH_NODE(id) {
        EXPECT(reports(cluster_node(id), "unstable_seconds") == (id != 1));
    }
}

/* The quorum of the successor depends on the full node, which must not look faultless to it. */
SCENARIO(a_full_node_and_a_node_with_a_cut_link_do_not_trade_a_shard) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *full = leader_of(0);
    struct node *other = other_node(full->id, 0);
    set_cut(other->id, other_node(full->id, other->id)->id, true);
    full->host->disk->capacity = full->host->disk->used;
    run_for_ms(20000);
    uint64_t terms = sum_terms();
    run_for_ms(70000);
    EXPECT(sum_terms() == terms);
}

SCENARIO(a_disk_that_hovers_around_its_limit_is_not_unstable) {
    start(three);
    struct node *node = cluster_node(2);
    for (unsigned i = 0; i < 10; i++) {
        node->host->disk->capacity = i % 2 == 0 ? node->host->disk->used : 8 * GIB;
        run_for_ms(3000);
        EXPECT(!reports(node, "unstable_seconds") && count_led(node) == 0);
    }
    run_for_ms(10000);
    EXPECT(count_led(node) == 1);
}

SCENARIO(leaders_stay_while_all_links_are_slow) {
    start(three);
    uint64_t terms = sum_terms();
    EACH_NODE(from) {
        EACH_NODE(to) {
            net_path(from, to)->propagation_ns = 150 * SIM_MS;
        }
    }
    write_for_ms(1, 30000);
    EXPECT(sum_terms() == terms && !reports(cluster_node(1), "probation_seconds"));
}

SCENARIO(a_leader_yields_if_its_state_machine_hangs_but_not_during_a_long_request) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    hold_jobs(leader, true);
    feign_long_job(leader, true);
    conn_send(conn_open(leader->id), "SET a 1");
    run_for_ms(30000);
    EXPECT(cluster_leader(0) == leader->id);
    feign_long_job(leader, false);
    run_for_ms(6000);
    EXPECT(leader_of(0) != leader && reports(leader, "apply_stall_seconds"));
    EXPECT_ANSWER("1", leader_of(0)->id, "GET a");
}

/* The node with the hung state machine has the longer log, and so wins the election. */
SCENARIO(a_new_leader_yields_at_once_if_its_state_machine_hung_before) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *old = leader_of(0);
    struct node *hung = other_node(old->id, 0);
    struct node *healthy = other_node(old->id, hung->id);
    hold_jobs(hung, true);
    write_for_ms(old->id, 6000);
    EXPECT(!reports(hung, "apply_stall_seconds"));
    set_cut(old->id, healthy->id, true);
    EXPECT_ANSWER("OK", old->id, "SET b 1");
    node_kill(old, false);
    run_for_ms(3000);
    EXPECT(cluster_leader(0) == healthy->id && reports(hung, "apply_stall_seconds"));
}

/* The links deliver a heartbeat often enough to prevent an election, but fall further and further
 * behind. The leader steps down when the replies pause. */
SCENARIO_SEEDS(the_delayed_appends_of_a_deposed_leader_do_not_prevent_an_election, 3) {
    start((struct cluster_options){.n_nodes = 3, .heartbeat_ms = 100, .election_ms = 2000});
    struct node *old = leader_of(0);
    uint64_t terms = sum_terms();
    EACH_NODE(id) {
        net_path(old->id, id)->latency_ns = 150 * SIM_MS;
    }
    run_for_ms(20000);
    EXPECT(sum_terms() == terms);
    EACH_NODE(id) {
        net_path(id, old->id)->cut = id != old->id;
    }
    UNTIL(group_role(group_of(old, 0)) != GROUP_LEADER);
    EACH_NODE(id) {
        net_path(id, old->id)->cut = false;
    }
    run_for_ms(12000);
    EXPECT(cluster_leader(0) != 0);
}

SCENARIO_SEEDS(a_leader_keeps_its_links_to_followers_that_were_merely_paused, 3) {
    start((struct cluster_options){.n_nodes = 3, .heartbeat_ms = 100});
    struct node *old = leader_of(0);
    struct node *first = other_node(old->id, 0);
    struct node *second = other_node(old->id, first->id);
    uint64_t epoch = peers_epoch(old->server->peers, first->id);
    process_pause(first->process, (1 + scenario_seed()) * SIM_S);
    process_pause(second->process, (1 + scenario_seed()) * SIM_S);
    UNTIL(group_role(group_of(old, 0)) != GROUP_LEADER);
    run_for_ms(8000);
    EXPECT(cluster_leader(0) != 0 && peers_epoch(old->server->peers, first->id) == epoch);
}

SCENARIO_SEEDS(the_third_node_leads_while_a_link_is_cut, 3) {
    start(three);
    unsigned third = scenario_seed(), a = third % 3 + 1, b = a % 3 + 1;
    set_cut(a, b, true);
    run_for_ms(6000);
    EXPECT(count_led(cluster_node(third)) == 3);
    uint64_t terms = sum_terms();
    run_for_ms(30000);
    EACH_NODE(id) {
        EXPECT_ANSWER("OK", id, "SET a 1");
    }
    EXPECT(sum_terms() == terms);
    set_cut(a, b, false);
    UNTIL(count_led(cluster_node(third)) == 1);
}

SCENARIO(a_dead_or_restarted_node_makes_no_node_unfit) {
    start(three);
    EACH_NODE(id) {
        node_kill(cluster_node(id), id == 2);
        run_for_ms(id == 2 ? 8000 : 1000);
        node_start(cluster_node(id));
        settle_cluster();
    }
    run_for_ms(2000);
    EACH_NODE(id) {
        EXPECT(!reports(cluster_node(id), "probation_seconds"));
    }
}

/* Returns whether the pause found the node leading. */
static bool pause_for_a_moment(struct node *node, uint64_t period_ms) {
    bool leads = count_led(node) > 0;
    process_pause(node->process, 1500 * SIM_MS);
    run_for_ms(period_ms);
    return leads;
}

SCENARIO_SEEDS(a_node_must_stay_stable_for_longer_after_each_relapse, 2) {
    start(three);
    struct node *unstable = cluster_node(2);
    uint64_t period_ms = scenario_seed() == 1 ? 8000 : 30000;
    unsigned n_outages = 0;
    for (unsigned i = 0; i < 6; i++) {
        n_outages += pause_for_a_moment(unstable, period_ms);
    }
    EXPECT(n_outages == (scenario_seed() == 1 ? 1 : 3));
    EXPECT(reports(unstable, "unstable_seconds") == (scenario_seed() == 1));
    EXPECT(!reports(cluster_node(1), "probation_seconds"));

    /* An operator who has repaired the node need not wait for the end of the probation. */
    run_for_ms(30000);
    EXPECT(count_led(unstable) == 0 && !reports(unstable, "unstable_seconds"));
    EXPECT_ANSWER("OK", 1, "CLUSTER REBALANCE");
    run_for_ms(2000);
    EXPECT(count_led(unstable) == 1);
}

SCENARIO(a_node_on_probation_does_not_keep_the_others_from_balancing) {
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = 5, .n_shards = 10, .replicas = 3, .rebalance = true});
    settle_levels();
    UNTIL((run_for_ms(500), sim_placement_is_optimal()));
    for (unsigned i = 0; i < 5; i++) {
        (void)pause_for_a_moment(cluster_node(2), 5000);
    }
    node_stop(cluster_node(5));
    UNTIL(cluster_node(5)->state == NODE_DOWN);
    node_start(cluster_node(5));
    run_for_ms(20000);
    EXPECT(count_led(cluster_node(2)) == 0 && count_led(cluster_node(5)) >= 2);
}

SCENARIO_SEEDS(a_node_that_loses_packets_loses_its_shards, 3) {
    start(three);
    struct node *lossy = cluster_node(2);
    EACH_NODE(id) {
        net_path(lossy->id, id)->drop = net_path(id, lossy->id)->drop = 0.2;
    }
    write_for_ms(1, 40000);
    for (unsigned i = 0; i < 40; i++) {
        EXPECT(count_led(lossy) == 0);
        run_for_ms(1000);
    }
}
