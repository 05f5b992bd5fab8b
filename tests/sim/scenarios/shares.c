/* Costly projects and background work yield to others. With the lowest thresholds, each job of
 * these scenarios counts as 20 ms of extra work. */
#include <stdio.h>

#include "node/metrics/readiness.h"
#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"
#include "tests/sim/thresholds.h"

enum { REQUESTS = 30, NODES = 3 };

static void start_with_large_value(void) {
    static const uint8_t value[32 << 10];
    thresholds_minimize();
    bootstrap_cluster((struct cluster_options){.n_nodes = NODES});
    settle_levels();
    struct conn *conn = conn_open(leader_of(0)->id);
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
}

static struct conn *open_neighbor(void) {
    struct conn *conn = conn_open(other_node(leader_of(0)->id, 0)->id);
    EXPECT_OF("OK", conn, "AUTH quiet open");
    EXPECT_OF("OK", conn, "SET k v");
    return conn;
}

static struct conn *send_copies(unsigned node) {
    struct conn *conn = conn_open(node);
    for (unsigned i = 0; i < REQUESTS; i++) {
        conn_send(conn, "COPY large copy REPLACE");
        conn_send(conn, "INCR n%u", node);
    }
    return conn;
}

static void expect_copies(struct conn *conn) {
    for (unsigned i = 1; i <= REQUESTS; i++) {
        char number[16];
        snprintf(number, sizeof number, "%u", i);
        EXPECT_NEXT("1", conn);
        EXPECT_NEXT(number, conn);
    }
}

static bool has_replies(struct conn *costly, unsigned n, struct conn *neighbor) {
    EXPECT_OF("v", neighbor, "GET k");
    run_for_ms(20);
    return conn_unread_replies(costly) >= n;
}

SCENARIO(a_costly_project_is_throttled_and_its_gateways_take_turns) {
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct conn *costly[NODES] = {send_copies(1), send_copies(2), send_copies(3)};
    uint64_t began = kernel_now();
    UNTIL(has_replies(costly[0], 2 * REQUESTS, neighbor));
    EXPECT(kernel_now() - began > 3 * SIM_S);
    for (unsigned i = 0; i < NODES; i++) {
        EXPECT(conn_unread_replies(costly[i]) > REQUESTS);
        expect_copies(costly[i]);
        EXPECT(waited_ms(cluster_node(i + 1), WAIT_THROTTLE) > 3000);
    }
}

SCENARIO(a_costly_project_that_is_alone_is_never_throttled) {
    start_with_large_value();
    uint64_t began = kernel_now();
    expect_copies(send_copies(1));
    EXPECT(kernel_now() - began < SIM_S);
    EXPECT(waited_ms(cluster_node(1), WAIT_THROTTLE) == 0);
}

SCENARIO_SEEDS(a_costly_project_keeps_its_order_if_the_leader_dies_while_it_is_throttled, 3) {
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct conn *costly = send_copies(other_node(leader_of(0)->id, 0)->id);
    UNTIL(has_replies(costly, 10, neighbor));
    run_for_ms(17 * (uint64_t)scenario_seed());
    node_kill(leader_of(0), true);
    expect_copies(costly);
}

SCENARIO(a_costly_project_is_throttled_between_reads_without_a_timeout) {
    enum { READS = 200 };
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct conn *costly = conn_open(other_node(leader_of(0)->id, 0)->id);
    uint64_t began = kernel_now();
    for (unsigned i = 0; i < READS; i++) {
        conn_send(costly, "BITCOUNT large");
    }
    UNTIL(has_replies(costly, READS, neighbor));
    EXPECT(kernel_now() - began > 6 * SIM_S);
    EXPECT(waited_ms(other_node(leader_of(0)->id, 0), WAIT_THROTTLE) > 6000);
    for (unsigned i = 0; i < READS; i++) {
        EXPECT_NEXT("0", costly);
    }
}

SCENARIO(a_costly_purge_waits_for_a_quorum_and_continues_after_a_failover) {
    enum { KEYS = 1000 };
    start_with_large_value();
    struct node *leader = leader_of(0);
    struct node *first = other_node(leader->id, 0), *second = other_node(leader->id, first->id);
    struct conn *conn = conn_open(leader->id);
    for (unsigned i = 0; i < KEYS; i++) {
        conn_send(conn, "SET k%u v PX 10000", i);
    }
    UNTIL(conn_unread_replies(conn) == KEYS);
    uint64_t index = group_last_index(group_of(leader, 0));
    hold_jobs(first, true);
    hold_jobs(second, true);
    run_for_ms(12000);
    EXPECT(group_last_index(group_of(leader, 0)) - index < 50);
    node_kill(leader, true);
    hold_jobs(first, false);
    hold_jobs(second, false);
    UNTIL(shards_get(first->server->shards, 0)->state.keys == 1);
}

SCENARIO(a_costly_read_is_not_resent_while_it_runs) {
    start_with_large_value();
    struct node *leader = leader_of(0), *gateway = other_node(leader->id, 0);
    struct conn *conn = conn_open(gateway->id);
    hold_jobs(leader, true);
    conn_send(conn, "BITCOUNT large");
    run_for_ms(1500);
    hold_jobs(leader, false);
    EXPECT_NEXT("0", conn);
    EXPECT(router_stats(gateway->server->router).resent == 0);
}

static struct conn *send_through(const struct node *node, const char *command) {
    struct conn *conn = conn_open(node->id);
    conn_send(conn, "%s", command);
    return conn;
}

SCENARIO(a_costly_request_makes_no_other_time_out_unless_it_is_stuck) {
    start_with_large_value();
    struct node *leader = leader_of(0), *gateway = other_node(leader->id, 0);
    hold_jobs(leader, true);
    hold_jobs(gateway, true);
    feign_long_job(leader, true);
    struct conn *waiting[] = {send_through(leader, "INCR a"), send_through(leader, "EXISTS large"),
                              send_through(gateway, "INCR b"),
                              send_through(gateway, "EXISTS large"),
                              send_through(gateway, "EVAL add 1 n 1")};
    run_for_ms(15000);
    hold_jobs(leader, false);
    hold_jobs(gateway, false);
    for (size_t i = 0; i < sizeof waiting / sizeof waiting[0]; i++) {
        EXPECT_NEXT("1", waiting[i]);
    }
    feign_long_job(leader, false);
    hold_jobs(leader, true);
    struct conn *stuck = send_through(leader, "INCR a");
    run_for_ms(6000);
    EXPECT(text_starts_with(conn_next_reply(stuck), "UNCERTAIN"));
    hold_jobs(leader, false);
}

SCENARIO(a_costly_project_is_throttled_while_its_neighbor_waits_for_an_entry) {
    enum { READS = 200 };
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct node *leader = leader_of(0);
    struct conn *costly = conn_open(leader->id);
    EXPECT_OF("OK", costly, "CONSISTENCY EVENTUAL");
    for (unsigned i = 0; i < READS; i++) {
        conn_send(costly, "BITCOUNT large");
    }
    hold_entries(leader, true);
    conn_send(neighbor, "SET k w");
    run_for_ms(4000);
    EXPECT(conn_unread_replies(costly) > 0 && conn_unread_replies(costly) < READS);
    hold_entries(leader, false);
    EXPECT_NEXT("OK", neighbor);
}

SCENARIO(a_costly_project_is_still_throttled_after_a_long_job_has_silenced_its_neighbor) {
    enum { READS = 200 };
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct node *leader = leader_of(0);
    struct conn *costly = conn_open(leader->id);
    for (unsigned i = 0; i < READS; i++) {
        conn_send(costly, "BITCOUNT large");
    }
    UNTIL(has_replies(costly, READS / 10, neighbor));
    hold_jobs(leader, true);
    feign_long_job(leader, true);
    conn_send(neighbor, "GET k");
    run_for_ms(4000);
    feign_long_job(leader, false);
    hold_jobs(leader, false);
    run_for_ms(1000);
    EXPECT(conn_unread_replies(costly) < READS);
    EXPECT_NEXT("v", neighbor);
}

SCENARIO(a_costly_project_gains_no_turn_from_urgent_writes) {
    enum { URGENT = 36 };
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct conn *costly = send_copies(1), *admin = conn_open(1);
    UNTIL(has_replies(costly, 10, neighbor));
    uint64_t began = kernel_now();
    size_t before = conn_unread_replies(costly);
    for (unsigned i = 0; i < URGENT; i++) {
        EXPECT_OF("OK", admin, "PROJECT SET-QUOTA default %u", 10000000 + i);
        run_for_ms(20);
    }
    uint64_t turns = 2 + (kernel_now() - began) / (100 * SIM_MS);
    EXPECT(turns < URGENT && conn_unread_replies(costly) - before <= 2 * turns);
    expect_copies(costly);
}

SCENARIO(a_costly_read_pauses_those_of_its_project_that_are_already_queued) {
    enum { JOBS = 4 };
    start_with_large_value();
    struct conn *neighbor = open_neighbor(), *costly[JOBS];
    struct node *leader = leader_of(0);
    size_t n_replies = 0;
    hold_jobs(leader, true);
    for (unsigned i = 0; i < JOBS; i++) {
        costly[i] = send_through(leader, "BITCOUNT large");
        run_for_ms(50);
    }
    conn_send(neighbor, "GET k");
    run_for_ms(50);
    hold_jobs(leader, false);
    EXPECT_NEXT("v", neighbor);
    for (unsigned i = 0; i < JOBS; i++) {
        n_replies += conn_unread_replies(costly[i]);
    }
    EXPECT(n_replies <= 2);
    for (unsigned i = 0; i < JOBS; i++) {
        EXPECT_NEXT("0", costly[i]);
    }
}

SCENARIO(a_costly_project_is_not_throttled_after_its_neighbor_has_left) {
    enum { READS = 200 };
    start_with_large_value();
    (void)open_neighbor();
    struct node *leader = leader_of(0);
    struct conn *costly = conn_open(leader->id);
    for (unsigned i = 0; i < READS; i++) {
        conn_send(costly, "BITCOUNT large");
    }
    for (unsigned i = 0; i < 12; i++) {
        feign_long_job(leader, i % 2 == 0);
        run_for_ms(i % 2 == 0 ? 250 : 1000);
    }
    EXPECT(conn_unread_replies(costly) == READS);
}

SCENARIO(only_a_script_that_scans_waits_behind_costly_reads_and_it_does_not_time_out) {
    enum { READERS = 24 };
    start_with_large_value();
    struct conn *neighbor = open_neighbor();
    struct node *leader = leader_of(0);
    for (unsigned i = 0; i < READERS; i++) {
        struct conn *reader = conn_open(leader->id);
        for (unsigned k = 0; k < REQUESTS / 4; k++) {
            conn_send(reader, "BITCOUNT large");
        }
    }
    run_for_ms(500);
    uint64_t began = kernel_now();
    struct conn *script = send_through(other_node(leader->id, 0), "EVAL add 1 n 1");
    UNTIL(has_replies(script, 1, neighbor));
    EXPECT_NEXT("1", script);
    EXPECT(kernel_now() - began < 5 * SIM_S);
    began = kernel_now();
    conn_send(script, "EVAL call 0 DBSIZE");
    UNTIL(has_replies(script, 1, neighbor));
    EXPECT_NEXT("2", script);
    EXPECT(kernel_now() - began > 6 * SIM_S);
}

/* ---- one busy shard of two ---- */

enum { FREE_SHARD, BUSY_SHARD, SHARDS };

/* Connects to the next project of the shard, counting from `number`. */
static struct conn *open_project(unsigned shard, unsigned *number) {
    char project[16];
    do {
        snprintf(project, sizeof project, "p%u", (*number)++);
    } while (slot_shard(slot_of(slice_of(project)), SHARDS) != shard);
    struct conn *conn = conn_open(1);
    EXPECT_OF("OK", conn, "AUTH %s open", project);
    EXPECT_OF("OK", conn, "SET k v");
    return conn;
}

static bool is_of_busy_shard(const struct job *job) {
    return job->shard == BUSY_SHARD;
}

static bool is_scan(const struct job *job) {
    return job->reads.count > 0 && command_is(job->reads.items[0].command, COMMAND_DBSIZE);
}

static void expect_other_shard_to_run_scripts(job_filter_fn selects) {
    enum { PROJECTS = 60 };
    struct conn *waiting[PROJECTS];
    unsigned number = 0;
    bootstrap_cluster((struct cluster_options){.n_nodes = 1, .n_shards = SHARDS});
    settle_levels();
    struct node *node = cluster_node(1);
    struct conn *other = open_project(FREE_SHARD, &number);
    for (unsigned i = 0; i < PROJECTS; i++) {
        waiting[i] = open_project(BUSY_SHARD, &number);
    }
    feign_long_job(node, true);
    hold_selected_jobs(node, selects);
    for (unsigned i = 0; i < PROJECTS; i++) {
        conn_send(waiting[i], "EVAL call 0 DBSIZE");
    }
    run_for_ms(100);
    conn_send(other, "EVAL add 1 n 1");
    UNTIL(conn_unread_replies(other) == 1);
    EXPECT_NEXT("1", other);
    hold_selected_jobs(node, NULL);
    for (unsigned i = 0; i < PROJECTS; i++) {
        UNTIL(conn_unread_replies(waiting[i]) == 1);
        EXPECT_NEXT("1", waiting[i]);
    }
}

SCENARIO(a_busy_shard_reserves_no_script_processes) {
    expect_other_shard_to_run_scripts(is_of_busy_shard);
}

SCENARIO(a_busy_shard_gives_up_the_processes_of_waiting_scripts) {
    expect_other_shard_to_run_scripts(is_scan);
}

static bool can_serve(const struct node *node) {
    return readiness_can_serve(collector_status(node->server->collector));
}

SCENARIO(a_busy_shard_makes_a_node_unready_only_if_a_peer_is_ahead) {
    unsigned number = 0;
    bootstrap_cluster((struct cluster_options){.n_nodes = NODES, .n_shards = SHARDS});
    settle_levels();
    struct conn *conn = open_project(BUSY_SHARD, &number);
    run_for_ms(1000);
    for (unsigned id = 1; id <= NODES; id++) {
        feign_long_job(cluster_node(id), true);
        hold_selected_jobs(cluster_node(id), is_of_busy_shard);
    }
    conn_send(conn, "SET k w");
    run_for_ms(2 * STATUS_STALE_MS);
    EXPECT(can_serve(cluster_node(1)) && can_serve(cluster_node(2)) && can_serve(cluster_node(3)));
    struct node *leader = leader_of(BUSY_SHARD), *late = other_node(leader->id, 0);
    hold_selected_jobs(leader, NULL);
    hold_selected_jobs(other_node(leader->id, late->id), NULL);
    UNTIL(can_serve(leader) && !can_serve(late));
    hold_selected_jobs(late, NULL);
    UNTIL(can_serve(late));
}
