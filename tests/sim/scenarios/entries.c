/* Log replication, snapshots and restarts. */
#include <string.h>

#include "node/server/server_internal.h"
#include "os/clock.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

enum { HEARTBEAT_MS = 50, ELECTION_MS = 500 };

static const struct cluster_options three = {.n_nodes = 3};

/* Writes `n` entries of about `bytes` bytes, and waits for each. */
static void write_entries(const struct node *leader, unsigned n, unsigned bytes) {
    struct conn *conn = conn_open(leader->id);
    for (unsigned i = 0; i < n; i++) {
        conn_send(conn, "SET key-%u %0*u", i % 10, (int)bytes, i);
        expect_text("OK", conn_next_reply(conn), __FILE__, __LINE__);
    }
}

static void hold_disk(const struct node *node, bool holds) {
    node->host->disk->faults.holds = holds;
}

/* ---- delayed messages ---- */

/* A delayed heartbeat has an old previous index but a newer commit index. */
SCENARIO(commit_does_not_go_back) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    write_entries(leader, 20, 10);
    settle_cluster();
    struct node *follower = other_node(leader->id, 0);
    uint64_t commit = group_commit_index(group_of(follower, 0));
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND, .term = group_term(group_of(leader, 0))};
    wire.append.prev_index = 1;
    wire.append.prev_term = 1;
    wire.append.commit = commit + 100;
    (void)receive_wire(follower, leader, &wire);
    EXPECT(group_commit_index(group_of(follower, 0)) == commit);
}

static uint64_t held_by_all;

static bool watch_appends(unsigned from, unsigned to, const struct peer_message *message) {
    struct raft_wire wire;
    (void)from;
    (void)to;
    if (message->type == PEER_MESSAGE_APPEND &&
        raft_wire_decode(message->type, message->header, &wire)) {
        EXPECT(wire.append.prev_index >= held_by_all);
    }
    return false;
}

/* A rejection that a later success has overtaken must not make the leader resend entries. With
 * three nodes, the other two would be a quorum, and the leader would conclude that the follower had
 * lost the entries. */
SCENARIO(late_rejections_do_no_harm) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 2});
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    write_entries(leader, 20, 10);
    settle_cluster();
    uint64_t match = group_match_index(group_of(leader, 0), follower->id);
    partition_network(bit(follower));
    conn_send(conn_open(leader->id), "SET on-its-way 1");
    run_for_ms(HEARTBEAT_MS);
    held_by_all = match;
    lose_messages(watch_appends);
    for (uint64_t rejected = match + 1; rejected >= match; rejected--) {
        struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND_RESULT,
                                 .term = group_term(group_of(leader, 0))};
        wire.append_result.rejected = rejected;
        wire.append_result.last_index = match - 10;
        (void)receive_wire(leader, follower, &wire);
    }
    while (net_reset_some(leader->id, follower->id)) {
    }
    partition_network(0);
    settle_cluster();
    EXPECT(leader_of(0) == leader);
}

/* The last truncated entry is committed, although its term is no longer known. */
SCENARIO(an_append_at_the_edge_of_a_cut_log) {
    struct cluster_options options = three;
    options.snapshot_log_bytes = 64 * KIB;
    options.trailing_entries = 5;
    bootstrap_cluster(options);
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    write_entries(leader, 100, 1000);
    settle_cluster();
    UNTIL(log_state(shards_log(follower->server->shards), 0).first > 10);
    uint64_t edge = log_state(shards_log(follower->server->shards), 0).first - 1;
    uint64_t commit = group_commit_index(group_of(follower, 0));
    for (uint64_t prev = edge - 3; prev <= commit; prev++) {
        struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND,
                                 .term = group_term(group_of(leader, 0))};
        wire.append.prev_index = prev;
        wire.append.prev_term = wire.term;
        wire.append.commit = commit;
        const struct raft_wire *answer = receive_wire(follower, leader, &wire);
        EXPECT(answer->kind == PEER_MESSAGE_APPEND_RESULT && answer->append_result.rejected == 0);
        EXPECT(answer->append_result.last_index == (prev <= edge ? commit : prev));
    }
}

static struct group_contact contact_of(const struct node *node) {
    struct group_contact contact = {0};
    EXPECT(group_contact(group_of(node, 0), &contact));
    return contact;
}

static void receive_heartbeat(struct node *to, const struct node *from, uint64_t heard_ms) {
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND, .term = group_term(group_of(from, 0))};
    wire.append.prev_index = 1;
    wire.append.prev_term = 1;
    wire.append.heard_ms = heard_ms;
    (void)receive_wire(to, from, &wire);
}

/* A delayed message does not prove recent contact. Only the send time of the message that it
 * answers counts. */
SCENARIO(late_words_are_no_fresh_contact) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    run_for_ms(200);
    partition_network(0xf & ~bit(other_node(leader->id, follower->id)));
    partition_network(bit(leader) | 1);
    net_path(leader->id, follower->id)->cut = true;
    run_for_ms(ELECTION_MS / 4);
    uint64_t heard_at_ms = contact_of(follower).at_ms;
    receive_heartbeat(follower, leader, heard_at_ms + 1);
    EXPECT(contact_of(follower).at_ms == heard_at_ms + 1);
    /* These times are missing, outdated, or from another boot. */
    uint64_t others[] = {0, heard_at_ms, heard_at_ms + 100 * SIM_S};
    for (unsigned i = 0; i < 3; i++) {
        receive_heartbeat(follower, leader, others[i]);
        EXPECT(contact_of(follower).at_ms == heard_at_ms + 1);
    }
    uint64_t led_at_ms = contact_of(leader).at_ms;
    struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND_RESULT,
                             .term = group_term(group_of(leader, 0))};
    wire.append_result.last_index = group_last_index(group_of(follower, 0));
    wire.append_result.heard_ms = led_at_ms + 1;
    (void)receive_wire(leader, follower, &wire);
    EXPECT(contact_of(leader).at_ms == led_at_ms + 1);
    run_for_ms(4 * ELECTION_MS);
    struct group_contact contact;
    EXPECT(group_role(group_of(leader, 0)) != GROUP_LEADER);
    EXPECT(!group_contact(group_of(leader, 0), &contact));
}

/* ---- sending ---- */

/* Heartbeats are aligned regardless of a shard's last write, so that all shards share socket writes
 * and wake-ups. */
static void check_next_heartbeat(void *data) {
    struct node *node = data;
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t next_ms = group_tick(shards_group(node->server->shards, 0), now_ms);
    EXPECT(next_ms % HEARTBEAT_MS == 0 && next_ms <= now_ms + HEARTBEAT_MS);
}

SCENARIO(heartbeats_keep_to_common_moments) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    for (unsigned i = 0; i < 20; i++) {
        write_entries(leader, 1, 10);
        run_for_ms(HEARTBEAT_MS + 7);
        run_in_node(leader, check_next_heartbeat, leader);
    }
}

/* On an idle leader, libraft stops pipelining to followers. Writes must still be fast, and
 * followers must learn of a commit long before the next heartbeat, without further entries. */
SCENARIO_SEEDS(single_writes_wait_for_no_heartbeat, 3) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    partition_network(bit(follower));
    write_entries(leader, 3, 10);
    run_for_ms(60);
    partition_network(0);
    settle_cluster();
    unsigned late = 0;
    for (unsigned i = 0; i < 40; i++) {
        run_for_ms(20 + kernel_random(200));
        uint64_t sent_at = kernel_now();
        write_entries(leader, 1, 10);
        late += kernel_now() - sent_at > 15 * SIM_MS ? 1 : 0;
        run_for_ms(HEARTBEAT_MS / 2);
        uint64_t last = group_last_index(group_of(leader, 0));
        late += group_commit_index(group_of(follower, 0)) != last ? 1 : 0;
    }
    EXPECT(late <= 2); /* A disk is occasionally slow. */
}

SCENARIO(entries_count_once_they_are_durable) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    for (unsigned i = 1; i <= 3; i++) {
        hold_disk(cluster_node(i), true);
    }
    struct conn *conn = conn_open(leader->id);
    conn_send(conn, "SET a 1");
    run_for_ms(200);
    EXPECT(conn_unread_replies(conn) == 0);
    hold_disk(leader, false);
    run_for_ms(200);
    EXPECT(conn_unread_replies(conn) == 0);
    hold_disk(follower, false);
    run_for_ms(20);
    EXPECT(conn_unread_replies(conn) == 1);
}

/* A deposed leader's entries are replaced while they are still being written. The completion of
 * those writes must not count for the new entries at the same indexes. */
SCENARIO_SEEDS(a_conflicting_suffix_is_replaced_while_it_is_written, 3) {
    bootstrap_cluster(three);
    settle_levels(); /* Their entries would keep the logs apart while the disk is held. */
    struct node *old = leader_of(0);
    partition_network(bit(old));
    hold_disk(old, true);
    struct conn *conn = conn_open(old->id);
    for (unsigned i = 0; i < 8; i++) {
        conn_send(conn, "SET a lost-%u", i);
        run_for_ms(20); /* Each write gets its own entry. */
    }
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != old->id);
    struct node *next = leader_of(0);
    write_entries(next, 1, 10);
    partition_network(0);
    UNTIL(group_term(group_of(old, 0)) == group_term(group_of(next, 0)) &&
          group_last_index(group_of(old, 0)) == group_last_index(group_of(next, 0)));
    hold_disk(old, false);
    run_for_ms(100);
    hold_disk(old, true);
    write_entries(next, 3, 10);
    run_for_ms(100);
    hold_disk(old, false);
    settle_cluster();
}

SCENARIO(a_follower_with_a_full_disk_stays_behind) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    struct node *third = other_node(leader->id, follower->id);
    follower->host->disk->capacity = follower->host->disk->used;
    run_for_ms(3000);
    uint64_t before = group_last_index(group_of(follower, 0));
    write_entries(leader, 200, 10);
    EXPECT(group_leader(group_of(follower, 0)) == leader->id);
    EXPECT(group_last_index(group_of(follower, 0)) == before);
    EXPECT(group_quorum_has_space(group_of(leader, 0)));
    third->host->disk->capacity = third->host->disk->used;
    run_for_ms(3000);
    EXPECT(!group_quorum_has_space(group_of(leader, 0)));
    for (unsigned i = 1; i <= 3; i++) {
        cluster_node(i)->host->disk->capacity = 8 * GIB;
    }
    settle_cluster();
    UNTIL(group_quorum_has_space(group_of(leader, 0)));
}

/* The log still has the entries that the follower lacks, and no further write will truncate it. */
SCENARIO_SEEDS(a_full_follower_gets_a_small_state_in_place_of_entries, 3) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    for (unsigned i = 0; i < 100; i++) {
        EXPECT_ANSWER("OK", leader->id, "SET old-%u %04000u", i, i);
    }
    run_for_ms(15000); /* The follower flushes these keys. */
    follower->host->disk->capacity = follower->host->disk->used + MIB;
    run_for_ms(3000);
    write_entries(leader, 5, 100);
    EXPECT(group_last_index(group_of(follower, 0)) < group_commit_index(group_of(leader, 0)));
    EXPECT_ANSWER("OK", leader->id, "FLUSHALL");
    UNTIL(group_last_index(group_of(follower, 0)) == group_last_index(group_of(leader, 0)));
}

SCENARIO(a_follower_without_room_for_a_small_state_is_seldom_offered_it) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct disk *disk = other_node(leader->id, 0)->host->disk;
    const struct shard *shard = shards_get(leader->server->shards, 0);
    disk->capacity = disk->used / 2;
    run_for_ms(3000);
    write_entries(leader, 5, 100);
    UNTIL(shard->stats.snapshots_failed > 0);
    run_for_ms(60000);
    EXPECT(shard->stats.snapshots_failed >= 4 && shard->stats.snapshots_failed <= 10);
}

/* The entries that the follower lacks are neither cached nor truncated. */
SCENARIO(a_slow_follower_is_fed_from_files) {
    struct cluster_options options = three;
    options.log_cache = 64 * KIB;
    options.snapshot_log_bytes = 64 * MIB;
    bootstrap_cluster(options);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    partition_network(bit(follower));
    write_entries(leader, 1000, 1000);
    EXPECT(log_state(shards_log(leader->server->shards), 0).first == 1);
    partition_network(0);
    settle_cluster();
}

/* Heartbeats still get through. */
SCENARIO(a_slow_link_deposes_nobody) {
    struct cluster_options options = three;
    options.snapshot_log_bytes = 64 * MIB;
    bootstrap_cluster(options);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    uint64_t term = group_term(group_of(leader, 0));
    net_path(leader->id, follower->id)->bytes_per_s = 300000;
    write_entries(leader, 1500, 2000);
    net_path(leader->id, follower->id)->bytes_per_s = 0;
    settle_cluster();
    EXPECT(leader_of(0) == leader && group_term(group_of(leader, 0)) == term);
}

/* A follower's disk ignores syncs and loses acknowledged entries. The follower receives them again,
 * and no node without them is elected. */
SCENARIO_SEEDS(a_follower_that_lost_what_it_acknowledged, 3) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    struct node *third = other_node(leader->id, follower->id);
    run_for_ms(2 * ELECTION_MS);
    partition_network(bit(third));
    write_entries(leader, 10, 10);
    uint64_t kept = group_last_index(group_of(follower, 0));
    follower->host->disk->faults.survival_chance = 0;
    follower->host->disk->faults.ignores_syncs = true;
    write_entries(leader, 10, 10);
    uint64_t last = group_last_index(group_of(leader, 0));
    node_kill(follower, true);
    follower->host->disk->faults.ignores_syncs = false;
    node_start(follower);
    /* The leader stays while it has the only copy of the entries. */
    run_for_ms(4 * ELECTION_MS);
    EXPECT(cluster_leader(0) == leader->id);
    EXPECT(group_last_index(group_of(follower, 0)) == kept);
    partition_network(0);
    settle_cluster();
    EXPECT(group_last_index(group_of(follower, 0)) >= last);
}

/* ---- snapshots and log truncation ---- */

static struct cluster_options truncating_options(unsigned trailing) {
    struct cluster_options options = three;
    options.snapshot_log_bytes = 64 * KIB;
    options.trailing_entries = trailing;
    return options;
}

/* Heartbeats and new entries arrive during the installation. */
SCENARIO_SEEDS(a_snapshot_where_the_log_was_cut, 3) {
    bootstrap_cluster(truncating_options(5));
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    partition_network(bit(follower));
    write_entries(leader, 300, 1000);
    UNTIL(log_state(shards_log(leader->server->shards), 0).first > 100);
    partition_network(0);
    net_path(leader->id, follower->id)->latency_ns = 20 * SIM_MS;
    for (unsigned i = 0; i < 40; i++) {
        write_entries(leader, 1, 10);
        run_for_ms(20);
    }
    settle_cluster();
}

/* The crash can come at any step, including between replacing the state and resetting the log. */
SCENARIO_SEEDS(a_crash_while_a_snapshot_is_installed, 8) {
    bootstrap_cluster(truncating_options(1));
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    node_kill(follower, false); /* After a mere partition, the entries could still arrive. */
    write_entries(leader, 200, 1000);
    UNTIL(log_state(shards_log(leader->server->shards), 0).first > 100);
    node_start(follower);
    UNTIL(follower->server != NULL && group_is_installing(group_of(follower, 0)));
    follower->process->crash_is_power_loss = kernel_random(2) == 0;
    follower->process->die_after_ios = 1 + kernel_random(30);
    while (follower->state != NODE_DOWN) {
        write_entries(leader, 1, 10);
    }
    node_start(follower);
    settle_cluster();
}

/* ---- restarts ---- */

SCENARIO_SEEDS(everybody_restarts_in_the_middle, 3) {
    bootstrap_cluster(three);
    struct conn *conn = conn_open(1);
    for (unsigned round = 0; round < 10; round++) {
        for (unsigned i = 0; i < 10; i++) {
            conn_send(conn, "SET a %u", i);
            run_for_ms(i % 3);
        }
        for (unsigned id = 1; id <= 3; id++) {
            node_kill(cluster_node(id), kernel_random(2) == 0);
        }
        for (unsigned id = 1; id <= 3; id++) {
            node_start(cluster_node(id));
        }
        (void)leader_of(0);
        conn = conn_open(1);
    }
    settle_cluster();
}

/* Entries that a crash lost must not share their term with entries after the restart. */
SCENARIO(a_lone_voter_begins_a_term) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 1});
    struct node *node = leader_of(0);
    EXPECT_ANSWER("OK", node->id, "SET before 1"); /* proves that the term is durable */
    uint64_t term = group_term(group_of(node, 0));
    hold_disk(node, true);
    struct conn *conn = conn_open(1);
    conn_send(conn, "SET a 1");
    run_for_ms(100);
    EXPECT(conn_unread_replies(conn) == 0);
    node->host->disk->faults.survival_chance = 0;
    node_kill(node, true);
    hold_disk(node, false);
    node_start(node);
    EXPECT_ANSWER("nil", leader_of(0)->id, "GET a");
    EXPECT(group_term(group_of(node, 0)) == term + 1);
}
