/* The memory that large log entries occupy on a node does not grow with its shards or projects. */
#include <stdio.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/scenario.h"
#include "tests/sim/thresholds.h"

enum { SHARDS = 12, VALUE_BYTES = 512 << 10 };

static struct conn *open_project_in(const struct node *gateway, unsigned shard, unsigned n_shards) {
    static unsigned number;
    char project[16];
    do {
        snprintf(project, sizeof project, "p%u", number++);
    } while (slot_shard(slot_of(slice_of(project)), n_shards) != shard);
    struct conn *conn = conn_open(gateway->id);
    EXPECT_OF("OK", conn, "AUTH %s open", project);
    return conn;
}

static void start(unsigned n_shards) {
    thresholds_minimize();
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = 3, .n_shards = n_shards, .shard_cache = 64 << 10});
    settle_levels();
}

static bool all_have_replies(struct conn *const *conns, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        if (conn_unread_replies(conns[i]) == 0) {
            return false;
        }
    }
    return true;
}

static unsigned count_large_memtables(const struct node *node) {
    unsigned n = 0;
    for (unsigned k = 0; k < SHARDS; k++) {
        n += shards_get(node->server->shards, k)->state.memtable_bytes >= VALUE_BYTES;
    }
    return n;
}

SCENARIO_SEEDS(a_follower_holds_the_rows_of_one_oversized_entry_at_a_time, 3) {
    static const uint8_t value[VALUE_BYTES];
    start(SHARDS);
    struct node *follower = cluster_node(scenario_seed());
    /* The entries arrive one by one, but the follower gets to apply them all at once. */
    uint64_t resume_ms = host_monotonic_ns(follower->host) / SIM_MS + 3000;
    for (unsigned k = 0; k < SHARDS; k++) {
        if (leader_of(k) != follower) {
            struct conn *conn = open_project_in(leader_of(k), k, SHARDS);
            shards_get(follower->server->shards, k)->paced_until_ms = resume_ms;
            conn_send_value(conn, slice_make(value, sizeof value), "SET large");
            EXPECT_NEXT("OK", conn);
            run_for_ms(100);
        }
    }
    follower->host->disk->faults.sync_extra_ns = 20 * SIM_MS;
    unsigned most = 0;
    for (unsigned ms = 0; ms < 5000; ms++) {
        run_for_ms(1);
        most = count_large_memtables(follower) > most ? count_large_memtables(follower) : most;
    }
    EXPECT(most == 1);
    settle_cluster();
}

static unsigned n_sent_entries;

static bool count_entries(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    n_sent_entries += message->type == PEER_MESSAGE_APPEND ? message->n_attachments : 0;
    return false;
}

SCENARIO(a_follower_with_a_stalled_disk_queues_a_limited_number_of_entries) {
    enum { ENTRIES = 16, HEARTBEATS_PER_S = 20 };
    static const uint8_t value[20 << 10];
    start(1);
    struct node *leader = leader_of(0), *follower = other_node(leader->id, 0);
    struct conn *conn = conn_open(leader->id);
    follower->host->disk->faults.sync_extra_ns = 3 * SIM_S;
    for (unsigned i = 0; i < ENTRIES; i++) {
        conn_send_value(conn, slice_make(value, sizeof value), "SET large");
        EXPECT_NEXT("OK", conn);
        EXPECT(log_stats(shards_log(follower->server->shards)).queued_bytes < 2 * sizeof value);
    }
    /* The leader stops each attempt at the first rejection. */
    net_path(leader->id, follower->id)->bytes_per_s = 8 * MIB;
    net_path(leader->id, follower->id)->window_bytes = sizeof value;
    lose_messages(count_entries);
    run_for_ms(1000);
    EXPECT(n_sent_entries > 0 && n_sent_entries < 5 * HEARTBEATS_PER_S);
    follower->host->disk->faults.sync_extra_ns = 0;
    settle_cluster();
}

SCENARIO(a_leader_logs_the_large_effects_of_one_script_at_a_time) {
    enum { PROJECTS = 4, EFFECT_BYTES = 20000 };
    struct conn *conns[PROJECTS];
    start(1);
    struct node *leader = leader_of(0);
    for (unsigned i = 0; i < PROJECTS; i++) {
        conns[i] = open_project_in(leader, 0, 1);
    }
    leader->host->disk->faults.sync_extra_ns = 100 * SIM_MS;
    other_node(leader->id, 0)->host->disk->faults.sync_extra_ns = 100 * SIM_MS;
    for (unsigned i = 0; i < PROJECTS; i++) {
        conn_send(conns[i], "EVAL call 0 SETRANGE large %u x", EFFECT_BYTES - 1);
    }
    while (!all_have_replies(conns, PROJECTS)) {
        run_for_ms(1);
        EXPECT(router_stats(leader->server->router).uncommitted_bytes < 2 * EFFECT_BYTES);
    }
    for (unsigned i = 0; i < PROJECTS; i++) {
        EXPECT_NEXT("20000", conns[i]);
    }
}

/* The node admits the calls before its memory becomes short. */
SCENARIO(queued_scripts_with_large_effects_fail_together_while_memory_is_short) {
    enum { CALLS = 20 };
    start(1);
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(leader->id);
    conn_send(conn, "EVAL slow 1 n 1 1000");
    run_for_ms(100);
    for (unsigned i = 0; i < CALLS; i++) {
        conn_send(conn, "EVAL call 0 SETRANGE large%u 19999 x", i);
    }
    run_for_ms(100);
    uv_faults_of(leader->host)->extra_resident_bytes = leader->config.max_memory / 16 * 13;
    run_for_ms(6000);
    EXPECT(conn_unread_replies(conn) == 1 + CALLS);
    EXPECT_NEXT("1", conn);
    for (unsigned i = 0; i < CALLS; i++) {
        EXPECT(text_starts_with(conn_next_reply(conn), "BUSY"));
    }
    uv_faults_of(leader->host)->extra_resident_bytes = 0;
    run_for_ms(1000);
    EXPECT_OF("1", conn, "DBSIZE");
    EXPECT_OF("20000", conn, "EVAL call 0 SETRANGE large 19999 x");
}

static void delay_log_read(const char *path) {
    if (strstr(path, "/log/") != NULL && !uv_is_loop_thread()) {
        posix_before_read = NULL;
        thread_sleep(2 * SIM_S);
    }
}

/* The leader's quorum depends on the follower that is catching up. */
SCENARIO(a_follower_gets_heartbeats_while_its_entries_are_read) {
    static const uint8_t value[100 << 10];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .log_cache = 64 << 10});
    settle_levels();
    struct node *leader = leader_of(0), *behind = other_node(leader->id, 0);
    struct node *other = other_node(leader->id, behind->id);
    struct conn *conn = conn_open(leader->id);
    node_kill(behind, false);
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
    UNTIL(log_stats(shards_log(leader->server->shards)).cache_bytes < sizeof value);
    uint64_t term = group_term(group_of(leader, 0));
    posix_before_read = delay_log_read;
    node_start(behind);
    run_for_ms(500);
    node_kill(other, false);
    EXPECT(group_last_index(group_of(behind, 0)) < group_last_index(group_of(leader, 0)));
    EXPECT_OF("OK", conn, "SET small 1");
    EXPECT(group_term(group_of(leader, 0)) == term);
}
