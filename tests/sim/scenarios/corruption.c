/* Replicas with corrupt files are quarantined and rebuilt, and clients do not notice. */
#include <stdio.h>
#include <string.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/held.h"
#include "tests/sim/scenario.h"
#include "tests/sim/splits.h"
#include "tests/sim/upgrades.h"

#define COLD "a-value-that-nobody-reads"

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
    struct talk *talk = talk_to(node);
    talk_send_value(talk, slice_make(value, size), command);
    EXPECT_NEXT("OK", talk);
}

/* Leaves the keys `cold` and `other` in different blocks, in no cache, and in no log. */
static void found_with_cold_data(struct cluster_options options) {
    options.snapshot_log_bytes = 64 * KIB;
    options.trailing_entries = 2;
    found_cluster(options);
    settle_levels();
    EXPECT_ANSWER("OK", 1, "MSET cold " COLD " other intact");
    write_large(1, "SET gap1", 3500);
    write_large(1, "SET gap2", 3500);
    write_large(1, "SET large", 70000);
    run_for_ms(1000);
    for (unsigned id = 1; id <= options.n_nodes; id++) {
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
        if (begins(names->items[i].path, prefix) && inode->size > 0) {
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
    while ((inode = find_text(node, "/data/shard-0.db-rows-", COLD, &offset)) != NULL) {
        inode_corrupt(inode, offset, 'a' ^ 'A');
    }
    EXPECT(has_corrupt_file(node, "/data/shard-"));
    node->is_rotten = true;
}

static void restart_with_corrupt_database(struct node *node) {
    stop(node);
    inode_corrupt(disk_find(node->host->disk, "/data/shard-0.db"), 0, 1);
    node->is_rotten = true;
    start(node);
}

static struct talk *talk_eventual(const struct node *node) {
    struct talk *talk = talk_to(node->id);
    EXPECT_OF("OK", talk, "CONSISTENCY EVENTUAL");
    return talk;
}

static void expect_rebuilt(const struct node *node, const char *value) {
    UNTIL(replica_of(node)->stats.rebuilds == 1);
    settle_cluster();
    EXPECT_OF(value, talk_eventual(node), "GET cold");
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

SCENARIO_SEEDS(a_read_of_a_corrupt_leader_is_answered_by_its_successor, 2) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    corrupt_cold_key(leader);
    EXPECT_ANSWER(COLD, scenario_seed() == 1 ? leader->id : other_node(leader->id, 0)->id,
                  "GET cold");
    EXPECT(leader_of(0) != leader);
    expect_rebuilt(leader, COLD);
    EXPECT(has_corrupt_file(leader, "/data/quarantine/"));
}

SCENARIO_SEEDS(a_write_that_halts_a_corrupt_leader_gets_its_result, 2) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    corrupt_cold_key(leader);
    struct talk *talk = talk_to(scenario_seed() == 1 ? leader->id : other_node(leader->id, 0)->id);
    talk_send(talk, "INCR zounter");
    talk_send(talk, "APPEND cold !");
    talk_send(talk, "INCR zounter");
    EXPECT_NEXT("1", talk);
    EXPECT_NEXT("26", talk);
    EXPECT_NEXT("2", talk);
    expect_rebuilt(leader, COLD "!");
}

SCENARIO(a_compaction_of_a_corrupt_file_leads_to_a_rebuild) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    corrupt_cold_key(node);
    for (unsigned i = 0; i < 40 && replica_of(node)->stats.corruptions == 0; i++) {
        write_large(node->id, "SET a", 70000);
        write_large(node->id, "SET z", 3000);
        run_for_ms(100);
    }
    expect_rebuilt(node, COLD);
}

SCENARIO(a_corrupt_replica_still_votes_and_forwards_requests) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *node = other_node(leader->id, 0);
    lose_messages(is_snapshot);
    corrupt_cold_key(node);
    EXPECT_OF(COLD, talk_eventual(node), "GET cold");
    run_for_ms(200);
    EXPECT_ANSWER("1", node->id, "INCR n");
    node_kill(leader, true);
    EXPECT_ANSWER("2", node->id, "INCR n");
    EXPECT(shard_is_quarantined(replica_of(node)) && leader_of(0) != node);
    lose_messages(NULL);
    start(leader);
    expect_rebuilt(node, COLD);
}

SCENARIO(a_corrupt_replica_passes_on_the_entries_that_only_it_has) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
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
    EXPECT_ANSWER(COLD "!", node->id, "GET cold");
}

/* With the second seed, the rebuild has to restore the quorum. */
SCENARIO_SEEDS(the_log_of_a_corrupt_replica_that_has_halted_is_bounded, 2) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *node = other_node(leader->id, 0);
    lose_messages(is_snapshot);
    corrupt_cold_key(node);
    EXPECT_ANSWER("26", leader->id, "APPEND cold !");
    UNTIL(shard_is_halted(replica_of(node)));
    for (unsigned i = 0; i < 12; i++) {
        write_large(leader->id, "SET z", 70000);
        run_for_ms(100);
    }
    EXPECT(log_group_bytes(shards_log(node->server->shards), 0) < 500 * KIB);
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
    found_with_cold_data((struct cluster_options){.n_nodes = n});
    for (unsigned id = 1; id <= n; id++) {
        corrupt_cold_key(cluster_node(id));
    }
    struct talk *talk = talk_to(1);
    talk_send(talk, "GET cold");
    talk_send(talk, "GET other");
    EXPECT(strstr(talk_answer(talk), "no healthy replica") != NULL);
    EXPECT_NEXT("intact", talk);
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
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = cluster_node(2);
    lose_messages(is_rebuild_request);
    restart_with_corrupt_database(node);
    EXPECT_ANSWER("26", node->id, "APPEND cold !");
    EXPECT_OF(COLD "!", talk_eventual(node), "GET cold");
    EXPECT(shard_is_halted(replica_of(node)));
    lose_messages(NULL);
    expect_rebuilt(node, COLD "!");
}

SCENARIO(a_corrupt_database_is_rebuilt_without_a_quorum) {
    found_with_cold_data((struct cluster_options){.n_nodes = 2});
    stop(cluster_node(1));
    restart_with_corrupt_database(cluster_node(2));
    start(cluster_node(1));
    expect_rebuilt(cluster_node(2), COLD);
}

SCENARIO(a_missing_database_counts_as_corrupt) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = cluster_node(2);
    stop(node);
    EXPECT(disk_unlink(node->host->disk, "/data/shard-0.db") == 0);
    node->is_rotten = true;
    start(node);
    expect_rebuilt(node, COLD);
}

SCENARIO(the_rebuild_of_a_corrupt_replica_survives_power_losses) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3, .scrub_interval_ms = 500});
    struct node *node = other_node(leader_of(0)->id, 0);
    unsigned crashes = 0;
    for (bool has_crashed = true; has_crashed; crashes++) {
        corrupt_cold_key(node);
        UNTIL(replica_of(node)->is_replacing);
        node->process->die_by_power = true;
        node->process->die_after_ios = 1 + 9 * crashes;
        UNTIL(node->state == NODE_DOWN || !shard_is_quarantined(replica_of(node)));
        has_crashed = node->state == NODE_DOWN;
        node_kill(node, true);
        start(node);
        UNTIL(!has_corrupt_file(node, "/data/shard-") && !shard_is_quarantined(replica_of(node)));
        settle_cluster();
        EXPECT_OF(COLD, talk_eventual(node), "GET cold");
    }
    const struct status *status = collector_status(node->server->collector);
    run_for_ms(1000);
    EXPECT(crashes > 5 && status->recent_corruptions > 5);
    EXPECT(status->quarantine_bytes > 0 && status->quarantine_bytes <= MIB);
}

SCENARIO(a_corrupt_replica_is_deleted_if_its_replacement_does_not_fit) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    char command[32];
    for (unsigned i = 0; i < 10; i++) {
        snprintf(command, sizeof command, "SET z%u", i);
        write_large(node->id, command, 600000);
    }
    run_for_ms(12000);
    lose_messages(is_rebuild_request);
    corrupt_cold_key(node);
    EXPECT_OF(COLD, talk_eventual(node), "GET cold");
    for (unsigned i = 0; i < 4; i++) { /* The log gives up its spare segments. */
        node->host->disk->capacity = node->host->disk->used + 5 * MIB;
        run_for_ms(1000);
    }
    EXPECT(has_corrupt_file(node, "/data/shard-"));
    lose_messages(NULL);
    UNTIL(disk_find(node->host->disk, "/data/shard-0.db.incoming") != NULL);
    EXPECT(!has_corrupt_file(node, "/data/"));
    /* Unpacking punches holes into the received file, which frees no space on a simulated disk. */
    node->host->disk->capacity += 7 * MIB;
    expect_rebuilt(node, COLD);
}

SCENARIO(both_shards_of_a_split_replace_a_shared_corrupt_file) {
    found_with_cold_data((struct cluster_options){.n_nodes = 3});
    struct node *node = other_node(leader_of(0)->id, 0);
    delay_compactions_after_splits(600 * SIM_S);
    UNTIL(strcmp(ask(1, "CLUSTER ISOLATE default"), "1") == 0);
    UNTIL(splits_are_done());
    settle_cluster();
    corrupt_cold_key(node);
    EXPECT(has_corrupt_file(node, "/data/shard-1"));
    EXPECT_OF(COLD, talk_eventual(node), "GET cold");
    UNTIL(shards_get(node->server->shards, 1)->stats.rebuilds == 1);
    expect_rebuilt(node, COLD);

    /* Only the database of shard 0 knows of this split. */
    restart_with_corrupt_database(node);
    EXPECT_ANSWER(COLD, node->id, "GET cold");
    expect_rebuilt(node, COLD);
}

SCENARIO(a_corrupt_replica_waits_for_a_peer_of_this_release) {
    found_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    EXPECT_ANSWER("OK", 1, "SET cold " COLD);
    struct node *node = cluster_node(1);
    upgrades_heal(); /* Each node now restarts with the new release. */
    restart_with_corrupt_database(node);
    EXPECT_ANSWER(COLD, node->id, "GET cold");
    run_for_ms(3000);
    EXPECT(shard_is_quarantined(replica_of(node)));
    stop(cluster_node(2));
    start(cluster_node(2));
    expect_rebuilt(node, COLD);
}
