/* Online recovery of shards that have lost their quorum. */
#include "tests/sim/faults/quorum_loss.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/platform/uv.h"

enum { NODE_1 = 2, NODES_2_3 = 4 | 8 };

static bool has(const char *text, const char *part) {
    return strstr(text, part) != NULL;
}

static void recover_and_replace(unsigned crashes) {
    loss_recover(crashes);
    loss_check_counters();
    loss_restart_lost_nodes();
    loss_replace();
}

static void lead_from(unsigned id, unsigned shard) {
    UNTIL((cluster_transfer(shard, id), run_for_ms(100), leader_of(shard)->id == id));
}

SCENARIO_SEEDS(quorum_loss_is_recovered_despite_crashes, 2) {
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    loss_kill(NODES_2_3);
    recover_and_replace(3);
}

/* The lost nodes are learners now. A follower must not report them as removed too early. */
SCENARIO_SEEDS(quorum_loss_nodes_are_replaced_through_a_follower, 2) {
    loss_start((struct cluster_options){.n_nodes = 4, .n_shards = 2});
    loss_kill(NODES_2_3);
    loss_recover(0);
    run_for_ms(3000);
    struct node *leader = leader_of(0);
    struct node *lost = cluster_node(2);
    uint64_t directory = member_marks(group_of(leader, 0), lost->id).directory;
    struct node *follower = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", follower->id, "CLUSTER REPLACE 2");
    if (scenario_seed() == 2) {
        lost->host->disk = disk_new(lost->host);
        lost->joins = true;
        node_start(lost);
    }
    UNTIL(!change_is_removing_old_dir(changes_current(follower->server->changes), lost->id));
    EXPECT(member_marks(group_of(leader, 0), lost->id).directory != directory);
}

SCENARIO_SEEDS(quorum_loss_is_recovered_while_the_wiped_nodes_run, 3) {
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = 3, .rebalance = true});
    loss_kill(NODES_2_3);
    loss_start_wiped(scenario_seed() % 3 == 0);
    loss_recover(0);
    loss_replace();
    for (unsigned id = 1; id <= 3; id++) {
        lead_from(id, 0);
        loss_write_everywhere();
    }
}

static uint64_t directory_of(unsigned id) {
    return cluster_node(id)->server->local.identity.incarnation;
}

/* Starts the request as if it had arrived before the node learned the old directory. */
static void replace_node_3_early(void *data) {
    const struct server *server = data;
    struct known_peers *known = registry_directories(server->registry);
    uint64_t old = member_marks(shards_group(server->shards, 0), 3).directory;
    struct error error = {0};
    EXPECT(known_peers_set(known, 3, directory_of(3), &error) == ERROR_NONE);
    changes_submit(server->changes, CLUSTER_REPLACE, 3);
    EXPECT(known_peers_set(known, 3, old, &error) == ERROR_NONE);
}

/* Two wiped nodes connect to each other. The first replacement then leads, with an open connection
 * to the second and a request that names the wrong directory. */
SCENARIO_SEEDS(quorum_loss_replacement_that_connected_early_gets_the_log, 2) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    loss_start_wiped(true);
    loss_recover(0);
    EXPECT_ANSWER("OK", 1, "CLUSTER REPLACE 2");
    UNTIL(member_marks(group_of(cluster_node(1), 0), 2).directory == directory_of(2));
    lead_from(2, 0);
    struct node *leader = cluster_node(2);
    EXPECT(registry_is_connected(leader->server->registry, 3));
    run_in_node(leader, replace_node_3_early, leader->server);
    UNTIL(group_commit_index(group_of(cluster_node(3), 0)) > 0);
    EXPECT(leader_of(0) == leader);
}

SCENARIO(quorum_loss_plan_is_void_once_a_node_returns) {
    char plan[64];
    loss_start((struct cluster_options){.n_nodes = 3});
    node_kill(cluster_node(3), false);
    EXPECT(has(loss_plan(1), "[quorum_intact]"));
    node_kill(cluster_node(2), false);
    snprintf(plan, sizeof plan, "%s", loss_plan(1));
    EXPECT(has(call_node(1, "CLUSTER RECOVER CONFIRM 1234"), "[recovery_plan_changed]"));
    node_start(cluster_node(2));
    (void)leader_of(0);
    EXPECT(text_starts_with(loss_confirm(1, plan), "OK"));
    EXPECT(has(loss_outcome(1), "[quorum_intact]"));
    node_start(cluster_node(3));
    UNTIL(cluster_node(3)->server != NULL);
    loss_write_everywhere();
}

SCENARIO(quorum_loss_is_not_assumed_while_a_survivor_reaches_the_others) {
    loss_start((struct cluster_options){.n_nodes = 4});
    for (unsigned id = 3; id <= 4; id++) {
        net_path(1, id)->cut = net_path(id, 1)->cut = true;
    }
    UNTIL((run_for_ms(100), has(call_node(1, "CLUSTER RECOVER PLAN"), "[recovery_partitioned")));
}

SCENARIO(quorum_loss_recovery_needs_level_4) {
    upgrades_set_level(MACHINE_LEVEL_4);
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    EXPECT(has(call_node(1, "CLUSTER RECOVER PLAN"), "[recovery_needs_level"));
}

/* The survivor restarts before its first flush, and cannot apply its log without a quorum. */
SCENARIO(quorum_loss_recovery_finds_the_level_in_the_log) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    loss_use_checks();
    EXPECT_ANSWER("OK", 1, "SET key value");
    run_for_ms(200);
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), false);
    }
    struct node *survivor = cluster_node(1);
    node_start(survivor);
    run_for_ms(3000);
    EXPECT(shards_get(survivor->server->shards, 0)->state.level < MACHINE_LEVEL_4);
    EXPECT(text_starts_with(loss_confirm(1, loss_plan(1)), "OK"));
    EXPECT(text_starts_with(loss_outcome(1), "[state, done"));
    EXPECT_ANSWER("value", 1, "GET key");
}

/* Upgrades the nodes of a cluster with two shards, and leaves the upgrade unfinalized. */
static void start_before_finalization(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_shards = 2, .upgrades = true});
    run_for_ms(3000);
    upgrades_heal();
    for (unsigned id = 1; id <= 3; id++) {
        node_stop(cluster_node(id));
        UNTIL(cluster_node(id)->state == NODE_DOWN);
        node_start(cluster_node(id));
        settle_cluster();
    }
    loss_use_checks();
    lead_from(2, 0);
    lead_from(2, 1);
    EXPECT(locator_level(cluster_node(1)->server->locator) == MACHINE_LEVEL_MAX - 1);
}

/* The survivor knows of the finalization only through an unapplied entry of one of the shards. */
SCENARIO_SEEDS(quorum_loss_recovery_gives_every_shard_the_enabled_level, 2) {
    start_before_finalization();
    loss_stall(NODE_1, 1U << scenario_seed() % 2);
    UNTIL((upgrades_watch(), locator_level(cluster_node(2)->server->locator) == MACHINE_LEVEL_MAX));
    run_for_ms(200);
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    loss_recover(0);
    EXPECT(locator_level(cluster_node(1)->server->locator) == MACHINE_LEVEL_MAX);
}

static bool loses_entries_for_node_1(unsigned from, unsigned to,
                                     const struct peer_message *message) {
    (void)from;
    return to == 1 && message->type == PEER_MESSAGE_APPEND;
}

SCENARIO_SEEDS(quorum_loss_prefers_a_read_replica_that_is_ahead, 2) {
    loss_start((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    lead_from(2, 0);
    lose_messages(loses_entries_for_node_1);
    EXPECT(text_starts_with(loss_ask(2, 0, "SET late kept"), "OK"));
    run_for_ms(100);
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    EXPECT(has(loss_plan(1), "source, replica, node, 4, leader, 1"));
    recover_and_replace(2 * (scenario_seed() - 1));
    EXPECT(text_starts_with(loss_ask(3, 0, "GET late"), "kept"));
}

/* The old majority has time to elect a leader before the survivor's refusal arrives. */
SCENARIO(quorum_loss_fences_an_old_majority_behind_a_slow_link) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    loss_recover(0);
    node_kill(cluster_node(1), true);
    node_start(cluster_node(1));
    run_for_ms(500);
    for (unsigned id = 2; id <= 3; id++) {
        net_path(1, id)->propagation_ns = net_path(id, 1)->propagation_ns = 350 * SIM_MS;
    }
    loss_restart_lost_nodes();
    partition_network(NODE_1); /* Now they know it themselves. */
    loss_restart_lost_nodes();
    EXPECT(cluster_node(2)->refused && cluster_node(3)->refused);
}

static void check_nothing(struct process *process) {
    (void)process;
}

/* Nothing can stop such a majority while it is cut off, but its writes never reach the cluster. */
SCENARIO(quorum_loss_stops_a_partitioned_majority_at_first_contact) {
    loss_start((struct cluster_options){.n_nodes = 3});
    uv_loop_observer = check_nothing;
    partition_network(NODE_1);
    EXPECT(text_starts_with(loss_confirm(1, loss_plan(1)), "OK"));
    EXPECT(text_starts_with(loss_outcome(1), "[state, done"));
    EXPECT(text_starts_with(loss_ask(1, 0, "SET side new"), "OK"));
    EXPECT(text_starts_with(loss_ask(2, 0, "SET side old"), "OK"));
    cluster_node(2)->damaged = cluster_node(3)->damaged = true;
    partition_network(0);
    UNTIL(cluster_node(2)->state == NODE_DOWN && cluster_node(3)->state == NODE_DOWN);
    EXPECT(text_starts_with(loss_ask(1, 0, "GET side"), "new"));
}

static unsigned n_old_appends;

static bool mutes_node_1(unsigned from, unsigned to, const struct peer_message *message) {
    n_old_appends += to == 1 && message->type == PEER_MESSAGE_APPEND;
    EXPECT(from != 1 || (message->type != PEER_MESSAGE_APPEND_RESULT &&
                         message->type != PEER_MESSAGE_VOTE_RESULT));
    return from == 1;
}

SCENARIO(quorum_loss_ignores_unlisted_nodes_that_have_not_seen_the_list) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    loss_recover(0);
    uv_loop_observer = check_nothing;
    /* The list names other directories, as if these two had joined while node 1 was offline. */
    struct fence_list *list = (struct fence_list *)fences_list(cluster_node(1)->server->fences);
    list->directories[0] ^= 2;
    list->directories[1] ^= 2;
    lose_messages(mutes_node_1);
    node_start(cluster_node(2));
    node_start(cluster_node(3));
    UNTIL(n_old_appends > 10);
    EXPECT(text_starts_with(loss_ask(1, 0, "SET side new"), "OK"));
}

SCENARIO(quorum_loss_replacements_can_lead) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    recover_and_replace(0);
    lead_from(2, 0);
    node_kill(cluster_node(1), false);
    EXPECT(text_starts_with(loss_ask(2, 0, "SET key first"), "OK"));
    node_start(cluster_node(1));
    run_for_ms(1000);
    node_kill(cluster_node(3), false);
    EXPECT(text_starts_with(loss_ask(2, 0, "SET key second"), "OK"));
}

static unsigned starved_from;

static bool starves_node_1(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == 1 && (starved_from == 0 ? message->group == 0 : message->group >= starved_from);
}

static void expect_each_project_once(unsigned n_shards) {
    uint64_t projects = 0;
    for (unsigned k = 0; k < cluster_shards(); k++) {
        projects += shards_get(leader_of(k)->server->shards, k)->state.projects;
    }
    EXPECT(cluster_shards() == n_shards && projects == LOSS_PROJECTS);
}

/* With seed 1, shard 0 has missed the split. Otherwise the parent has, and the child has no copy.
 */
SCENARIO_SEEDS(quorum_loss_repairs_a_shard_that_missed_a_split, 3) {
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    lead_from(2, 0);
    lead_from(2, 1);
    starved_from = scenario_seed() > 1;
    lose_messages(starves_node_1);
    EXPECT_ANSWER("2", 2, "CLUSTER SPLIT 1");
    run_for_ms(1000);
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    EXPECT(has(loss_plan(1), starved_from == 0 ? "2, source, replica" : "2, source, parent"));
    recover_and_replace(scenario_seed() == 3 ? 4 : 0);
    expect_each_project_once(3);
}

static bool hides_commit(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_APPEND_RESULT && message->group == 1;
}

SCENARIO(quorum_loss_completes_a_split_at_the_end_of_the_log) {
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    lead_from(2, 1);
    lose_messages(hides_commit);
    EXPECT_ANSWER("2", 2, "CLUSTER SPLIT 1");
    UNTIL(shard_has_proposed_split(shards_get(cluster_node(2)->server->shards, 1)));
    UNTIL(group_last_index(group_of(cluster_node(1), 1)) ==
          group_last_index(group_of(cluster_node(2), 1)));
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    recover_and_replace(0);
    expect_each_project_once(3);
}

static void start_led_by_node_2(unsigned n_shards) {
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = n_shards});
    for (unsigned k = 0; k < n_shards; k++) {
        lead_from(2, k);
    }
}

static void split_through_node_2(unsigned parent, unsigned child) {
    EXPECT(strtoul(call_node(2, "CLUSTER SPLIT %u", parent), NULL, 10) == child);
    run_for_ms(1000);
}

static uint64_t last_heard_index;

static bool ends_root_log(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == 1 && (message->type != PEER_MESSAGE_APPEND || message->group != 0 ||
                       group_last_index(group_of(cluster_node(1), 0)) >= last_heard_index);
}

/* The survivor has applied the plan for the split, but not the entry that reports its index. */
SCENARIO_SEEDS(quorum_loss_finds_a_split_in_the_last_entry_of_shard_0, 2) {
    start_led_by_node_2(2);
    last_heard_index = group_last_index(group_of(cluster_node(2), 0)) + 2;
    lose_messages(ends_root_log);
    split_through_node_2(1, 2);
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    EXPECT(shards_count(cluster_node(1)->server->shards) == 2);
    recover_and_replace(4 * (scenario_seed() - 1));
    expect_each_project_once(3);
}

/* Shard 1 splits, then its child, and then shard 2. Each seed gives the survivor the entries of
 * other shards. Those of shard 2 reveal the first two splits only through the third one's list. */
SCENARIO_SEEDS(quorum_loss_finds_nested_splits_in_unapplied_entries, 8) {
    static const uint64_t heard[] = {1, 4, 1 | 2, 2 | 4};
    start_led_by_node_2(3);
    loss_stall(NODE_1, heard[scenario_seed() % 4]);
    split_through_node_2(1, 3);
    split_through_node_2(3, 4);
    split_through_node_2(2, 5);
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    recover_and_replace(scenario_seed() > 4 ? 3 : 0);
    expect_each_project_once(6);
}

static uint64_t root_split_index;

static bool applies_root_split(const struct job *job) {
    return job->kind == JOB_APPLY && job->shard == 0 &&
           job->apply.entries[0].index >= root_split_index;
}

/* The recovery applies the split of shard 0 together with the news of the next split. */
SCENARIO_SEEDS(quorum_loss_opens_the_child_of_shard_0_behind_a_later_split, 3) {
    start_led_by_node_2(2);
    loss_stall(NODE_1, 1);
    split_through_node_2(0, 2);
    split_through_node_2(1, 3);
    root_split_index = slot_map_find_split(shards_slots(cluster_node(2)->server->shards), 2)->index;
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
    hold_selected_jobs(cluster_node(1), applies_root_split);
    EXPECT(text_starts_with(loss_confirm(1, loss_plan(1)), "OK"));
    run_for_ms(2000);
    hold_selected_jobs(cluster_node(1), NULL);
    EXPECT(text_starts_with(loss_outcome(1), "[state, done"));
    recover_and_replace(0);
    expect_each_project_once(4);
}

static bool is_of_initial_shard(const struct job *job) {
    return job->shard <= 1;
}

/* Both shards keep their quorum, but only the lost node has applied the split. */
SCENARIO(quorum_loss_waits_for_a_parent_that_will_create_its_child) {
    start_led_by_node_2(2);
    hold_selected_jobs(cluster_node(1), is_of_initial_shard);
    hold_selected_jobs(cluster_node(3), is_of_initial_shard);
    split_through_node_2(1, 2);
    loss_kill(bit(cluster_node(2)));
    for (unsigned i = 0; i < 100; i++) {
        run_for_ms(100);
        EXPECT(text_starts_with(call_node(1, "CLUSTER RECOVER PLAN ALLOWEMPTY"), "BUSY"));
    }
    hold_selected_jobs(cluster_node(1), NULL);
    hold_selected_jobs(cluster_node(3), NULL);
    run_for_ms(3000);
    EXPECT(has(loss_plan(1), "[quorum_intact]"));
    loss_check_counters();
}

static unsigned learner_of_shard_1(struct node *leader) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        if (member_presence(group_of(leader, 1), id) == STANDBY) {
            return id;
        }
    }
    return 0;
}

static bool is_snapshot_of_shard_2(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->group == 2 && message->type >= PEER_MESSAGE_SNAPSHOT_FIRST &&
           message->type <= PEER_MESSAGE_SNAPSHOT_LAST;
}

/* The split is planned before the parent has recorded the learner's data directory. */
SCENARIO_SEEDS(quorum_loss_finds_the_child_on_a_new_learner, 3) {
    loss_start((struct cluster_options){.n_nodes = 4, .n_shards = 2, .replicas = 3});
    struct node *leader = leader_of(1);
    unsigned drained = 1;
    while (drained == leader->id || member_presence(group_of(leader, 1), drained) != VOTER) {
        drained++;
    }
    EXPECT_ANSWER("OK", leader->id, "CLUSTER DRAIN %u", drained);
    UNTIL(learner_of_shard_1(leader) != 0);
    unsigned learner = learner_of_shard_1(leader);
    EXPECT(member_marks(group_of(leader, 1), learner).directory == 0);
    lose_messages(is_snapshot_of_shard_2);
    EXPECT_ANSWER("2", leader->id, "CLUSTER SPLIT 1");
    UNTIL(shards_count(leader->server->shards) == 3);
    run_for_ms(200);
    loss_kill((NODE_1 | NODES_2_3 | bit(cluster_node(4))) & ~bit(cluster_node(learner)));
    lose_messages(NULL);
    UNTIL(loss_survivors_are_connected());
    EXPECT(has(loss_plan(learner), "[shard, 2, source, replica"));
    recover_and_replace(0);
    expect_each_project_once(3);
}

/* Every node scans its logs at each step of three splits, and one of them applies no entries. */
SCENARIO_SEEDS(quorum_loss_plans_do_not_disturb_splits, 2) {
    start_led_by_node_2(2);
    hold_entries(cluster_node(1), true);
    for (unsigned child = 2; child <= 4; child++) {
        EXPECT(strtoul(call_node(2, "CLUSTER SPLIT %u", child % 2 * 2), NULL, 10) == child);
        for (unsigned i = 0; i < 150; i++) {
            const char *reply = call_node(1 + i % 3, "CLUSTER RECOVER PLAN ALLOWEMPTY");
            EXPECT(text_starts_with(reply, "BUSY") || has(reply, "[quorum_intact]"));
            run_for_ms(kernel_random(20));
        }
    }
    hold_entries(cluster_node(1), false);
    loss_check_counters();
    loss_write_everywhere();
    expect_each_project_once(5);
}

SCENARIO(quorum_loss_recovery_waits_for_disk_space) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    EXPECT(text_starts_with(loss_confirm(1, loss_plan(1)), "OK"));
    const struct shard *shard = shards_get(cluster_node(1)->server->shards, 0);
    UNTIL(shard->recovery.step != RECOVERY_NONE);
    struct disk *disk = cluster_node(1)->host->disk;
    uint64_t capacity = disk->capacity;
    disk->capacity = 0;
    run_for_ms(3000);
    EXPECT(shard->recovery.step == RECOVERY_REBASING);
    EXPECT(has(call_node(1, "CLUSTER RECOVER STATUS"), "[recovery_needs_space"));
    disk->capacity = capacity;
    EXPECT(text_starts_with(loss_outcome(1), "[state, done"));
    loss_check_counters();
}

/* With seed 2, the disk fills up just before the fences are saved. */
SCENARIO_SEEDS(quorum_loss_recovery_names_a_full_disk, 2) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    struct disk *disk = cluster_node(1)->host->disk;
    uint64_t capacity = disk->capacity;
    if (scenario_seed() == 2) {
        EXPECT(text_starts_with(loss_confirm(1, loss_plan(1)), "OK"));
        UNTIL(!fences_are_enforced(cluster_node(1)->server->fences));
    }
    disk->capacity = 64 * KIB;
    run_for_ms(1000);
    EXPECT(scenario_seed() == 1 || has(loss_outcome(1), "[recovery_needs_space node=1"));
    EXPECT(has(loss_plan(1), "[recovery_needs_space node=1"));
    disk->capacity = capacity;
    run_for_ms(2000);
    recover_and_replace(0);
}

#define COLD_VALUE "a-value-that-nobody-reads"

static void restart(unsigned id) {
    node_stop(cluster_node(id));
    UNTIL(cluster_node(id)->state == NODE_DOWN);
    node_start(cluster_node(id));
    UNTIL(cluster_node(id)->server != NULL);
}

/* Nodes 1 and 4 have the key `cold` in an SSTable of its own. */
static void start_with_cold_key(void) {
    loss_start((struct cluster_options){.n_nodes = 4, .trailing_entries = 4096});
    restart(1);
    restart(4);
    UNTIL(text_starts_with(loss_ask(2, 0, "SET cold " COLD_VALUE), "OK"));
    settle_cluster();
    restart(1);
    restart(4);
    settle_cluster();
    lead_from(2, 0);
}

static void corrupt_cold_key(struct node *node) {
    const struct disk_names *names = &node->host->disk->names;
    for (size_t i = 0; i < names->n; i++) {
        struct inode *inode = names->items[i].inode;
        const uint8_t *at =
            text_starts_with(names->items[i].path, "/data/shard-0.db-rows-") && inode->size > 0
                ? memmem(inode_bytes(inode), inode->size, COLD_VALUE, strlen(COLD_VALUE))
                : NULL;
        if (at != NULL) {
            inode_corrupt(inode, (uint64_t)(at - inode_bytes(inode)), 1);
            node->may_have_bit_rot = true;
        }
    }
    EXPECT(node->may_have_bit_rot);
}

/* With seed 2, the damage happens between the plan and its confirmation. */
SCENARIO_SEEDS(quorum_loss_avoids_a_damaged_candidate, 2) {
    char plan[64];
    start_with_cold_key();
    loss_kill(NODES_2_3);
    if (scenario_seed() == 1) {
        corrupt_cold_key(cluster_node(1));
    }
    snprintf(plan, sizeof plan, "%s", loss_plan(4));
    if (scenario_seed() == 2) {
        corrupt_cold_key(cluster_node(1));
    }
    EXPECT(text_starts_with(loss_confirm(4, plan), "OK"));
    EXPECT(text_starts_with(loss_outcome(4), "[state, done"));
    EXPECT(text_starts_with(loss_ask(1, 0, "GET cold"), COLD_VALUE));
    loss_replace();
}

static bool starves_node_4(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == 4 &&
           (message->type == PEER_MESSAGE_APPEND || (message->type >= PEER_MESSAGE_SNAPSHOT_FIRST &&
                                                     message->type <= PEER_MESSAGE_SNAPSHOT_LAST));
}

SCENARIO_SEEDS(quorum_loss_replays_the_log_of_a_damaged_replica_on_an_older_one, 4) {
    start_with_cold_key();
    lose_messages(starves_node_4);
    for (unsigned i = 0; i < 20; i++) {
        (void)loss_ask(2, 0, "INCR late");
    }
    run_for_ms(200);
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    corrupt_cold_key(cluster_node(1));
    EXPECT(has(loss_plan(1), "source, replayed, node, 1"));
    recover_and_replace((scenario_seed() - 1) % 4);
    EXPECT(text_starts_with(loss_ask(3, 0, "MGET late cold"), "[20, " COLD_VALUE));
}

/* Node 1 has applied the damaged record, so only a replay would read it. With seed 2, node 4 has
 * applied it too, and the replay begins behind it. */
SCENARIO_SEEDS(quorum_loss_replays_no_corrupt_record, 2) {
    bool is_replayed = scenario_seed() == 2;
    start_with_cold_key();
    lose_messages(is_replayed ? NULL : starves_node_4);
    EXPECT(text_starts_with(loss_ask(2, 0, "SET other a-damaged-record"), "OK"));
    EXPECT(text_starts_with(loss_ask(2, 0, "SET other intact"), "OK")); /* before any flush */
    run_for_ms(200);
    lose_messages(starves_node_4);
    EXPECT(text_starts_with(loss_ask(2, 0, "SET late kept"), "OK"));
    run_for_ms(200);
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    restart(1); /* This empties the log's cache. */
    UNTIL(loss_survivors_are_connected());
    corrupt_cold_key(cluster_node(1));
    loss_corrupt_log_record(cluster_node(1), "a-damaged-record");
    const char *plan = loss_plan(1);
    EXPECT(has(plan, is_replayed ? "source, replayed, node, 1" : "source, replica, node, 4"));
    EXPECT(has(plan, "unused_log_index, 0") == is_replayed);
    loss_recover(0);
    EXPECT(text_starts_with(loss_ask(4, 0, "MGET late cold"),
                            is_replayed ? "[kept, " COLD_VALUE : "[nil, " COLD_VALUE));
}

SCENARIO_SEEDS(quorum_loss_recovery_is_repeated_if_its_only_copy_is_damaged, 2) {
    start_with_cold_key();
    loss_kill(NODES_2_3);
    lose_messages(starves_node_4);
    loss_recover(0);
    corrupt_cold_key(cluster_node(1));
    EXPECT(has(loss_ask(1, 0, "GET cold"), "corrupt"));
    run_for_ms(30000); /* A snapshot from before the damage times out. */
    lose_messages(NULL);
    EXPECT(has(loss_plan(1), "source, replica, node, 4"));
    recover_and_replace(0);
    EXPECT(text_starts_with(loss_ask(1, 0, "GET cold"), COLD_VALUE));
}

static void halt_shard_1(void *data) {
    struct node *node = data;
    node->may_have_bit_rot = true;
    shard_quarantine(shards_get(node->server->shards, 1), GROUP_HALTED, "testing", "injected");
}

SCENARIO(quorum_loss_includes_a_shard_whose_replicas_have_all_halted) {
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    partition_network(NODE_1);
    for (unsigned id = 1; id <= 3; id++) {
        uv_loop_signal(cluster_node(id)->process, halt_shard_1, cluster_node(id));
    }
    run_for_ms(10);
    partition_network(0);
    const char *plan = loss_plan(1);
    EXPECT(has(plan, "lost, [], shards, [[shard, 1, source, empty"));
    EXPECT(text_starts_with(loss_confirm(1, plan), "OK"));
    EXPECT(text_starts_with(loss_outcome(1), "[state, done"));
    settle_cluster();
}

static void quarantine_shard_0(void *data) {
    struct node *node = data;
    node->may_have_bit_rot = true;
    shard_quarantine(shards_get(node->server->shards, 0), GROUP_CORRUPT, "testing", "injected");
}

SCENARIO(quorum_loss_uses_a_corrupt_replica_as_the_last_resort) {
    loss_start((struct cluster_options){.n_nodes = 3});
    loss_kill(NODES_2_3);
    run_in_node(cluster_node(1), quarantine_shard_0, cluster_node(1));
    EXPECT(has(loss_plan(1), "source, corrupt_replica"));
    loss_recover(0);
    loss_check_counters();
}

SCENARIO_SEEDS(quorum_loss_is_recovered_once_by_two_coordinators, 2) {
    loss_start((struct cluster_options){.n_nodes = 4});
    loss_kill(NODES_2_3);
    run_for_ms(8000);
    (void)loss_plan(4);
    char plan[64];
    snprintf(plan, sizeof plan, "%s", loss_plan(1));
    EXPECT(text_starts_with(loss_confirm(1, plan), "OK"));
    run_for_ms(kernel_random(300));
    EXPECT(text_starts_with(loss_confirm(4, plan), "OK"));
    bool first_is_done = text_starts_with(loss_outcome(1), "[state, done");
    EXPECT(!text_starts_with(loss_outcome(4), "[state, done") || !first_is_done);
    recover_and_replace(0);
}

SCENARIO_SEEDS(quorum_loss_at_random, 2) {
    EXPECT(loss_run_random() > 0);
}
