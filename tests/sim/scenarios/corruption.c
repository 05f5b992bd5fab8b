/* Replicas with corrupt files are quarantined and rebuilt, and clients do not notice. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "node/metrics/readiness.h"
#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "protocol/health/reason.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/scenario.h"

#define COLD_VALUE "a-value-that-nobody-reads"

static struct shard *replica_of(const struct node *node) {
    return shards_get(node->server->shards, 0);
}

static void stop(struct node *node) {
    node_stop(node);
    UNTIL(node->state == NODE_DOWN);
}

static void start(struct node *node) {
    node_start(node);
    UNTIL(node->server != NULL);
}

static void write_large(unsigned node, const char *command, size_t size) {
    static const uint8_t value[600000];
    struct conn *conn = conn_open(node);
    conn_send_value(conn, slice_make(value, size), command);
    EXPECT_NEXT("OK", conn);
}

/* Leaves the keys `cold` and `other` in different blocks, in no cache, and in no log. */
static void bootstrap_with_cold_data(struct cluster_options options) {
    options.snapshot_log_bytes = 64 * KIB;
    options.trailing_entries = 2;
    bootstrap_cluster(options);
    settle_levels();
    EXPECT_ANSWER("OK", 1, "MSET cold " COLD_VALUE " other intact");
    write_large(1, "SET gap1", 3500);
    write_large(1, "SET gap2", 3500);
    write_large(1, "SET large", 70000);
    run_for_ms(1000);
    for (unsigned id = 1; id <= cluster_options()->n_initial_members; id++) {
        stop(cluster_node(id));
        start(cluster_node(id));
    }
    settle_cluster();
}

/* Returns a file with this prefix that contains the text, or NULL. */
static struct inode *find_text(const struct node *node, const char *prefix, const char *text,
                               uint64_t *offset) {
    const struct disk_names *names = &node->host->disk->names;
    for (size_t i = 0; i < names->n; i++) {
        struct inode *inode = names->items[i].inode;
        if (text_starts_with(names->items[i].path, prefix) && inode->size > 0) {
            const uint8_t *at = memmem(inode_bytes(inode), inode->size, text, strlen(text));
            if (at != NULL) {
                *offset = (uint64_t)(at - inode_bytes(inode));
                return inode;
            }
        }
    }
    return NULL;
}

static bool has_corrupt_file(const struct node *node, const char *prefix) {
    uint64_t offset;
    return find_text(node, prefix, "A-value-that", &offset) != NULL;
}

static void corrupt_cold_key(struct node *node) {
    uint64_t offset;
    struct inode *inode;
    while ((inode = find_text(node, "/data/shard-0.db-rows-", COLD_VALUE, &offset)) != NULL) {
        inode_corrupt(inode, offset, 'a' ^ 'A');
    }
    EXPECT(has_corrupt_file(node, "/data/shard-"));
    node->may_have_bit_rot = true;
}

static void restart_with_corrupt_database(struct node *node) {
    stop(node);
    inode_corrupt(disk_find(node->host->disk, "/data/shard-0.db"), 0, 1);
    node->may_have_bit_rot = true;
    start(node);
}

static struct conn *connect_eventual(const struct node *node) {
    struct conn *conn = conn_open(node->id);
    EXPECT_OF("OK", conn, "CONSISTENCY EVENTUAL");
    return conn;
}

static void expect_rebuilt(const struct node *node, const char *value) {
    UNTIL(replica_of(node)->stats.rebuilds == 1);
    settle_cluster();
    EXPECT_OF(value, connect_eventual(node), "GET cold");
    EXPECT(replica_of(node)->stats.corruptions == 1 && !has_corrupt_file(node, "/data/shard-0"));
}

static bool is_snapshot(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type >= PEER_MESSAGE_SNAPSHOT_FIRST;
}

static bool is_rebuild_request(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REBUILD;
}

/* What /readyz and /readyz?scope=cluster answer. */
static void expect_readiness(const struct node *node, bool can_serve, bool is_ready) {
    run_for_ms(1500);
    EXPECT(readiness_can_serve(collector_status(node->server->collector)) == can_serve);
    EXPECT(readiness_is_ready(collector_status(node->server->collector)) == is_ready);
}

SCENARIO_SEEDS(a_read_of_a_corrupt_leader_is_answered_by_its_successor, 2) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    corrupt_cold_key(leader);
    EXPECT_ANSWER(COLD_VALUE, scenario_seed() == 1 ? leader->id : other_node(leader->id, 0)->id,
                  "GET cold");
    EXPECT(leader_of(0) != leader);
    expect_rebuilt(leader, COLD_VALUE);
    EXPECT(has_corrupt_file(leader, "/data/quarantine/"));
}

SCENARIO_SEEDS(a_write_that_halts_a_corrupt_leader_gets_its_result, 2) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    corrupt_cold_key(leader);
    struct conn *conn =
        conn_open(scenario_seed() == 1 ? leader->id : other_node(leader->id, 0)->id);
    conn_send(conn, "INCR zounter");
    conn_send(conn, "APPEND cold !");
    conn_send(conn, "INCR zounter");
    EXPECT_NEXT("1", conn);
    EXPECT_NEXT("26", conn);
    EXPECT_NEXT("2", conn);
    expect_rebuilt(leader, COLD_VALUE "!");
}

SCENARIO(a_compaction_of_a_corrupt_file_leads_to_a_rebuild) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    corrupt_cold_key(node);
    for (unsigned i = 0; i < 40 && replica_of(node)->stats.corruptions == 0; i++) {
        write_large(node->id, "SET a", 70000);
        write_large(node->id, "SET z", 3000);
        run_for_ms(100);
    }
    expect_rebuilt(node, COLD_VALUE);
}

SCENARIO(a_corrupt_replica_still_votes_and_forwards_requests) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *node = other_node(leader->id, 0);
    lose_messages(is_snapshot);
    corrupt_cold_key(node);
    EXPECT_OF(COLD_VALUE, connect_eventual(node), "GET cold");
    run_for_ms(200);
    expect_readiness(node, true, false);
    struct conn *subscriber = conn_open(node->id);
    EXPECT_OF("[subscribe, c, 1]", subscriber, "SUBSCRIBE c");
    run_for_ms(7000); /* The feed comes from another replica, and does not become stale. */
    EXPECT_ANSWER("1", node->id, "PUBLISH c m");
    EXPECT_NEXT("[message, c, m]", subscriber);
    EXPECT_ANSWER("1", node->id, "INCR n");
    node_kill(leader, true);
    EXPECT_ANSWER("2", node->id, "INCR n");
    EXPECT(shard_is_quarantined(replica_of(node)) && leader_of(0) != node);
    lose_messages(NULL);
    start(leader);
    expect_rebuilt(node, COLD_VALUE);
}

SCENARIO(a_corrupt_replica_passes_on_the_entries_that_only_it_has) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *node = other_node(leader->id, 0);
    struct node *behind = other_node(leader->id, node->id);
    lose_messages(is_rebuild_request);
    stop(behind);
    corrupt_cold_key(node);
    EXPECT_ANSWER("26", leader->id, "APPEND cold !");
    UNTIL(shard_is_halted(replica_of(node)));
    node_kill(leader, true);
    start(behind);
    lose_messages(NULL);
    UNTIL(replica_of(node)->stats.rebuilds == 1);
    EXPECT_ANSWER(COLD_VALUE "!", node->id, "GET cold");
}

/* With the second seed, the rebuild has to restore the quorum. */
SCENARIO_SEEDS(the_log_of_a_corrupt_replica_that_has_halted_is_bounded, 2) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *node = other_node(leader->id, 0);
    /* The limit below counts only new entries, so the node must truncate the old ones first. */
    UNTIL(log_group_bytes(shards_log(node->server->shards), 0) < 10 * KIB);
    lose_messages(is_snapshot);
    corrupt_cold_key(node);
    EXPECT_ANSWER("26", leader->id, "APPEND cold !");
    UNTIL(shard_is_halted(replica_of(node)));
    for (unsigned i = 0; i < 12; i++) {
        write_large(leader->id, "SET z", 70000);
        run_for_ms(100);
    }
    EXPECT(log_group_bytes(shards_log(node->server->shards), 0) < 500 * KIB);
    expect_readiness(node, false, false);
    if (scenario_seed() == 2) {
        node_kill(other_node(leader->id, node->id), true);
        node_kill(leader, true);
        start(leader);
    }
    lose_messages(NULL);
    UNTIL(replica_of(node)->stats.rebuilds == 1);
    EXPECT_ANSWER("27", node->id, "APPEND cold !");
}

SCENARIO_SEEDS(corrupt_files_stay_and_serve_if_no_healthy_copy_exists, 2) {
    unsigned n = scenario_seed() == 1 ? 1 : 3;
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = n});
    for (unsigned id = 1; id <= n; id++) {
        corrupt_cold_key(cluster_node(id));
    }
    struct conn *conn = conn_open(1);
    conn_send(conn, "GET cold");
    conn_send(conn, "GET other");
    EXPECT(strstr(conn_next_reply(conn), "no healthy replica") != NULL);
    EXPECT_NEXT("intact", conn);
    EXPECT_ANSWER("OK", n, "SET z 1");
    run_for_ms(5000);
    /* The corruption is found again after a restart, without a read. */
    stop(cluster_node(1));
    start(cluster_node(1));
    UNTIL(shard_is_quarantined(replica_of(cluster_node(1))));
    for (unsigned id = 1; id <= n; id++) {
        EXPECT(has_corrupt_file(cluster_node(id), "/data/shard-"));
    }
    EXPECT_ANSWER("1", leader_of(0)->id, "GET z");
}

SCENARIO(a_node_with_a_corrupt_database_starts_and_forwards_requests) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = cluster_node(2);
    lose_messages(is_rebuild_request);
    restart_with_corrupt_database(node);
    EXPECT_ANSWER("26", node->id, "APPEND cold !");
    EXPECT_OF(COLD_VALUE "!", connect_eventual(node), "GET cold");
    EXPECT(shard_is_halted(replica_of(node)));
    expect_readiness(node, false, false);
    lose_messages(NULL);
    expect_rebuilt(node, COLD_VALUE "!");
}

SCENARIO(a_corrupt_database_is_rebuilt_without_a_quorum) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 2});
    stop(cluster_node(1));
    restart_with_corrupt_database(cluster_node(2));
    start(cluster_node(1));
    expect_rebuilt(cluster_node(2), COLD_VALUE);
}

static void create_file(void *path) {
    EXPECT(close(fs_open_to_overwrite(path, 0600)) == 0);
}

/* The second seed leaves an empty file. */
SCENARIO_SEEDS(a_missing_database_counts_as_corrupt_and_its_data_files_stay, 2) {
    static const char legacy_file[] = "/data/shard-0.db-rows-0";
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = cluster_node(2);
    run_in_node(node, create_file, (void *)legacy_file);
    run_in_node(node, create_file, (void *)"/data/empty");
    stop(node);
    EXPECT(disk_unlink(node->host->disk, "/data/shard-0.db") == 0);
    if (scenario_seed() == 2) {
        EXPECT(disk_rename(node->host->disk, "/data/empty", "/data/shard-0.db") == 0);
    }
    node->may_have_bit_rot = true;
    lose_messages(is_rebuild_request);
    start(node);
    run_for_ms(1000);
    EXPECT(disk_find(node->host->disk, legacy_file) != NULL);
    lose_messages(NULL);
    expect_rebuilt(node, COLD_VALUE);
}

SCENARIO(the_rebuild_of_a_corrupt_replica_survives_power_losses) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3, .scrub_interval_ms = 500});
    struct node *node = other_node(leader_of(0)->id, 0);
    unsigned crashes = 0;
    for (bool has_crashed = true; has_crashed; crashes++) {
        corrupt_cold_key(node);
        UNTIL(replica_of(node)->is_replacing);
        node->process->crash_is_power_loss = true;
        node->process->die_after_ios = 1 + 9 * crashes;
        UNTIL(node->state == NODE_DOWN || !shard_is_quarantined(replica_of(node)));
        has_crashed = node->state == NODE_DOWN;
        node_kill(node, true);
        start(node);
        UNTIL(!has_corrupt_file(node, "/data/shard-") && !shard_is_quarantined(replica_of(node)));
        settle_cluster();
        EXPECT_OF(COLD_VALUE, connect_eventual(node), "GET cold");
    }
    const struct status *status = collector_status(node->server->collector);
    run_for_ms(1000);
    EXPECT(crashes > 5 && status->recent_corruptions > 5);
    EXPECT(status->quarantine_bytes > 0 && status->quarantine_bytes <= MIB);
}

SCENARIO(a_corrupt_replica_is_deleted_if_its_replacement_does_not_fit) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    char command[32];
    for (unsigned i = 0; i < 10; i++) {
        snprintf(command, sizeof command, "SET z%u", i);
        write_large(node->id, command, 600000);
    }
    run_for_ms(12000);
    lose_messages(is_rebuild_request);
    corrupt_cold_key(node);
    EXPECT_OF(COLD_VALUE, connect_eventual(node), "GET cold");
    for (unsigned i = 0; i < 4; i++) { /* The log gives up its spare segments. */
        node->host->disk->capacity = node->host->disk->used + 5 * MIB;
        run_for_ms(1000);
    }
    /* One healthy copy is not enough. */
    struct node *third = other_node(leader_of(0)->id, node->id);
    stop(third);
    lose_messages(NULL);
    run_for_ms(3000);
    EXPECT(has_corrupt_file(node, "/data/shard-"));
    start(third);
    UNTIL(disk_find(node->host->disk, "/data/shard-0.db.incoming") != NULL);
    EXPECT(!has_corrupt_file(node, "/data/"));
    /* Unpacking punches holes into the received file, which frees no space on a simulated disk. */
    node->host->disk->capacity += 7 * MIB;
    expect_rebuilt(node, COLD_VALUE);
}

SCENARIO(both_shards_of_a_split_replace_a_shared_corrupt_file) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    delay_compactions_after_splits(600 * SIM_S);
    UNTIL(strcmp(call_node(1, "CLUSTER ISOLATE default"), "1") == 0);
    UNTIL(splits_are_done());
    settle_cluster();
    corrupt_cold_key(node);
    EXPECT(has_corrupt_file(node, "/data/shard-1"));
    EXPECT_OF(COLD_VALUE, connect_eventual(node), "GET cold");
    UNTIL(shards_get(node->server->shards, 1)->stats.rebuilds == 1);
    expect_rebuilt(node, COLD_VALUE);

    /* Only the database of shard 0 knows of this split. */
    restart_with_corrupt_database(node);
    EXPECT_ANSWER(COLD_VALUE, node->id, "GET cold");
    expect_rebuilt(node, COLD_VALUE);
}

SCENARIO(a_corrupt_replica_is_rebuilt_during_an_upgrade) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    EXPECT_ANSWER("OK", 1, "SET cold " COLD_VALUE);
    struct node *node = cluster_node(1);
    upgrades_heal(); /* Each node now restarts with the new release. */
    restart_with_corrupt_database(node);
    EXPECT_ANSWER(COLD_VALUE, node->id, "GET cold");
    expect_rebuilt(node, COLD_VALUE);
}

static bool is_split_list_or_snapshot(unsigned from, unsigned to,
                                      const struct peer_message *message) {
    return message->type == PEER_MESSAGE_SPLITS || is_snapshot(from, to, message);
}

SCENARIO(the_log_may_hold_a_child_that_only_a_corrupt_database_lists) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .snapshot_log_bytes = 64 * MIB});
    settle_levels();
    struct node *node = other_node(leader_of(0)->id, 0);
    UNTIL(strcmp(call_node(1, "CLUSTER ISOLATE default"), "1") == 0);
    UNTIL(splits_are_done());
    EXPECT_ANSWER("OK", 1, "SET cold " COLD_VALUE);
    unsigned pinned = 0;
    for (unsigned i = 0; !log_pinned_by(shards_log(node->server->shards), 1, &pinned); i++) {
        write_large(1, "SET z", i < 30 ? 1 : 200000);
    }
    lose_messages(is_split_list_or_snapshot);
    restart_with_corrupt_database(node);
    UNTIL(node->server->local.is_started);
    EXPECT(log_pinned_by(shards_log(node->server->shards), 1, &pinned) && pinned == 1);
    fill_disks(true);
    run_for_ms(1000);
    EXPECT(shards_count(node->server->shards) == 1);
    expect_readiness(node, false, false);
    fill_disks(false);
    lose_messages(NULL);
    expect_rebuilt(node, COLD_VALUE);
}

/* With the second seed no snapshot arrives at first, and the leader has to serve again. */
SCENARIO_SEEDS(a_busy_corrupt_leader_is_rebuilt_from_a_read_replica, 2) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 2, .n_initial_members = 1});
    struct node *leader = cluster_node(1);
    struct node *reader = cluster_node(2);
    reader->listed = true;
    reader->reads = true;
    cluster_reread_files();
    start(reader);
    UNTIL(strcmp(call_node(1, "CLUSTER ADD 2"), "OK") == 0);
    UNTIL(replica_of(reader)->stats.snapshots_installed > 0);
    net_path(2, 1)->propagation_ns = 80 * SIM_MS;
    corrupt_cold_key(leader);
    EXPECT(strstr(call_node(1, "GET cold"), "no healthy replica") != NULL);
    if (scenario_seed() == 2) {
        lose_messages(is_rebuild_request);
        UNTIL(shard_is_bypassed(replica_of(leader)));
        UNTIL(strcmp(call_node(1, "SET z 1"), "OK") == 0);
        lose_messages(NULL);
        run_for_ms(55000);
    }
    struct conn *conn = conn_open(1);
    for (unsigned i = 1; replica_of(leader)->stats.rebuilds == 0; i++) {
        char count[16];
        snprintf(count, sizeof count, "%u", i);
        EXPECT_OF(count, conn, "INCR zounter");
        run_for_ms(50);
        EXPECT(i < 300);
    }
    EXPECT_ANSWER("26", 1, "APPEND cold !");
}

static bool is_request_to_leader(unsigned from, unsigned to, const struct peer_message *message) {
    return is_rebuild_request(from, to, message) && to == cluster_leader(0);
}

SCENARIO(a_follower_rebuilds_a_corrupt_replica_if_the_leader_makes_no_offer) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    lose_messages(is_request_to_leader);
    corrupt_cold_key(node);
    EXPECT_ANSWER("26", node->id, "APPEND cold !");
    expect_rebuilt(node, COLD_VALUE "!");
}

SCENARIO(a_corrupt_database_is_rebuilt_by_a_peer_that_has_flushed_less) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 2});
    struct node *node = leader_of(0);
    struct node *source = other_node(node->id, 0);
    replica_of(source)->options.snapshot_log_bytes = GIB;
    for (unsigned i = 0; i < 6; i++) {
        write_large(node->id, "SET z", 70000);
        run_for_ms(200);
    }
    EXPECT(log_state(shards_log(node->server->shards), 0).first >
           replica_of(source)->durable.applied_index + 1);
    node_kill(source, true);
    restart_with_corrupt_database(node);
    start(source);
    expect_rebuilt(node, COLD_VALUE);
}

static bool is_health_report(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_HEALTH;
}

SCENARIO(a_corrupt_replica_forwards_reads_before_its_peers_have_reported) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    stop(node);
    corrupt_cold_key(node);
    lose_messages(is_health_report);
    start(node);
    settle_cluster();
    struct conn *conn = connect_eventual(node);
    EXPECT_OF(COLD_VALUE, conn, "GET cold");
    run_for_ms(500);
    EXPECT_OF(COLD_VALUE, conn, "GET cold");
    lose_messages(NULL);
    expect_rebuilt(node, COLD_VALUE);
}

/* With the second seed, two of five replicas survive, and both are corrupt. */
SCENARIO_SEEDS(a_corrupt_survivor_serves_eventual_reads_of_its_intact_data, 2) {
    unsigned survivors = scenario_seed();
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 2 * survivors + 1});
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        if (id <= survivors) {
            corrupt_cold_key(cluster_node(id));
        } else {
            node_kill(cluster_node(id), false);
        }
    }
    run_for_ms(2000);
    struct conn *conn = connect_eventual(cluster_node(1));
    for (unsigned i = 0; i < 2; i++) {
        conn_send(conn, "GET cold");
        EXPECT(text_starts_with(conn_next_reply(conn), "STALE"));
        run_for_ms(1500);
        EXPECT_OF("intact", conn, "GET other");
    }
}

SCENARIO(a_corrupt_database_does_not_count_as_a_voter_in_a_replacement) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    lose_messages(is_rebuild_request);
    restart_with_corrupt_database(cluster_node(1));
    run_for_ms(2000);
    EXPECT(reason_of(call_node(1, "CLUSTER REPLACE 2")) == REASON_REMOVAL_NEEDS_REBUILD);
    EXPECT(reason_of(call_node(3, "CLUSTER REMOVE 2")) == REASON_REMOVAL_NEEDS_REBUILD);
    EXPECT(reason_of(call_node(3, "CLUSTER REPLACE 2")) == REASON_REMOVAL_NEEDS_REBUILD);
    EXPECT_ANSWER("OK", 3, "CLUSTER REPLACE 1");
}

SCENARIO(a_node_with_a_corrupt_database_still_refuses_a_peer_that_lost_its_disk) {
    bootstrap_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *wiped = cluster_node(2);
    lose_messages(is_rebuild_request);
    restart_with_corrupt_database(cluster_node(1));
    node_kill(wiped, false);
    disk_wipe(wiped->host->disk);
    invariants_forget_node(wiped);
    wiped->joins = true;
    run_for_ms(1000);
    start(wiped);
    UNTIL(registry_get(cluster_node(1)->server->registry, 2)->refused_directory != 0);
}
