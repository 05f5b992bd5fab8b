/* Splits at the worst moments. splits.c and invariants.c check the internal invariants, while these
 * scenarios read the keys and wait for the split to complete. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/replica/shard_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/disaster.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

/* The last initial shard is the parent. Of its two projects, `goes` is isolated. */
static unsigned parent;
static unsigned child;
static char stays[16];
static char goes[16];

static void name_project(char name[16], const char *word) {
    unsigned number = 0;
    do {
        snprintf(name, 16, "%s%u", word, number++);
    } while (slot_shard(slot_of(slice_of(name)), child) != parent);
}

static struct conn *connect_to_project(const struct node *node, const char *project) {
    struct conn *conn = conn_open(node->id);
    EXPECT_OF("OK", conn, "AUTH %s x", project);
    return conn;
}

static void send_large(struct conn *conn, const char *command) {
    static const uint8_t value[40000];
    conn_send_value(conn, slice_make(value, sizeof value), command);
}

/* Writes enough to cause a flush and a log truncation. */
static void write_much(const struct node *node, const char *project) {
    struct conn *conn = connect_to_project(node, project);
    for (unsigned i = 0; i < 6; i++) {
        send_large(conn, "SET large");
        EXPECT_NEXT("OK", conn);
    }
    run_for_ms(200);
}

enum { LONG_LOG = 4096 };

static bool voters_are_identified(const struct group *group) {
    struct group_server members[LIMIT_NODES];
    for (unsigned i = 0, n = group_servers(group, members); i < n; i++) {
        if (members[i].voter && marks_directory(members[i].address) == 0) {
            return false;
        }
    }
    return !group_has_pending_config(group);
}

/* Unless `trailing_entries` is set, the log is truncated constantly. */
static void bootstrap_parent(struct cluster_options options) {
    if (options.trailing_entries == 0) {
        options.snapshot_log_bytes = 64 * KIB;
        options.trailing_entries = 1;
    }
    bootstrap_cluster(options);
    child = cluster_shards();
    parent = child - 1;
    name_project(stays, "stays");
    name_project(goes, "goes");
    UNTIL(locator_level(cluster_node(1)->server->locator) == MACHINE_LEVEL_MAX &&
          sim_placement_is_optimal());
    UNTIL(voters_are_identified(group_of(leader_of(parent), parent)));
    write_much(cluster_node(1), goes);
    EXPECT_OF("OK", connect_to_project(cluster_node(1), stays), "SET a stays");
    EXPECT_OF("OK", connect_to_project(cluster_node(1), goes), "SET a goes");
    settle_cluster();
}

static void plan_split(const struct node *node) {
    UNTIL(strtoul(call_node(node->id, "CLUSTER ISOLATE %s", goes), NULL, 10) == child);
}

static void expect_keys(const struct node *node) {
    (void)leader_of(parent);
    (void)leader_of(child);
    EXPECT_OF("stays", connect_to_project(node, stays), "GET a");
    struct conn *conn = connect_to_project(node, goes);
    EXPECT_OF("goes", conn, "GET a");
    EXPECT_OF("40000", conn, "STRLEN large");
    EXPECT_OF("OK", conn, "SET b 1");
}

static bool has_leftovers(const struct node *node) {
    return has_file(node->host->disk, ".born") || has_file(node->host->disk, "-split");
}

static void expect_done(void) {
    UNTIL(splits_are_done() && sim_placement_is_optimal());
    settle_cluster();
    EXPECT(cluster_shards() == child + 1);
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        expect_keys(cluster_node(id));
        UNTIL(!has_leftovers(cluster_node(id)));
    }
}

static bool has_child(const struct node *node) {
    return node->server != NULL && shards_get(node->server->shards, child)->state.applied_index > 0;
}

static uint64_t snapshots_of(const struct node *node, unsigned shard) {
    return shards_get(node->server->shards, shard)->stats.snapshots_installed;
}

static struct node *follower(void) {
    return other_node(leader_of(parent)->id, 0);
}

/* The leader retains its log for a follower until that has been silent for ten election timeouts.
 */
static void kill_for_long(struct node *node) {
    node_kill(node, true);
    run_for_ms(11 * (uint64_t)cluster_options()->election_ms);
}

static void restart(struct node *node) {
    node_start(node);
    UNTIL(node->server != NULL && node->server->local.is_started);
}

static bool is_of_child(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->group == child;
}

static void lose_disk(struct node *node) {
    node_kill(node, true);
    disk_wipe(node->host->disk);
    invariants_forget_node(node);
    sim_placement_note_removal(node);
    node->joins = true;
}

static void replace(struct node *node) {
    restart(node);
    UNTIL(strcmp(call_node(other_node(node->id, 0)->id, "CLUSTER REPLACE %u", node->id), "OK") ==
          0);
}

/* --- without faults --------------------------------------------------------------------------- */

SCENARIO_SEEDS(a_split_needs_no_snapshot_and_the_child_is_led_where_its_parent_is, 3) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(parent);
    plan_split(follower());
    UNTIL(cluster_shards() > child);
    uint64_t split_at = kernel_now();
    EXPECT(leader_of(child) == leader && kernel_now() < split_at + 200 * SIM_MS);
    expect_done();
    for (unsigned id = 1; id <= 3; id++) {
        EXPECT(snapshots_of(cluster_node(id), child) == 0);
    }
}

/* Each node has its own connection and key, and always has writes in flight. */
static void count_across_split(void) {
    enum { PIPELINE_DEPTH = 60 };
    unsigned n_nodes = cluster_options()->n_nodes;
    struct conn *conns[SIM_NODES + 1];
    unsigned n_sent[SIM_NODES + 1] = {0};
    unsigned n_answered[SIM_NODES + 1] = {0};
    unsigned pause_ms[SIM_NODES + 1] = {0};
    for (unsigned id = 1; id <= n_nodes; id++) {
        conns[id] = connect_to_project(cluster_node(id), goes);
    }
    plan_split(cluster_node(1));
    for (unsigned left = 100; left > 0; left -= splits_are_done() ? 1 : 0) {
        for (unsigned id = 1; id <= n_nodes; id++) {
            while (conn_unread_replies(conns[id]) > 0) {
                EXPECT(strtoul(conn_next_reply(conns[id]), NULL, 10) == ++n_answered[id]);
                pause_ms[id] = 0;
            }
            EXPECT(++pause_ms[id] < 1500);
            if (n_sent[id] < n_answered[id] + PIPELINE_DEPTH &&
                (id == 1 || kernel_random(2) == 0)) {
                conn_send(conns[id], "INCR n%u", id);
                n_sent[id]++;
            }
        }
        run_for_ms(1);
        EXPECT(kernel_now() < 20 * SIM_S);
    }
    for (unsigned id = 1; id <= n_nodes; id++) {
        while (n_answered[id] < n_sent[id]) {
            EXPECT(strtoul(conn_next_reply(conns[id]), NULL, 10) == ++n_answered[id]);
        }
    }
}

SCENARIO_SEEDS(pipelined_writes_keep_their_order_across_a_split, 3) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .trailing_entries = LONG_LOG});
    count_across_split();
}

SCENARIO(a_split_does_not_wait_for_ever_for_a_parent_that_commits_with_each_tick) {
    bootstrap_parent((struct cluster_options){0});
    count_across_split();
}

/* A node learns of the split from shard 0 while the parent still has its earlier writes. */
SCENARIO_SEEDS(pipelined_writes_of_far_nodes_keep_their_order_across_a_split, 3) {
    bootstrap_parent((struct cluster_options){
        .n_nodes = 5, .n_shards = 2, .replicas = 3, .trailing_entries = LONG_LOG});
    for (unsigned id = 1; id <= 5; id++) {
        net_path(id, leader_of(parent)->id)->propagation_ns =
            locator_is_remote(cluster_node(id)->server->locator, parent) ? 80 * SIM_MS : 0;
    }
    count_across_split();
}

SCENARIO(numbered_writes_and_versions_go_on_across_a_split) {
    char session[64];
    bootstrap_parent((struct cluster_options){.n_nodes = 3});
    struct conn *conn = connect_to_project(cluster_node(2), goes);
    conn_send(conn, "ONCE OPEN");
    snprintf(session, sizeof session, "%s", conn_next_reply(conn));
    EXPECT_OF("1", conn, "ONCE %s 1 INCR n", session);
    conn_send(conn, "GETVER n");
    uint64_t version = strtoull(conn_next_reply(conn) + strlen("[1, "), NULL, 10);
    plan_split(cluster_node(1));
    expect_done();
    EXPECT_OF("1", conn, "ONCE %s 1 INCR n", session);
    conn_send(conn, "GETVER n");
    EXPECT(version > 0 && strtoull(conn_next_reply(conn) + strlen("[1, "), NULL, 10) == version);
    EXPECT_OF("2", conn, "ONCE %s 2 INCR n", session);
    conn_send(conn, "GETVER n");
    EXPECT(strtoull(conn_next_reply(conn) + strlen("[2, "), NULL, 10) > version);
    EXPECT_OF("1", connect_to_project(cluster_node(3), stays), "ONCE %s 3 INCR n", session);
}

/* Libraries without split support read once from the leader, and assume that this covers the whole
 * initial shard. */
SCENARIO(a_session_that_has_seen_the_parent_does_not_go_back_in_the_child) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3});
    plan_split(cluster_node(1));
    expect_done();
    struct node *behind = other_node(leader_of(child)->id, leader_of(parent)->id);
    struct conn *conn = connect_to_project(behind, stays);
    EXPECT_OF("stays", conn, "GET a");
    EXPECT_OF("OK", conn, "CONSISTENCY SESSION");
    EXPECT_OF("OK", conn, "PROJECT USE %s", goes);
    partition_network((uint64_t)1 << behind->id);
    conn_send(conn, "GET a");
    EXPECT(text_starts_with(conn_next_reply(conn), "NOLEADER"));
}

static bool reports_split_done(const struct node *node) {
    const struct split *split = slot_map_find_split(shards_slots(node->server->shards), child);
    return split != NULL && split->is_settled;
}

/* A node can report a split as done before shard 0 has recorded that. */
SCENARIO_SEEDS(the_next_split_is_accepted_once_a_split_is_reported_done, 8) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    struct node *node = cluster_node(1 + scenario_seed() % 3);
    struct conn *conn = connect_to_project(node, stays);
    plan_split(node);
    UNTIL(reports_split_done(node));
    EXPECT_OF("3", conn, "CLUSTER ISOLATE %s", stays);
    UNTIL(cluster_shards() == 4 && splits_are_done());
}

/* --- crashes ---------------------------------------------------------------------------------- */

enum { SPLIT_CALLS = 300 }; /* more disk calls than a node makes during a split */

/* Returns false if the split completed before the power loss. */
static bool lose_power_at(struct node *node, unsigned call) {
    node->process->crash_is_power_loss = true;
    node->process->die_after_ios = call;
    UNTIL(node->state == NODE_DOWN || splits_are_done());
    bool has_struck = node->state == NODE_DOWN;
    node_kill(node, true);
    return has_struck;
}

/* Works on a copy of the simulation, so that all calls share one setup. */
static bool lose_power_in_copy(unsigned call) {
    enum { WAS_DONE = 3 };
    int status = 0;
    fflush(stdout);
    pid_t pid = fork();
    if (pid == 0) {
        bool has_struck = lose_power_at(cluster_node(1), call);
        restart(cluster_node(1));
        expect_done();
        exit(has_struck ? 0 : WAS_DONE);
    }
    EXPECT(pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status));
    EXPECT(WEXITSTATUS(status) == 0 || WEXITSTATUS(status) == WAS_DONE);
    return WEXITSTATUS(status) == 0;
}

/* No peer can replace what the node loses. */
SCENARIO(a_lone_node_loses_power_at_each_call_of_a_split) {
    bootstrap_parent((struct cluster_options){0});
    plan_split(cluster_node(1));
    for (unsigned call = 1; lose_power_in_copy(call); call++) {
        EXPECT(call < SPLIT_CALLS);
    }
}

SCENARIO_SEEDS(a_forced_recovery_completes_an_interrupted_split, SPLIT_CALLS / 40) {
    bootstrap_parent((struct cluster_options){0});
    plan_split(cluster_node(1));
    disaster_note_versions();
    (void)lose_power_at(cluster_node(1), 40 * scenario_seed() - 20);
    disaster_prepare(1);
    run_for_ms(1);
    EXPECT(disaster_rebuild());
    expect_keys(cluster_node(1));
}

SCENARIO_SEEDS(all_nodes_lose_power_at_some_call_of_a_split, SPLIT_CALLS / 20) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 1 + scenario_seed() % 2});
    plan_split(cluster_node(1));
    (void)lose_power_at(leader_of(parent), 20 * scenario_seed());
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), true);
        node_start(cluster_node(id));
    }
    expect_done();
}

/* The other nodes complete the split. */
SCENARIO_SEEDS(the_leader_loses_power_at_some_call_of_a_split, SPLIT_CALLS / 20) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 1 + scenario_seed() % 2});
    struct node *leader = leader_of(parent);
    plan_split(leader);
    (void)lose_power_at(leader, 20 * scenario_seed() - 10);
    expect_keys(other_node(leader->id, 0));
    restart(leader);
    expect_done();
}

/* --- leaders ---------------------------------------------------------------------------------- */

static struct node *cut_off;

static bool is_after_split_entry(unsigned from, unsigned to, const struct peer_message *message) {
    bool is_lost = scenario_seed() % 2 == 0 ? from == cut_off->id : to == cut_off->id;
    return is_lost && message->group == parent &&
           shard_has_proposed_split(shards_get(cut_off->server->shards, parent));
}

/* Depending on the seed, either the entry or its acknowledgments are lost. */
SCENARIO_SEEDS(the_leader_changes_at_the_entry_of_a_split, 4) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    cut_off = leader_of(parent);
    lose_messages(is_after_split_entry);
    plan_split(cut_off);
    UNTIL(shard_has_proposed_split(shards_get(cut_off->server->shards, parent)));
    run_for_ms(20);
    partition_network((uint64_t)1 << cut_off->id);
    EXPECT(cluster_shards() == child);
    expect_keys(other_node(cut_off->id, 0));
    lose_messages(NULL);
    partition_network(0);
    expect_done();
}

/* --- lagging replicas ------------------------------------------------------------------------- */

SCENARIO_SEEDS(a_replica_that_was_away_for_a_split_gets_both_shards, 4) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 1 + scenario_seed() % 2});
    struct node *offline = follower();
    kill_for_long(offline);
    plan_split(leader_of(0));
    expect_keys(leader_of(0));
    write_much(leader_of(0), stays);
    write_much(leader_of(0), goes);
    restart(offline);
    expect_done();
    EXPECT(snapshots_of(offline, parent) > 0 && snapshots_of(offline, child) > 0);
}

SCENARIO_SEEDS(a_snapshot_from_before_a_split_is_under_way, 4) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 1 + scenario_seed() % 2});
    struct node *offline = follower();
    kill_for_long(offline);
    write_much(leader_of(parent), stays);
    restart(offline);
    hold_jobs(offline, true);
    UNTIL(shards_get(offline->server->shards, parent)->is_replacing);
    plan_split(leader_of(parent));
    expect_keys(leader_of(parent));
    hold_jobs(offline, false);
    expect_done();
}

static uint64_t silent_shards; /* The node `cut_off` receives no messages for these. */

static bool is_silenced(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return to == cut_off->id && message->type <= PEER_MESSAGE_RAFT_LAST &&
           (silent_shards >> message->group & 1) != 0;
}

/* Any job creates the database of an empty replica. */
static void read_child(void *data) {
    const struct node *node = data;
    workers_submit(shards_workers(node->server->shards), job_new(JOB_READ, child, job_free, NULL));
}

/* The node hears of the split from shard 0 and joins the child with an empty replica. When its
 * parent catches up, that replica is reset, but it must keep its term. */
SCENARIO_SEEDS(power_fails_while_a_late_split_replaces_an_empty_child, 6) {
    bootstrap_parent(
        (struct cluster_options){.n_nodes = 3, .n_shards = 2, .trailing_entries = LONG_LOG});
    struct node *late = other_node(leader_of(0)->id, leader_of(parent)->id);
    cut_off = late;
    silent_shards = 1U << parent;
    lose_messages(is_silenced);
    plan_split(leader_of(parent));
    UNTIL(shards_count(late->server->shards) > child && group_is_started(group_of(late, child)));
    UNTIL(log_state(shards_log(late->server->shards), child).term > 0);
    uint64_t term = group_term(group_of(late, child));
    if (scenario_seed() % 2 == 1) {
        run_in_node(late, read_child, late);
        UNTIL(has_file(late->host->disk, "shard-2.db-wal"));
    }
    silent_shards = 1U << child;
    UNTIL(shard_is_opening_child(shards_get(late->server->shards, child)));
    if (scenario_seed() > 1) {
        late->process->crash_is_power_loss = true;
        late->process->die_after_ios = 4 * scenario_seed() - 7;
        UNTIL(late->state == NODE_DOWN);
        restart(late);
    }
    UNTIL(shards_count(late->server->shards) > child && has_child(late));
    EXPECT(snapshots_of(late, child) == 0 && group_term(group_of(late, child)) >= term);
    lose_messages(NULL);
    expect_done();
}

/* The node has opened the parent's files for a child that it never gets to create. */
SCENARIO(a_node_that_misses_a_split_closes_the_files_it_had_prepared) {
    bootstrap_parent(
        (struct cluster_options){.n_nodes = 3, .n_shards = 2, .trailing_entries = LONG_LOG});
    cut_off = other_node(leader_of(0)->id, leader_of(parent)->id);
    const struct shard *replica = shards_get(cut_off->server->shards, parent);
    silent_shards = 1U << parent;
    lose_messages(is_silenced);
    plan_split(leader_of(parent));
    UNTIL(shard_has_child_metadata(replica));
    run_for_ms(25000);
    EXPECT(shard_has_child_metadata(replica));
    UNTIL(!shard_has_child_metadata(replica));
    lose_messages(NULL);
    expect_done();
}

/* One voter has applied the entry and has the child. The second has acknowledged the entry and is
 * down. The third needs entries that are truncated. All messages of the child are dropped. */
static void split_with_one_child(struct node *leader, struct node *acked, struct node *offline) {
    node_kill(offline, true);
    write_much(leader, stays);
    lose_messages(is_of_child);
    plan_split(leader);
    UNTIL(shards_slots(acked->server->shards)->n_splits > 0);
    hold_jobs(acked, true);
    UNTIL(has_child(leader));
    write_much(leader, stays);
    node_kill(acked, true);
}

/* If the other two voters got snapshots of the parent, the child would be lost with this disk. */
SCENARIO_SEEDS(the_only_node_with_the_child_of_a_split_loses_its_disk, 4) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 1 + scenario_seed() % 2});
    struct node *leader = leader_of(parent);
    struct node *acked = follower();
    struct node *offline = other_node(leader->id, acked->id);
    split_with_one_child(leader, acked, offline);
    restart(offline);
    struct conn *conn = connect_to_project(leader, stays);
    for (unsigned i = 0; i < 12; i++) {
        send_large(conn, "SET large");
        run_for_ms(500);
    }
    restart(acked);
    run_for_ms(5000);
    lose_disk(leader);
    lose_messages(NULL);
    expect_keys(acked);
    replace(leader);
    expect_done();
}

/* The voter that was down can neither catch up with the parent nor learn of the child from it. */
SCENARIO_SEEDS(a_split_ends_with_a_majority_of_which_one_needs_a_snapshot, 4) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 1 + scenario_seed() % 2});
    struct node *leader = leader_of(parent);
    struct node *acked = follower();
    struct node *offline = other_node(leader->id, acked->id);
    split_with_one_child(leader, acked, offline);
    lose_messages(NULL);
    restart(offline);
    expect_keys(offline);
    restart(acked);
    expect_done();
}

/* The node would learn of the child from its own replica, or from any operation on the project. */
SCENARIO(a_node_that_has_not_heard_of_a_split_lists_no_part_of_the_projects) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(parent);
    struct node *late = follower();
    hold_entries(late, true);
    plan_split(leader);
    (void)leader_of(child);
    EXPECT(text_starts_with(call_node(late->id, "PROJECT LIST"), "BUSY"));
    uint64_t cursor = strtoull(call_node(leader->id, "PROJECT LIST COUNT 1") + 1, NULL, 10);
    EXPECT(text_starts_with(
        call_node(late->id, "PROJECT LIST CURSOR %llu", (unsigned long long)cursor), "BUSY"));
    hold_entries(late, false);
    expect_done();
    EXPECT(strstr(call_node(late->id, "PROJECT LIST CURSOR %llu", (unsigned long long)cursor),
                  goes) != NULL);
}

/* After a restart, the node is unaware of its child until the parent has replayed the entry. */
SCENARIO(a_watch_follows_its_project_to_the_child_of_a_split_that_is_replayed) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .trailing_entries = LONG_LOG});
    struct node *node = follower();
    plan_split(node);
    UNTIL(has_child(node));
    node_kill(node, true);
    partition_network((uint64_t)1 << node->id);
    restart(node);
    EXPECT(shards_count(node->server->shards) == child);
    struct conn *watch = connect_to_project(node, goes);
    EXPECT_OF("OK", watch, "CONSISTENCY EVENTUAL");
    conn_send(watch, "WATCHKEYS b");
    EXPECT(text_starts_with(conn_next_reply(watch), "[watchkeys"));
    partition_network(0);
    expect_done();
    UNTIL(conn_unread_replies(watch) > 0 && strstr(conn_next_reply(watch), "set, b") != NULL);
}

/* --- replaced nodes --------------------------------------------------------------------------- */

static bool is_of_child_and_to(unsigned from, unsigned to, const struct peer_message *message) {
    return is_of_child(from, to, message) && to == cut_off->id;
}

/* The child's initial configuration names the lost data directory, whose votes are forgotten. */
SCENARIO_SEEDS(a_replaced_node_replays_the_entry_of_a_split, 4) {
    bootstrap_parent((struct cluster_options){
        .n_nodes = 3, .n_shards = 1 + scenario_seed() % 2, .trailing_entries = LONG_LOG});
    plan_split(cluster_node(1));
    expect_done();
    struct node *lost = follower();
    lose_disk(lost);
    cut_off = lost;
    lose_messages(is_of_child_and_to);
    replace(lost);
    UNTIL(shards_get(lost->server->shards, parent)->state.applied_index >=
          splits_known()->splits[0].index);
    run_for_ms(3000);
    EXPECT(snapshots_of(lost, parent) == 0 && !has_child(lost));
    lose_messages(NULL);
    expect_done();
}

/* --- disks and shard 0 ------------------------------------------------------------------------ */

SCENARIO(a_split_waits_for_room) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3});
    plan_split(cluster_node(1));
    fill_disks(true);
    run_for_ms(3000);
    EXPECT(splits_known()->n_splits == 1 && cluster_shards() == child);
    fill_disks(false);
    expect_done();
}

SCENARIO_SEEDS(the_disk_is_full_from_some_write_of_a_split_on, SPLIT_CALLS / 10) {
    bootstrap_parent((struct cluster_options){0});
    struct node *node = cluster_node(1);
    struct disk *disk = node->host->disk;
    plan_split(node);
    node->process->io_failed = true; /* The process exits if its log runs out of space. */
    disk->writes_until_full = 4 * scenario_seed();
    disk->stays_full = true;
    run_for_ms(2000);
    disk->writes_until_full = 0;
    if (node->state == NODE_DOWN) {
        restart(node);
    }
    expect_done();
}

static bool is_of_shard_0(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->group == 0 && message->type <= PEER_MESSAGE_RAFT_LAST;
}

/* Restarted nodes find the child through their replica of the parent. */
SCENARIO_SEEDS(a_split_that_is_planned_needs_no_majority_of_shard_0, 3) {
    bootstrap_parent((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    plan_split(cluster_node(1));
    for (unsigned id = 1; id <= 3; id++) {
        UNTIL(shards_slots(cluster_node(id)->server->shards)->n_splits > 0);
    }
    lose_messages(is_of_shard_0);
    expect_keys(cluster_node(2));
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), true);
        restart(cluster_node(id));
    }
    expect_keys(cluster_node(3));
    EXPECT(!splits_are_done());
    lose_messages(NULL);
    expect_done();
}

/* A compaction step can outlast a split's wait, and the next step can follow at once. */
SCENARIO(files_are_opened_for_the_child_beside_a_merge) {
    static const uint8_t value[1024];
    bootstrap_parent((struct cluster_options){
        .trailing_entries = LONG_LOG, .snapshot_log_bytes = 4 * MIB, .shard_cache = 32 * MIB});
    const struct node *leader = leader_of(parent);
    const struct shard *shard = shards_get(leader->server->shards, parent);
    struct conn *conn = connect_to_project(leader, stays);
    for (unsigned i = 0; !shard_is_compacting(shard) || shard->room.file_bytes < 12 * MIB; i++) {
        char command[32];
        snprintf(command, sizeof command, "SET fill-%u", i * 7919 % 100000);
        conn_send_value(conn, slice_make(value, sizeof value), command);
        EXPECT_NEXT("OK", conn);
    }
    plan_split(leader);
    UNTIL(shard_has_child_metadata(shard));
    EXPECT(shard_is_compacting(shard));
    expect_done();
}

static bool is_root_consensus(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->group == 0 && message->type <= PEER_MESSAGE_RAFT_LAST;
}

SCENARIO(a_node_learns_of_a_missed_split_while_shard_0_has_no_quorum) {
    bootstrap_parent((struct cluster_options){.n_nodes = 4, .n_shards = 2, .replicas = 3});
    struct node *absent = cluster_node(1);
    while (!locator_is_remote(absent->server->locator, parent)) {
        absent = cluster_node(absent->id + 1);
    }
    node_kill(absent, false);
    plan_split(leader_of(parent));
    run_for_ms(5000);
    lose_messages(is_root_consensus);
    node_start(absent);
    UNTIL(absent->server != NULL && shards_count(absent->server->shards) > child);
    expect_keys(absent);
}
