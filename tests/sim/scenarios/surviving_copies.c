/* A recovery keeps what the survivors hold, wherever they hold it, and reports the rest as lost. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/machine/persist/recovery.h"
#include "node/offline/offline.h"
#include "node/process/release.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/disaster.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/quorum_loss.h"
#include "tests/sim/faults/upgrades.h"

enum { NODE_1 = 2, NODES_2_3 = 4 | 8 };

static bool has(const char *text, const char *part) {
    return strstr(text, part) != NULL;
}

static void lead_from_node_2(void) {
    for (unsigned k = 0; k < cluster_shards(); k++) {
        UNTIL((cluster_transfer(k, 2), run_for_ms(100), leader_of(k)->id == 2));
    }
}

static void start(unsigned n_nodes, unsigned n_shards) {
    loss_start((struct cluster_options){.n_nodes = n_nodes, .n_shards = n_shards});
    lead_from_node_2();
}

static void split(unsigned parent, unsigned child) {
    EXPECT(strtoul(call_node(2, "CLUSTER SPLIT %u", parent), NULL, 10) == child);
    run_for_ms(1000);
}

static const struct slot_map *slots_of(unsigned id) {
    return shards_slots(cluster_node(id)->server->shards);
}

static unsigned shard_of_project(unsigned id, unsigned project) {
    char name[16];
    snprintf(name, sizeof name, "p%u", project);
    return slot_map_owner(slots_of(id), slot_of(slice_of(name)));
}

static void write_everywhere(const char *command) {
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        EXPECT(text_starts_with(loss_ask(2, i, command), "OK"));
    }
    run_for_ms(200);
}

static void expect_value(unsigned project, const char *command, const char *value) {
    expect_text(value, loss_ask(1, project, command), __FILE__, __LINE__);
}

static uint64_t planned_number(const char *plan, unsigned shard, const char *name) {
    char step[32];
    snprintf(step, sizeof step, "[shard, %u, ", shard);
    EXPECT(has(plan, step));
    return strtoull(strstr(strstr(plan, step), name) + strlen(name) + strlen(", "), NULL, 10);
}

/* --- a replica of an ancestor ----------------------------------------------------------------- */

static void halt_newest_shard(void *data) {
    struct node *node = data;
    struct shards *shards = node->server->shards;
    node->may_have_bit_rot = true;
    shard_quarantine(shards_get(shards, shards_count(shards) - 1), GROUP_HALTED, "testing",
                     "injected");
}

/* Node 4 has the best copy of shard 0, but none of the newest shard, which is its child or its
 * grandchild. Node 1 has those projects only in an unapplied log that includes the SPLIT. */
SCENARIO_SEEDS(a_recovery_takes_a_child_from_an_older_replica_of_its_ancestor, 16) {
    unsigned newest = 1 + scenario_seed() % 2, n_moved = 0;
    start(4, 1);
    loss_stall(NODE_1, 1);
    write_everywhere("SET key logged");
    for (unsigned child = 1; child <= newest; child++) {
        split(child - 1, child);
    }
    loss_stall(NODE_1, 0);
    write_everywhere("SET key later");
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    run_in_node(cluster_node(4), halt_newest_shard, cluster_node(4));
    UNTIL(loss_survivors_are_connected());
    const char *plan = loss_plan(4);
    EXPECT(has(plan, "source, parent, node, 1") && planned_number(plan, 0, "node") == 4);
    EXPECT(text_starts_with(loss_confirm(4, plan), "OK"));
    if (scenario_seed() <= 2) {
        EXPECT(text_starts_with(loss_outcome(4), "[state, done"));
        EXPECT(has(loss_plan(4), "[quorum_intact]"));
    } else {
        cluster_node(1)->process->crash_is_power_loss = kernel_random(2) == 0;
        cluster_node(1)->process->die_after_ios = 1 + kernel_random(150);
        (void)loss_outcome(4);
        node_kill(cluster_node(1), false);
        node_start(cluster_node(1));
        loss_recover(0);
    }
    loss_check_counters();
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        bool has_moved = shard_of_project(4, i) == newest;
        expect_value(i, "GET key", has_moved ? "logged" : "later");
        n_moved += has_moved;
    }
    EXPECT(n_moved > 0 && n_moved < LOSS_PROJECTS);
    loss_replace();
}

/* The survivor hears only shard 0, which tells it the index of the split. */
SCENARIO(a_recovery_reports_the_entries_before_a_split_as_lost) {
    start(3, 2);
    loss_stall(NODE_1, 1);
    write_everywhere("SET key lost");
    split(1, 2);
    uint64_t last = slot_map_find_split(slots_of(2), 2)->index - 1;
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
    const char *plan = loss_plan(1);
    for (unsigned shard = 1; shard <= 2; shard++) {
        EXPECT(planned_number(plan, shard, "last_index") < last);
        EXPECT(planned_number(plan, shard, "known_commit") >= last);
    }
}

static bool is_of_shard_1(const struct job *job) {
    return job->shard == 1;
}

static bool hides_shard_2(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == 1 && message->group == 2;
}

SCENARIO(a_recovery_waits_for_a_voter_that_has_yet_to_create_the_child) {
    start(3, 2);
    hold_selected_jobs(cluster_node(1), is_of_shard_1);
    lose_messages(hides_shard_2);
    split(1, 2);
    loss_kill(bit(cluster_node(3)));
    run_in_node(cluster_node(2), halt_newest_shard, cluster_node(2));
    for (unsigned i = 0; i < 100; i++) {
        run_for_ms(100);
        EXPECT(text_starts_with(call_node(2, "CLUSTER RECOVER PLAN ALLOWEMPTY"), "BUSY"));
    }
    hold_selected_jobs(cluster_node(1), NULL);
    lose_messages(NULL);
    run_for_ms(3000);
    loss_recover(0);
    loss_check_counters();
}

/* --- staged copies ---------------------------------------------------------------------------- */

#define BACKUP_PATH "/data/backup-%u.db"

static unsigned backup_shard;

static void copy_files(unsigned from_node, const char *prefix, unsigned to_node,
                       const char *new_prefix) {
    struct disk *to = cluster_node(to_node)->host->disk;
    const struct disk_names *names = &cluster_node(from_node)->host->disk->names;
    for (size_t i = 0; i < names->n; i++) {
        struct inode *from = names->items[i].inode, *copy;
        char path[DISK_PATH_SIZE];
        if (text_starts_with(names->items[i].path, prefix)) {
            snprintf(path, sizeof path, "%.32s%.200s", new_prefix,
                     names->items[i].path + strlen(prefix));
            EXPECT(disk_create(to, path, false, &copy) == 0);
            EXPECT(from->size == 0 || disk_write(to, copy, inode_bytes(from), from->size, 0) > 0);
        }
    }
}

static void copy_to_backup(unsigned from_node, const char *prefix, unsigned to_node,
                           unsigned shard) {
    char path[32];
    snprintf(path, sizeof path, BACKUP_PATH, shard);
    copy_files(from_node, prefix, to_node, path);
}

/* Copies the files of a replica to the disk of another node. */
static void take_backup(unsigned shard, unsigned from_node, unsigned to_node) {
    char prefix[32];
    snprintf(prefix, sizeof prefix, "/data/shard-%u.db", shard);
    node_stop(cluster_node(from_node));
    UNTIL(cluster_node(from_node)->state == NODE_DOWN);
    copy_to_backup(from_node, prefix, to_node, shard);
    node_start(cluster_node(from_node));
}

static void stage_in_node(void *data) {
    const struct config *config = &((struct node *)data)->config;
    char path[32];
    snprintf(path, sizeof path, BACKUP_PATH, backup_shard);
    const struct machine_options options = {.path = path,
                                            .cluster = config->cluster,
                                            .shard = backup_shard,
                                            .filter_bytes = MIB,
                                            .rows_bytes = MIB,
                                            .level_max = release_level()};
    struct machine *machine;
    struct error error = {0};
    if (machine_open(&machine, &options, &error) != ERROR_NONE ||
        machine_close_to_file(machine, &error) != ERROR_NONE ||
        machine_stage(&options, false, config->data_dir, &error) != ERROR_NONE) {
        sim_fail("UNEXPECTED failure to stage: %s", error.message);
    }
}

static void stage_backup(unsigned shard, unsigned node) {
    backup_shard = shard;
    run_in_node(cluster_node(node), stage_in_node, cluster_node(node));
}

static void miss_split_and_lose_quorum(unsigned shard_to_back_up) {
    start(3, 2);
    loss_stall(NODE_1, 0);
    split(1, 2);
    take_backup(shard_to_back_up, 2, 1);
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
}

/* The backup is of shard 0, which lists the split, or of the parent, which has applied it. */
SCENARIO_SEEDS(a_recovery_finds_a_split_in_a_staged_copy, 2) {
    miss_split_and_lose_quorum(scenario_seed() % 2);
    stage_backup(scenario_seed() % 2, 1);
    loss_recover(0);
    EXPECT(slot_map_shards(slots_of(1)) == 3);
    loss_check_counters();
    loss_replace();
}

SCENARIO(a_recovery_ignores_a_split_that_an_earlier_one_has_abandoned) {
    miss_split_and_lose_quorum(0);
    loss_recover(0);
    loss_replace();
    loss_kill(NODES_2_3);
    stage_backup(0, 1);
    loss_recover(0);
    EXPECT(slot_map_shards(slots_of(1)) == 2);
    loss_check_counters();
}

/* --- staged copies on a node without a replica ------------------------------------------------ */

enum { PLACED_NODES = 4, ALL_PLACED_NODES = 2 | 4 | 8 | 16 };

static bool has_replica(unsigned id, unsigned shard) {
    return shard_has_data(shards_get(cluster_node(id)->server->shards, shard));
}

/* Returns the node without a replica of the shard, or 0 while a move is in progress. */
static unsigned find_outsider(unsigned shard) {
    unsigned outsider = 0, n = 0;
    for (unsigned id = 1; id <= PLACED_NODES; id++) {
        n += !has_replica(id, shard);
        outsider = has_replica(id, shard) ? outsider : id;
    }
    return n == 1 ? outsider : 0;
}

static unsigned await_outsider(unsigned shard) {
    run_for_ms(20000);
    UNTIL(find_outsider(shard) != 0);
    return find_outsider(shard);
}

static void keep_only(unsigned survivor) {
    loss_kill(ALL_PLACED_NODES & ~bit(cluster_node(survivor)));
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
}

/* Splits shard 1 behind the survivor's back, and gives the survivor backups of both halves. */
static void split_behind(unsigned survivor) {
    unsigned other = 1 + survivor % PLACED_NODES;
    loss_stall(bit(cluster_node(survivor)), 0);
    run_for_ms(2500);
    EXPECT_ANSWER("2", other, "CLUSTER SPLIT 1");
    run_for_ms(1000);
    other = leader_of(2)->id;
    take_backup(1, other, survivor);
    run_for_ms(1000);
    take_backup(2, other, survivor);
    keep_only(survivor);
}

static bool plans(const char *plan, unsigned shard, const char *source) {
    char step[48];
    snprintf(step, sizeof step, "[shard, %u, source, %s", shard, source);
    return has(plan, step);
}

/* Like the command line, this stages the shards in the plan, and repeats the recovery while a shard
 * has no quorum. Returns the shards that a plan has emptied, as a bit mask. */
static unsigned recover_from_backups(unsigned node) {
    unsigned staged = 0, emptied = 0;
    for (const char *plan; !has(plan = loss_plan(node), "[quorum_intact]");) {
        unsigned next = (staged & 2) == 0 ? 1 : 2;
        if ((staged >> next & 1) == 0 && plans(plan, next, "")) {
            stage_backup(next, node);
            staged |= 1U << next;
            continue;
        }
        for (unsigned shard = 0; shard <= 2; shard++) {
            emptied |= (unsigned)plans(plan, shard, "empty") << shard;
        }
        EXPECT(text_starts_with(loss_confirm(node, plan), "OK"));
        EXPECT(text_starts_with(loss_outcome(node), "[state, done"));
    }
    return emptied;
}

static void start_placed(void) {
    loss_start((struct cluster_options){.n_nodes = PLACED_NODES, .n_shards = 2, .replicas = 3});
}

/* After an earlier recovery, the survivor cannot tell whether the split was abandoned. It then
 * learns the split from the recovered parent, and the child needs a second plan. */
SCENARIO_SEEDS(a_recovery_finds_a_staged_split_without_a_replica_of_the_parent, 2) {
    start_placed();
    if (scenario_seed() == 2) {
        keep_only(1 + await_outsider(1) % PLACED_NODES);
        loss_recover(0);
        loss_replace();
    }
    unsigned survivor = await_outsider(1);
    split_behind(survivor);
    EXPECT(recover_from_backups(survivor) == 0);
    loss_check_counters();
    loss_replace();
}

/* The backups are from a split that a recovery has abandoned. Since then, the cluster has made no
 * split, the same one, or another one with the same child. Every project must return, unless a plan
 * says that its shard restarts empty. */
SCENARIO_SEEDS(a_recovery_from_an_abandoned_history_hides_no_loss, 3) {
    bool is_other_split = scenario_seed() == 3;
    start_placed();
    unsigned keeper = 1 + await_outsider(1) % PLACED_NODES;
    split_behind(keeper);
    loss_recover(0);
    loss_replace();
    if (scenario_seed() > 1) {
        EXPECT_ANSWER("2", keeper, "CLUSTER SPLIT %u", is_other_split ? 0 : 1);
    }
    unsigned survivor = await_outsider(1);
    for (unsigned shard = 1; shard <= 2 && survivor != keeper; shard++) {
        char path[32];
        snprintf(path, sizeof path, BACKUP_PATH, shard);
        copy_to_backup(keeper, path, survivor, shard);
    }
    keep_only(survivor);
    unsigned emptied = recover_from_backups(survivor);
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        bool is_gone = strcmp(loss_ask(survivor, i, "EXISTS counter"), "1") != 0;
        if (is_gone && (emptied >> shard_of_project(survivor, i) & 1) == 0) {
            sim_fail("DATA-LOST project p%u is gone, although no plan has emptied its shard", i);
        }
    }
    EXPECT(is_other_split || emptied == 0);
}

/* --- logs ------------------------------------------------------------------------------------- */

static void write_padding(unsigned n) {
    static const uint8_t value[128 << 10];
    struct conn *conn = conn_open(2);
    for (unsigned i = 0; i < n; i++) {
        conn_send_value(conn, slice_make(value, sizeof value), "SET padding");
        EXPECT_NEXT("OK", conn);
    }
}

/* The log is many times larger than its cache, and than one read of the scan. */
SCENARIO(a_recovery_finds_a_split_at_the_end_of_a_long_log) {
    start(3, 1);
    loss_stall(NODE_1, 1);
    write_padding(100);
    split(0, 1);
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
    EXPECT(has(loss_plan(1), "[shard, 1, source, parent"));
    loss_recover(0);
    loss_check_counters();
}

#define DAMAGED_VALUE "a-value-in-a-damaged-record"

/* The record is damaged after the start, which would have found it. With seed 2, node 4 has an
 * intact log that is just as long. */
SCENARIO_SEEDS(a_recovery_uses_a_log_only_up_to_a_corrupt_record, 2) {
    bool has_other_copy = scenario_seed() == 2;
    start(has_other_copy ? 4 : 3, 1);
    loss_stall(NODE_1, 1);
    write_everywhere("SET key before");
    EXPECT(text_starts_with(loss_ask(2, 0, "SET other " DAMAGED_VALUE), "OK"));
    write_everywhere("SET key after");
    write_padding(16);
    run_for_ms(200);
    loss_kill(NODES_2_3);
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
    loss_corrupt_log_record(cluster_node(1), DAMAGED_VALUE);
    const char *plan = loss_plan(1);
    EXPECT(planned_number(plan, 0, "node") == (has_other_copy ? 4 : 1));
    EXPECT((planned_number(plan, 0, "unused_log_index") == 0) == has_other_copy);
    loss_recover(0);
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        expect_value(i, "GET key", has_other_copy ? "after" : "before");
    }
}

/* --- an older release ------------------------------------------------------------------------- */

static void upgrade(unsigned id) {
    while (cluster_node(id)->release < MACHINE_LEVEL_MAX) {
        node_kill(cluster_node(id), false);
        node_start(cluster_node(id));
    }
    UNTIL(loss_survivors_are_connected());
}

/* The simulated older release would find a split in its log, but the real one does not. */
SCENARIO(a_recovery_refuses_the_unapplied_log_of_an_older_release) {
    upgrades_set_level(MACHINE_LEVEL_8);
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .upgrades = true});
    EXPECT_ANSWER("OK", 2, "SET key 1");
    run_for_ms(35000); /* The feature level is flushed. */
    lead_from_node_2();
    hold_entries(cluster_node(1), true);
    run_for_ms(200);
    node_kill(cluster_node(4), false);
    EXPECT_ANSWER("OK", 2, "SET key 2");
    loss_kill(NODES_2_3);
    node_start(cluster_node(4));
    upgrade(4);
    EXPECT(has(loss_plan(4), "node 1 has the best copy of shard 0, but its older release"));
    upgrade(1);
    EXPECT(has(loss_plan(4), "source, replica, node, 1"));
}

/* --- a child whose split the survivor has forgotten ------------------------------------------- */

#define CHILD_PATH "/data/shard-2.db"

static void sync_all_files(const struct node *node) {
    struct disk *disk = node->host->disk;
    for (size_t i = 0; i < disk->names.n; i++) {
        EXPECT(disk_sync(disk, disk->names.items[i].inode) == 0);
    }
    EXPECT(disk_sync_dir(disk, "/data") == 0);
}

/* The next split must start from the recovered data. */
static void expect_values_after_a_split(unsigned child) {
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        expect_value(i, "SET key recovered", "OK");
    }
    UNTIL(strtoul(call_node(1, "CLUSTER SPLIT 1"), NULL, 10) == child);
    run_for_ms(3000);
    EXPECT(shards_count(cluster_node(1)->server->shards) == child + 1);
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        expect_value(i, "GET key", "recovered");
    }
}

static void list_only_node_1(void) {
    for (unsigned id = 2; id <= 3; id++) {
        cluster_node(id)->listed = cluster_node(id)->member = false;
    }
    node_configure(cluster_node(1));
}

/* A node can create a child before its own log has synced the SPLIT, and then lose power. The bits
 * of the seed select whether the child was still pending, and the kind of recovery. */
SCENARIO_SEEDS(a_recovery_leaves_no_child_of_a_forgotten_split, 4) {
    start(3, 2);
    struct node *survivor = cluster_node(1);
    write_everywhere("SET key old");
    node_kill(survivor, false);
    split(1, 2);
    loss_kill(NODES_2_3);
    copy_files(2, CHILD_PATH, 1, scenario_seed() & 1 ? CHILD_PATH ".born" : CHILD_PATH);
    sync_all_files(survivor);
    if (scenario_seed() & 2) {
        node_start(survivor);
        loss_recover(0);
        EXPECT(slot_map_shards(slots_of(1)) == 3);
        loss_replace();
        expect_values_after_a_split(3);
        return;
    }
    list_only_node_1();
    disaster_recover_in_place(survivor, kernel_random(UINT64_MAX));
    (void)leader_of(1);
    expect_values_after_a_split(2);
}

static bool hides_all_but_the_child(unsigned from, unsigned to,
                                    const struct peer_message *message) {
    (void)from;
    return to == 1 && message->type == PEER_MESSAGE_APPEND && message->group < 2;
}

/* Node 1 hears of the split only from its peers, and replicates only the child. */
static void forget_replicated_child(void) {
    start(3, 2);
    write_everywhere("SET key old");
    lose_messages(hides_all_but_the_child);
    split(1, 2);
    UNTIL(shards_count(cluster_node(1)->server->shards) == 3 &&
          shards_get(cluster_node(1)->server->shards, 2)->state.applied_index > 0);
    write_everywhere("SET key new");
    loss_kill(NODES_2_3);
    lose_messages(NULL);
    node_kill(cluster_node(1), false);
    node_start(cluster_node(1));
}

SCENARIO(a_recovery_keeps_the_writes_of_a_forgotten_child) {
    forget_replicated_child();
    loss_recover(0);
    EXPECT(slot_map_shards(slots_of(1)) == 3);
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        expect_value(i, "GET key", shard_of_project(1, i) == 2 ? "new" : "old");
    }
}

static bool recovers_another_shard(const struct job *job) {
    return job->shard != 2 &&
           shards_get(cluster_node(1)->server->shards, job->shard)->recovery.step != RECOVERY_NONE;
}

/* The child finishes first, and the node restarts before any other shard has stored the split. */
SCENARIO(a_repeated_recovery_keeps_the_writes_since_the_first_attempt) {
    forget_replicated_child();
    UNTIL(loss_survivors_are_connected());
    const char *plan = loss_plan(1);
    hold_selected_jobs(cluster_node(1), recovers_another_shard);
    EXPECT(text_starts_with(loss_confirm(1, plan), "OK"));
    (void)leader_of(2);
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        if (shard_of_project(1, i) == 2) {
            expect_value(i, "SET key recovered", "OK");
        }
    }
    node_kill(cluster_node(1), false);
    node_start(cluster_node(1));
    loss_recover(0);
    EXPECT(slot_map_shards(slots_of(1)) == 3);
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        expect_value(i, "GET key", shard_of_project(1, i) == 2 ? "recovered" : "old");
    }
    loss_check_counters();
}

static void expect_files_to_be_ignored(unsigned keeper, unsigned holder) {
    copy_files(keeper, "/data/backup-2.db", holder, CHILD_PATH);
    EXPECT(has_file(cluster_node(holder)->host->disk, CHILD_PATH));
    EXPECT(has(loss_plan(holder), "[quorum_intact]"));
    run_for_ms(2000);
    EXPECT(slot_map_shards(slots_of(holder)) == 2);
    loss_check_counters();
}

/* An earlier release has left the files. Their node has a replica of the parent in the first seed,
 * and none in the second. */
SCENARIO_SEEDS(a_survey_revives_no_abandoned_split, 2) {
    start_placed();
    unsigned keeper = 1 + await_outsider(1) % PLACED_NODES;
    split_behind(keeper);
    loss_recover(0);
    loss_replace();
    unsigned outsider = await_outsider(1);
    expect_files_to_be_ignored(keeper,
                               scenario_seed() == 1 ? 1 + outsider % PLACED_NODES : outsider);
}

static void rebase_backup_of_child(void *data) {
    const struct machine_options options = {.path = "/data/backup-2.db",
                                            .cluster = ((struct node *)data)->config.cluster,
                                            .shard = 2,
                                            .filter_bytes = MIB,
                                            .rows_bytes = MIB,
                                            .level_max = release_level()};
    struct machine *machine;
    struct error error = {0};
    if (machine_open(&machine, &options, &error) != ERROR_NONE ||
        machine_rebase(machine, RESTORE_BASE_MIN, &error) != ERROR_NONE ||
        machine_close_to_file(machine, &error) != ERROR_NONE) {
        sim_fail("UNEXPECTED failure to rebase: %s", error.message);
    }
}

/* An earlier release has recovered the child in one attempt, and continued without it in the next.
 */
SCENARIO(a_survey_revives_no_child_of_an_earlier_attempt) {
    start_placed();
    unsigned keeper = 1 + await_outsider(1) % PLACED_NODES;
    split_behind(keeper);
    run_in_node(cluster_node(keeper), rebase_backup_of_child, cluster_node(keeper));
    run_for_ms(1000);
    loss_recover(0);
    loss_replace();
    expect_files_to_be_ignored(keeper, await_outsider(1));
}

static unsigned stale_node;

static bool hides_shard_1(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == stale_node && message->group == 1;
}

/* A survivor has not received the recovered parent, so its replica is still before the split. */
SCENARIO(a_survey_revives_no_split_despite_a_stale_parent) {
    start(5, 2);
    loss_stall(bit(cluster_node(1)) | bit(cluster_node(4)), 0);
    split(1, 2);
    take_backup(2, 2, 1);
    loss_kill(NODES_2_3 | bit(cluster_node(5)));
    loss_restart_stalled();
    UNTIL(loss_survivors_are_connected());
    const char *plan = loss_plan(1);
    stale_node = planned_number(plan, 1, "node") == 1 ? 4 : 1;
    lose_messages(hides_shard_1);
    EXPECT(text_starts_with(loss_confirm(1, plan), "OK"));
    (void)loss_outcome(1);
    EXPECT(shards_get(cluster_node(stale_node)->server->shards, 1)->state.applied_index <
           RESTORE_BASE_MIN);
    copy_files(1, "/data/backup-2.db", stale_node, CHILD_PATH);
    (void)call_node(stale_node, "CLUSTER RECOVER PLAN");
    lose_messages(NULL);
    run_for_ms(5000);
    EXPECT(slot_map_shards(slots_of(1)) == 2 && slot_map_shards(slots_of(4)) == 2);
    loss_check_counters();
}

static int recovery_status;

static void recover_offline(void *config) {
    recovery_status = offline_recover(config, 0, false, NULL);
    process_kill(process_current(), "ended");
}

/* The survivor's log has the note of a split in shard 0, but neither the SPLIT nor the child. */
SCENARIO(an_offline_recovery_refuses_a_split_that_only_shard_0_has_logged) {
    start(3, 2);
    struct node *survivor = cluster_node(1);
    loss_stall(NODE_1, 1);
    split(1, 2);
    loss_kill(NODES_2_3);
    node_kill(survivor, false);
    list_only_node_1();
    const struct process *tool =
        process_start(survivor->host, NULL, recover_offline, &survivor->config);
    UNTIL(!tool->alive);
    EXPECT(recovery_status != 0);
}
