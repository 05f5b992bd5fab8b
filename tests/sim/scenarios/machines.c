/* Replicas and their state machines: apply lag, flushes, log truncation and snapshots. */
#include <stdio.h>
#include <string.h>

#include "node/replica/shard_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

/* These options cause frequent flushes and log truncation. */
static const struct cluster_options small = {
    .n_nodes = 3, .snapshot_log_bytes = 64 * KIB, .trailing_entries = 64};

static struct shard *shard_of(const struct node *node) {
    return shards_get(node->server->shards, 0);
}

static uint64_t first_of(const struct node *node) {
    return log_state(shards_log(node->server->shards), 0).first;
}

static void send_fill(struct conn *conn, unsigned i) {
    static const uint8_t value[1024];
    char text[32];
    snprintf(text, sizeof text, "SET fill-%u", i);
    conn_send_value(conn, slice_make(value, sizeof value), text);
}

static void fill(unsigned n) {
    struct conn *conn = conn_open(leader_of(0)->id);
    for (unsigned i = 0; i < n; i++) {
        send_fill(conn, i);
        EXPECT_NEXT("OK", conn);
    }
}

/* --- applying --------------------------------------------------------------------------------- */

/* A new leader is not ready before it has applied what it found in its log. */
SCENARIO(a_leader_catches_up_before_it_is_ready) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *next = other_node(leader->id, 0);
    hold_jobs(next, true);
    EXPECT_ANSWER("OK", leader->id, "SET key value");
    EXPECT(cluster_transfer(0, next->id));
    UNTIL(shards_is_leader(next->server->shards, 0));
    run_for_ms(300);
    EXPECT(!shard_is_ready(shard_of(next)));
    hold_jobs(next, false);
    EXPECT_ANSWER("value", next->id, "GET key");
}

/* It also applies entries that are no longer in the log's cache. */
SCENARIO(a_follower_that_pauses_catches_up) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .log_cache = 64 * KIB});
    struct node *follower = other_node(leader_of(0)->id, 0);
    uint64_t applied = shard_of(follower)->state.applied_index;
    shard_of(follower)->paced_until_ms = host_monotonic_ns(follower->host) / SIM_MS + 2000;
    fill(200);
    EXPECT(shard_of(follower)->state.applied_index == applied);
    settle_cluster();
    EXPECT(shard_of(follower)->state.keys == 200);
}

/* --- flushes ---------------------------------------------------------------------------------- */

static uint64_t durable_of(const struct node *node) {
    return shard_of(node)->durable.applied_index;
}

/* Enough writes trigger a flush, which truncates the log except for the trailing entries. */
SCENARIO(a_commit_cuts_the_log) {
    bootstrap_cluster(small);
    fill(200);
    run_for_ms(200);
    for (unsigned id = 1; id <= 3; id++) {
        const struct node *node = cluster_node(id);
        EXPECT(durable_of(node) > 100);
        EXPECT(shard_untruncated_bytes(shard_of(node)) < 2 * small.snapshot_log_bytes);
        EXPECT(first_of(node) > 1 && first_of(node) <= durable_of(node));
    }
}

SCENARIO(an_idle_shard_is_committed) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key value");
    uint64_t applied = shard_of(leader)->state.applied_index;
    run_for_ms(5000);
    EXPECT(durable_of(leader) < applied);
    run_for_ms(25000);
    EXPECT(durable_of(leader) == shard_of(leader)->state.applied_index);
}

/* If a flush runs out of space, its changes stay in memory and in the log for the next one.
 * Meanwhile the leader refuses writes that need space. */
SCENARIO(a_commit_without_room_comes_again) {
    bootstrap_cluster(small);
    struct node *node = leader_of(0);
    run_for_ms(12000); /* Earlier entries are flushed. */
    uint64_t durable = durable_of(node);
    fail_jobs(node, 1u << JOB_WRITE_FLUSH);
    fill(40);
    run_for_ms(12000);
    EXPECT(durable_of(node) == durable && first_of(node) <= durable + 1);
    EXPECT(text_starts_with(call_node(node->id, "SET key value"), "NOSPACE"));
    EXPECT_ANSWER("1", node->id, "DEL fill-1");
    fail_jobs(node, 0);
    UNTIL(durable_of(node) > durable + 40);
    EXPECT_ANSWER("OK", node->id, "SET key value");
}

/* A flush counts only when its rows are written and in the manifest. It excludes the entries that
 * are applied meanwhile. */
SCENARIO(the_log_waits_for_a_commit) {
    bootstrap_cluster(small);
    struct node *node = leader_of(0);
    run_for_ms(12000); /* Earlier entries are flushed. */
    uint64_t durable = durable_of(node);
    (void)hold_flush(node, true);
    fill(300);
    UNTIL(hold_flush(node, true));
    EXPECT(durable_of(node) == durable && first_of(node) <= durable + 1);
    (void)hold_flush(node, false);
    UNTIL(durable_of(node) > durable);
    node_kill(node, true);
    node_start(node);
    settle_cluster();
    EXPECT(shard_of(node)->state.keys == 300);
}

/* --- snapshots -------------------------------------------------------------------------------- */

/* A follower that needs truncated entries gets a snapshot. Until it has installed the snapshot, the
 * leader retains the entries after it. */
SCENARIO(a_snapshot_to_a_follower) {
    bootstrap_cluster(small);
    struct node *leader = leader_of(0);
    struct node *lagging = other_node(leader->id, 0);
    partition_network((uint64_t)1 << lagging->id);
    run_for_ms(6000); /* The leader stops retaining entries for the follower. */
    fill(300);
    EXPECT(first_of(leader) > 10);
    partition_network(0);
    UNTIL(shard_of(lagging)->stats.snapshots_installed == 1);
    settle_cluster();
    EXPECT(shard_snapshot_pins(shard_of(leader)) == 0);
    uint64_t got = shard_snapshot_hold(shard_of(leader)).index;
    fill(300);
    run_for_ms(200);
    EXPECT(first_of(leader) > got + 100); /* The follower has caught up. */
    node_kill(lagging, true);             /* the installed state survives */
    node_start(lagging);
    fill(10);
    settle_cluster();
}

/* Installing a large snapshot takes long. Meanwhile libraft requests another, which the follower
 * declines. The log must retain the entries after the first. */
SCENARIO(one_snapshot_does_for_a_follower_that_takes_its_time) {
    bootstrap_cluster(small);
    struct node *leader = leader_of(0);
    struct node *lagging = other_node(leader->id, 0);
    partition_network((uint64_t)1 << lagging->id);
    run_for_ms(6000);
    fill(300);
    hold_jobs(lagging, true);
    partition_network(0);
    UNTIL(shard_of(leader)->stats.snapshots_sent == 1);
    uint64_t got = shard_snapshot_hold(shard_of(leader)).index;
    run_for_ms(900);
    EXPECT(shard_of(leader)->n_snapshots == 1);
    fill(1);
    UNTIL(shard_of(leader)->stats.snapshots_failed > 0);
    UNTIL(shard_snapshot_pins(shard_of(leader)) == 0);
    EXPECT(shard_snapshot_hold(shard_of(leader)).index == got &&
           shard_snapshot_hold(shard_of(leader)).until_ms > 0);
    hold_jobs(lagging, false);
    settle_cluster();
    EXPECT(shard_of(lagging)->stats.snapshots_installed == 1);
}

struct backup {
    struct node *node;
    enum error_code code; /* ERROR_UNCERTAIN until the job completes */
    uint64_t index;       /* last entry in the backup */
};

static void note_backup(void *data, struct job *job) {
    struct backup *backup = data;
    backup->code = job->code;
    backup->index = job->flushed.applied_index;
}

static void begin_backup(void *data) {
    struct backup *backup = data;
    backup->code = ERROR_UNCERTAIN;
    EXPECT(shard_pin_backup(shard_of(backup->node), false, note_backup, backup));
}

/* Simulates libraft's request to send a snapshot to the next node. */
static void need_snapshot(void *data) {
    struct node *node = data;
    struct group_event needed = {.kind = GROUP_SNAPSHOT_NEEDED, .node = node->id % 3 + 1};
    shard_on_group_event(shard_of(node), &needed);
}

static void end_backup(void *data) {
    shard_unpin_backup(shard_of(data));
}

/* The flush in progress lacks entries that the snapshot needs, so the snapshot waits for
 * another. */
SCENARIO(a_snapshot_has_what_was_applied_before) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct backup backup = {.node = leader_of(0)};
    struct shard *shard = shard_of(backup.node);
    (void)hold_flush(backup.node, true);
    fill(5);
    UNTIL(hold_flush(backup.node, true));
    fill(20);
    uint64_t applied = shard->state.applied_index;
    run_in_node(backup.node, begin_backup, &backup);
    run_for_ms(1000);
    EXPECT(backup.code == ERROR_UNCERTAIN && shard_snapshot_pins(shard) == 1);
    (void)hold_flush(backup.node, false);
    UNTIL(backup.code == ERROR_NONE);
    EXPECT(backup.index >= applied);
    run_in_node(backup.node, end_backup, backup.node);
    UNTIL(shard_snapshot_pins(shard) == 0);
    run_in_node(backup.node, need_snapshot, backup.node);
    UNTIL(shard_snapshot_hold(shard).follower != 0); /* The snapshot was sent. */
    UNTIL(shard_snapshot_pins(shard) == 0);
}

static void expect_log_truncation(const struct node *node) {
    uint64_t before = first_of(node);
    fill(200);
    UNTIL(first_of(node) > before);
}

/* A snapshot that is not released would block all later ones. */
SCENARIO(a_snapshot_that_comes_to_nothing_is_let_go) {
    bootstrap_cluster(small);
    struct backup backup = {.node = leader_of(0)};
    fill(5);
    fail_jobs(backup.node, 1u << JOB_PIN_SNAPSHOT);
    run_in_node(backup.node, begin_backup, &backup);
    UNTIL(backup.code == ERROR_NOSPACE);
    fail_jobs(backup.node, 0);
    expect_log_truncation(backup.node);
    hold_jobs(backup.node, true);
    run_in_node(backup.node, need_snapshot, backup.node);
    /* The node is deposed before the snapshot exists. */
    partition_network((uint64_t)1 << backup.node->id);
    UNTIL(!shards_is_leader(backup.node->server->shards, 0));
    hold_jobs(backup.node, false);
    run_for_ms(100);
    EXPECT(shard_snapshot_pins(shard_of(backup.node)) == 0);
    partition_network(0);
    settle_cluster();
    expect_log_truncation(backup.node);
}

static bool accepts(const struct node *node, struct snapshot_info info, int64_t later) {
    info.index = (uint64_t)((int64_t)shard_of(node)->state.applied_index + later);
    return shard_accepts_snapshot(shard_of(node), &info);
}

/* A replica declines a snapshot that is outdated or from a deposed leader. It also declines any
 * snapshot while it leads or sends its own. */
SCENARIO(snapshots_that_are_not_wanted) {
    bootstrap_cluster(small);
    struct node *leader = leader_of(0);
    struct node *node = other_node(leader->id, 0);
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shards_group(leader->server->shards, 0), servers);
    struct payload *config = group_encode_config(servers, n);
    uint64_t term = group_term(shards_group(leader->server->shards, 0));
    struct snapshot_info info = {
        .leader_term = term, .term = term, .config_index = 1, .config = payload_slice(config)};
    EXPECT(accepts(node, info, 100) && !accepts(node, info, 0) && !accepts(leader, info, 100));
    info.leader_term--;
    EXPECT(!accepts(node, info, 100));
    info.leader_term++;
    info.config = slice_of("x");
    EXPECT(!accepts(node, info, 100));
    info.config = payload_slice(config);
    struct backup backup = {.node = node};
    EXPECT(accepts(node, info, 100));
    run_in_node(backup.node, begin_backup, &backup);
    EXPECT(!accepts(node, info, 100));
    UNTIL(backup.code == ERROR_NONE);
    shard_unpin_backup(shard_of(node));
    EXPECT(accepts(node, info, 100));
    payload_unref(config);
}

/* --- snapshots that arrive at a bad time ------------------------------------------------------ */

/* Returns as soon as the follower has begun to receive a snapshot. */
static void begin_transfer(struct node *follower) {
    partition_network(bit(follower));
    run_for_ms(6000);
    fill(160);
    follower->host->disk->faults.holds = true;
    partition_network(0);
    UNTIL(has_file(follower->host->disk, ".incoming"));
    follower->host->disk->faults.holds = false;
    EXPECT(!shard_of(follower)->is_replacing);
}

static struct node *bootstrap_with_follower(void) {
    bootstrap_cluster(small);
    settle_levels();
    return other_node(leader_of(0)->id, 0);
}

static void expect_discarded(const struct node *node) {
    UNTIL(!has_file(node->host->disk, ".incoming") && !shard_of(node)->is_replacing);
    EXPECT(shard_of(node)->state.keys == 0);
}

static void expect_caught_up_durably(struct node *node) {
    settle_cluster();
    node_kill(node, true);
    verify_and_start(node);
    settle_cluster();
    EXPECT(shard_of(node)->state.keys == 160 && !has_file(node->host->disk, ".incoming"));
}

SCENARIO(a_late_snapshot_does_not_replace_the_files_of_a_backup) {
    struct backup backup = {.node = bootstrap_with_follower()};
    begin_transfer(backup.node);
    run_in_node(backup.node, begin_backup, &backup);
    expect_discarded(backup.node);
    UNTIL(backup.code == ERROR_NONE);
    run_in_node(backup.node, end_backup, backup.node);
    expect_caught_up_durably(backup.node);
}

SCENARIO(a_late_snapshot_of_a_deposed_leader_is_discarded) {
    struct node *node = bootstrap_with_follower();
    struct node *leader = leader_of(0);
    begin_transfer(node);
    hold_jobs(node, true);
    UNTIL(shard_of(node)->is_replacing);
    uint64_t term = group_term(group_of(node, 0));
    node_kill(leader, true);
    UNTIL(group_term(group_of(node, 0)) > term);
    hold_jobs(node, false);
    expect_discarded(node);
    node_start(leader);
    expect_caught_up_durably(node);
}

SCENARIO(a_late_snapshot_waits_for_a_flush) {
    struct node *node = bootstrap_with_follower();
    (void)hold_flush(node, true);
    fill(1);
    UNTIL(hold_flush(node, true));
    begin_transfer(node);
    UNTIL(shard_of(node)->is_replacing);
    run_for_ms(500);
    EXPECT(shard_of(node)->stats.snapshots_installed == 0);
    (void)hold_flush(node, false);
    UNTIL(shard_of(node)->stats.snapshots_installed == 1);
    expect_caught_up_durably(node);
}

/* The stop comes during the transfer, the verification or the installation. */
SCENARIO_SEEDS(a_late_snapshot_arrives_while_the_node_stops, 3) {
    struct node *node = bootstrap_with_follower();
    begin_transfer(node);
    UNTIL(scenario_seed() < 2 || shard_of(node)->is_replacing);
    UNTIL(scenario_seed() < 3 || has_file(node->host->disk, ".received"));
    node_stop(node);
    UNTIL(node->state == NODE_DOWN);
    EXPECT(node->clean_stop);
    verify_and_start(node);
    expect_caught_up_durably(node);
}

SCENARIO(a_late_snapshot_that_cannot_be_installed_stops_the_node) {
    struct node *node = bootstrap_with_follower();
    fail_jobs(node, 1u << JOB_INSTALL);
    node->process->io_failed = true;
    begin_transfer(node);
    UNTIL(node->state == NODE_DOWN);
    verify_and_start(node);
    expect_caught_up_durably(node);
}

SCENARIO(a_received_snapshot_that_is_corrupt_on_disk_is_discarded) {
    struct node *node = bootstrap_with_follower();
    begin_transfer(node);
    hold_jobs(node, true);
    UNTIL(shard_of(node)->is_replacing);
    struct inode *file = disk_find(node->host->disk, "/data/shard-0.db.incoming");
    memset(inode_bytes(file) + file->size / 2, 0xff, file->size / 4);
    hold_jobs(node, false);
    expect_discarded(node);
    EXPECT(shard_of(node)->stats.snapshots_failed == 1);
    expect_caught_up_durably(node);
}

/* --- flush triggers --------------------------------------------------------------------------- */

/* One command with many keys, or one that makes a value a little longer. */
static void send_costly_write(struct conn *conn, unsigned kind) {
    static const char *const names[] = {"MSET", "DEL", "APPEND long"};
    static const uint8_t added[1024];
    char text[4000];
    int n = snprintf(text, sizeof text, "%s", names[kind]);
    for (unsigned i = 0; i < 300 && kind < 2; i++) {
        n += snprintf(text + n, sizeof text - (size_t)n, kind == 0 ? " a%u v" : " b%u", i);
    }
    if (kind == 2) {
        conn_send_value(conn, slice_make(added, sizeof added), text);
    } else {
        conn_send(conn, "%s", text);
    }
    (void)conn_next_reply(conn);
}

/* Multi-key writes, deletions of missing keys and changes to a long value are small entries that
 * are expensive to replay. The replay time must still stay within its limit, apart from entries
 * that are applied during a flush. */
SCENARIO(what_a_crash_repeats_is_bounded) {
    enum { REPLAY_LIMIT_US = 20000, ROUNDS = 300 };
    bootstrap_cluster((struct cluster_options){.snapshot_log_bytes = 64 * MIB});
    struct node *node = leader_of(0);
    const uint64_t *replay_us = &shard_of(node)->state.replay_us;
    struct conn *conn = conn_open(node->id);
    shards_replay(node->server->shards)->max_us = REPLAY_LIMIT_US;
    for (unsigned kind = 0; kind < 3; kind++) {
        uint64_t largest_us = 0;
        unsigned commits = 0;
        for (unsigned i = 0; i < ROUNDS; i++) {
            uint64_t before_us = *replay_us;
            send_costly_write(conn, kind);
            largest_us = *replay_us > largest_us ? *replay_us : largest_us;
            commits += *replay_us < before_us ? 1 : 0;
        }
        EXPECT(largest_us >= REPLAY_LIMIT_US / 3 &&
               largest_us <= REPLAY_LIMIT_US + REPLAY_LIMIT_US / 2);
        EXPECT(commits >= 3);
    }
}

/* Changes that exceed the state machine's cache are flushed early. */
SCENARIO(a_full_cache_is_committed_early) {
    enum { PIPELINE_DEPTH = 50 };
    bootstrap_cluster((struct cluster_options){.shard_cache = MIB, .snapshot_log_bytes = 64 * MIB});
    const struct shard *shard = shard_of(leader_of(0));
    struct conn *conn = conn_open(leader_of(0)->id);
    run_for_ms(12000); /* Earlier entries are flushed. */
    uint64_t committed = shard->state.flushed_index;
    uint64_t began = kernel_now();
    for (unsigned i = 0; i < 3000; i++) {
        send_fill(conn, i);
        if (i >= PIPELINE_DEPTH) {
            EXPECT_NEXT("OK", conn);
        }
        kernel_run_until(kernel_now() + 100 * SIM_US);
    }
    EXPECT(kernel_now() < began + 900 * SIM_MS);
    EXPECT(shard->state.flushed_index > committed + 500);
}

/* Overwrites the same keys repeatedly, pausing for `rest_ms` after each batch. Returns the longest
 * compaction step. */
static uint64_t longest_compaction_ms(struct conn *conn, unsigned together, uint64_t rest_ms) {
    enum { KEYS = 2000 };
    const struct shard *shard = shard_of(leader_of(0));
    uint64_t longest = 0;
    uint64_t since = kernel_now();
    for (unsigned i = 0; i < 8 * KEYS; i += together) {
        for (unsigned k = 0; k < together; k++) {
            send_fill(conn, (i + k) % KEYS);
        }
        for (unsigned k = 0; k < together; k++) {
            EXPECT_NEXT("OK", conn);
        }
        run_for_ms(rest_ms);
        since = shard_is_compacting(shard) && !shard->room.is_behind ? since : kernel_now();
        longest = kernel_now() - since > longest ? kernel_now() - since : longest;
    }
    return longest / SIM_MS;
}

SCENARIO(merges_take_their_time_while_little_is_written) {
    bootstrap_cluster(
        (struct cluster_options){.snapshot_log_bytes = 2 * MIB, .shard_cache = 32 * MIB});
    struct conn *conn = conn_open(leader_of(0)->id);
    uint64_t calm_ms = longest_compaction_ms(conn, 10, 10);
    (void)longest_compaction_ms(conn, 50, 5); /* The throttle adapts to the new rate. */
    uint64_t busy_ms = longest_compaction_ms(conn, 50, 5);
    EXPECT(busy_ms > 0 && 2 * calm_ms > 3 * busy_ms);
}

/* No write follows the deletes, so only a timer can make the shard try again. */
SCENARIO(garbage_is_collected_once_its_copy_fits) {
    static const uint8_t value[100 * KIB];
    bootstrap_cluster(
        (struct cluster_options){.snapshot_log_bytes = 16 * MIB, .shard_cache = 32 * MIB});
    const struct node *node = leader_of(0);
    const struct machine_disk_usage *room = &shards_get(node->server->shards, 0)->room;
    struct disk *disk = node->host->disk;
    struct conn *conn = conn_open(node->id);
    for (unsigned i = 0; i < 20; i++) {
        char command[32];
        snprintf(command, sizeof command, "SET %u", i);
        conn_send_value(conn, slice_make(value, sizeof value), command);
        EXPECT_NEXT("OK", conn);
    }
    UNTIL(room->file_bytes >= 20 * sizeof value);
    EXPECT_OF("10", conn, "DEL 0 2 4 6 8 10 12 14 16 18");
    for (unsigned ms = 0; ms < 20000; ms += 10) {
        disk->capacity = disk->used + 5 * sizeof value;
        run_for_ms(10);
    }
    EXPECT(room->file_bytes >= 20 * sizeof value);
    disk->capacity = disk->used + 20 * sizeof value;
    UNTIL(room->file_bytes < 13 * sizeof value);
}
