/* What a node answers while it does not know the cluster's feature level, and what a finalization
 * does to the projects. */
#include <string.h>

#include "node/server/server_internal.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/scenario.h"

static void crash_new_cluster(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), true);
    }
}

SCENARIO(level_is_unknown_after_a_crash_of_a_new_cluster) {
    crash_new_cluster();
    node_start(cluster_node(1));
    run_for_ms(1000);
    EXPECT(locator_level(cluster_node(1)->server->locator) == 1);
    EXPECT(text_starts_with(call_node(1, "EVAL return(1) 0"), "NOLEADER"));
    EXPECT(text_starts_with(call_node(1, "PUBLISH channel message"), "NOLEADER"));
}

static void note_unsure(void *data) {
    *(bool *)data = server_status(process_current()->node->server)->is_level_unsure;
}

static bool is_unsure(struct node *node) {
    bool result = false;
    run_in_node(node, note_unsure, &result);
    return result;
}

/* The other nodes may have finalized the upgrade since this node last heard a leader. */
SCENARIO(level_is_unknown_on_a_partitioned_node) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    run_for_ms(3000);
    EXPECT(!is_unsure(cluster_node(1)));
    partition_network(bit(cluster_node(1)));
    run_for_ms(3000);
    EXPECT(is_unsure(cluster_node(1)));
    partition_network(0);
    UNTIL(!is_unsure(cluster_node(1)));
}

static unsigned level_of_node_2(void) {
    return registry_get(cluster_node(1)->server->registry, 2)->handshake.level;
}

static void restart_node_2(uint64_t delay_to_node_1_ms) {
    node_kill(cluster_node(2), false);
    net_path(2, 1)->propagation_ns = delay_to_node_1_ms * SIM_MS;
    node_start(cluster_node(2));
}

/* The HELLO of a process is still on its way when the next one, of another release, has connected.
 */
SCENARIO_SEEDS(late_handshake_of_an_earlier_process_is_not_recorded, 2) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    for (unsigned n_changes = 0; n_changes < 2;) {
        restart_node_2(1500);
        run_for_ms(1800);
        unsigned earlier = cluster_node(2)->release;
        restart_node_2(0);
        run_for_ms(500);
        for (unsigned ms = 0; ms < 2500; ms++) { /* A later handshake would hide the fault. */
            EXPECT(level_of_node_2() == cluster_node(2)->release);
            run_for_ms(1);
        }
        n_changes += cluster_node(2)->release != earlier;
    }
}

/* Returns while a new cluster has a leader but has not proposed any feature level. */
static void interrupt_bootstrap(void) {
    start_cluster((struct cluster_options){.n_nodes = 3});
    UNTIL(cluster_leader(0) != 0);
}

SCENARIO_SEEDS(level_of_a_new_cluster_needs_no_finalization, 2) {
    interrupt_bootstrap();
    unsigned leader = cluster_leader(0);
    struct node *absent = other_node(leader, 0);
    node_kill(absent, false);
    run_for_ms(20000);
    EXPECT(text_starts_with(call_node(leader, "PUBLISH channel message"), "NOLEADER"));
    node_start(absent);
    settle_levels();
    EXPECT_ANSWER("0", leader, "PUBLISH channel message");
}

SCENARIO_SEEDS(level_does_not_hide_the_full_disks_of_a_new_cluster, 2) {
    interrupt_bootstrap();
    for (unsigned id = 1; id <= 3; id++) {
        struct disk *disk = cluster_node(id)->host->disk;
        disk->capacity = disk->used + (scenario_seed() - 1) * MIB;
    }
    run_for_ms(5000);
    const char *health = call_node(1, "CLUSTER HEALTH");
    EXPECT(strstr(health, "disk nearly full") != NULL);
    EXPECT(strstr(health, "unready:starting") == NULL);
}

/* Starts the nodes that are down, after rueidis has asked one that runs for the slot map. */
static void expect_standalone_rueidis(unsigned id) {
    struct conn *conn = conn_open(id);
    EXPECT_OF("OK", conn, "CLIENT SETINFO LIB-NAME rueidis");
    conn_send(conn, "CLUSTER SLOTS");
    run_for_ms(100);
    for (unsigned other = 1; other <= 3; other++) {
        if (cluster_node(other)->state == NODE_DOWN) {
            node_start(cluster_node(other));
        }
    }
    EXPECT(strstr(conn_next_reply(conn), "cluster support disabled") != NULL);
}

SCENARIO_SEEDS(level_of_a_new_cluster_is_awaited_by_rueidis, 2) {
    interrupt_bootstrap();
    expect_standalone_rueidis(cluster_leader(0));
}

SCENARIO_SEEDS(level_of_a_restarted_node_is_awaited_by_rueidis, 2) {
    crash_new_cluster();
    node_start(cluster_node(1));
    run_for_ms(1000);
    expect_standalone_rueidis(1);
}

enum { OLD_PROJECTS = 1000 };

/* Starts a cluster whose nodes are upgraded, and which still has feature level 6. */
static void upgrade_with_projects(void) {
    upgrades_set_level(MACHINE_LEVEL_7);
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    run_for_ms(3000);
    for (unsigned i = 0; i < OLD_PROJECTS; i++) {
        EXPECT_ANSWER("OK", 1, "PROJECT CREATE old%u", i);
    }
    upgrades_heal();
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), false);
        node_start(cluster_node(id));
        settle_cluster();
    }
}

static void finalize(void) {
    UNTIL((upgrades_watch(), upgrades_are_done()));
}

static void expect_own_mode(const char *expected, const char *prefix, unsigned number) {
    const char *field = "cluster_enabled, ";
    const char *value = strstr(call_node(1, "PROJECT LIMITS %s%u", prefix, number), field);
    EXPECT(value != NULL && text_starts_with(value + strlen(field), expected));
}

SCENARIO_SEEDS(level_7_stores_no_mode_in_a_new_cluster, 2) {
    interrupt_bootstrap();
    unsigned leader = cluster_leader(0);
    struct node *absent = other_node(leader, 0);
    node_kill(absent, false);
    EXPECT_ANSWER("OK", leader, "PROJECT CREATE early0");
    node_start(absent);
    settle_levels();
    expect_own_mode("nil", "early", 0);
}

/* The links are slow, so the log always has uncommitted changes and new projects. */
SCENARIO_SEEDS(level_7_overwrites_no_setting_and_misses_no_project, 4) {
    upgrade_with_projects();
    struct node *leader = leader_of(0);
    const struct shard *shard = shards_get(leader->server->shards, 0);
    for (unsigned id = 1; id <= 3; id++) {
        net_path(leader->id, id)->propagation_ns = 30 * SIM_MS;
    }
    struct conn *conn = conn_open(leader->id);
    unsigned n_sent = 0, n_replies = 0;
    for (; shard->state.level < MACHINE_LEVEL_7; n_sent++) {
        EXPECT(n_sent < OLD_PROJECTS);
        for (; conn_unread_replies(conn) > 0; n_replies++) {
            EXPECT_NEXT("OK", conn);
        }
        upgrades_watch();
        conn_send(conn, "PROJECT SET-LIMITS old%u cluster-enabled no", n_sent);
        conn_send(conn, "PROJECT CREATE new%u", n_sent);
        run_for_ms(10);
    }
    unsigned n_before = n_replies / 2; /* projects that were created below level 7 */
    for (; n_replies < 2 * n_sent; n_replies++) {
        EXPECT_NEXT("OK", conn);
    }
    for (unsigned i = 0; i < OLD_PROJECTS; i++) {
        expect_own_mode(i < n_sent ? "no" : "yes", "old", i);
    }
    for (unsigned i = 0; i < n_before; i++) {
        expect_own_mode("yes", "new", i);
    }
}

/* The seed decides how much of the leader's round reaches the other nodes. */
SCENARIO_SEEDS(level_7_keeps_cluster_mode_if_the_leader_crashes, 6) {
    upgrade_with_projects();
    struct node *leader = leader_of(0);
    for (unsigned id = 1; id <= 3; id++) {
        net_path(leader->id, id)->bytes_per_s = MIB;
    }
    UNTIL((upgrades_watch(), shard_proposed_level(shards_get(leader->server->shards, 0)) != 0));
    run_for_ms((scenario_seed() - 1) * 12);
    node_kill(leader, true);
    UNTIL(cluster_leader(0) != 0);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET written meanwhile");
    node_start(leader);
    finalize();
    for (unsigned i = 0; i < OLD_PROJECTS; i++) {
        expect_own_mode("yes", "old", i);
    }
}

SCENARIO_SEEDS(level_7_keeps_cluster_mode_after_full_disks, 2) {
    static const uint8_t value[8 * KIB];
    upgrade_with_projects();
    for (unsigned id = 1; id <= 3; id++) {
        cluster_node(id)->host->disk->capacity = cluster_node(id)->host->disk->used;
    }
    struct conn *conn = conn_open(1);
    do {
        conn_send_value(conn, slice_make(value, sizeof value), "DEL");
    } while (strcmp(conn_next_reply(conn), "0") == 0);
    for (unsigned i = 0; i < 10; i++) {
        upgrades_watch();
        run_for_ms(1000);
    }
    for (unsigned id = 1; id <= 3; id++) {
        cluster_node(id)->host->disk->capacity = 8 * GIB;
    }
    finalize();
    for (unsigned i = 0; i < OLD_PROJECTS; i++) {
        expect_own_mode("yes", "old", i);
    }
}
