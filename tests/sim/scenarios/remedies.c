/* Causes the health problems that are too brief or too slow for real processes, and follows their
 * advice. tests/integration/cluster/test_remedies.py has the others, and checks that none is
 * missing. */
#include <stdio.h>
#include <string.h>

#include "node/metrics/readiness.h"
#include "node/server/server_internal.h"
#include "protocol/health/node_info.h"
#include "tests/sim/checks/reports.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

/* A scenario that has to end without any problem. */
#define REMEDY(name)                                                                               \
    static void remedy_##name(void);                                                               \
    SCENARIO(remedy_for_##name) {                                                                  \
        remedy_##name();                                                                           \
        await_problem(REASON_NONE);                                                                \
    }                                                                                              \
    static void remedy_##name(void)

enum { LAG_MAX = 20 };

/* The simulator forgets the server of a node as soon as that node is told to stop. */
static struct server *stopping;

static bool has_tag(const struct buffer *text, enum reason_code code) {
    for (const char *end = "] "; *end != '\0' && text->size > 0; end++) {
        char tag[64];
        snprintf(tag, sizeof tag, "[%s%c", reason_table[code].code, *end);
        if (memmem(text->data, text->size, tag, strlen(tag)) != NULL) {
            return true;
        }
    }
    return false;
}

/* The status shows only the first reason why a node is not ready, and /readyz shows all. */
static bool is_reported(enum reason_code code, struct buffer *text) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        const struct server *server =
            cluster_node(id)->state == NODE_STOPPING ? stopping : cluster_node(id)->server;
        if (server != NULL && !readiness_is_ready(collector_status(server->collector))) {
            readiness_write_text(collector_status(server->collector), true, text);
        }
    }
    if (!has_tag(text, code)) {
        reports_write_problems(LAG_MAX, text);
    }
    return code == REASON_NONE ? text->size == 0 : has_tag(text, code);
}

static void await_problem(enum reason_code code) {
    struct buffer text = {0};
    for (uint64_t end = kernel_now() + 60 * SIM_S; !is_reported(code, &text); text.size = 0) {
        if (kernel_now() >= end) {
            sim_fail("NEVER '%s', but:\n%.*s", reason_table[code].code, (int)text.size,
                     (const char *)text.data);
        }
        run_for_ms(50);
    }
    buffer_free(&text);
}

static void start(struct cluster_options options) {
    bootstrap_cluster(options);
    settle_levels();
    UNTIL(sim_placement_is_optimal());
}

static struct {
    unsigned type;
    unsigned node; /* the sender or the receiver; 0 for any */
} dropped;

static bool is_dropped(unsigned from, unsigned to, const struct peer_message *message) {
    return message->type == dropped.type &&
           (dropped.node == 0 || dropped.node == from || dropped.node == to);
}

static void drop(unsigned type, unsigned node) {
    dropped.type = type;
    dropped.node = node;
    lose_messages(is_dropped);
}

/* Each step of a change then takes long enough to be seen. */
static void set_latency_ms(uint64_t ms) {
    for (unsigned from = 1; from <= cluster_options()->n_nodes; from++) {
        for (unsigned to = 1; to <= cluster_options()->n_nodes; to++) {
            net_path(from, to)->propagation_ns = ms * SIM_MS;
        }
    }
}

static void refresh_status(void *data) {
    (void)server_status(data);
}

REMEDY(a_start_and_a_restart) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    await_problem(REASON_STARTING);
    await_problem(REASON_NONE);
    struct node *leader = leader_of(0);
    set_latency_ms(100);
    stopping = leader->server;
    node_stop(leader);
    run_for_ms(20);
    run_in_node(leader, refresh_status, stopping);
    await_problem(REASON_STOPPING);
    UNTIL(leader->state == NODE_DOWN);
    node_start(leader);
}

/* Returns how many seconds the status takes to become healthy. */
static uint64_t seconds_to_recover(struct node *node) {
    uint64_t began = kernel_now();
    node_start(node);
    await_problem(REASON_NONE);
    return (kernel_now() - began) / SIM_S;
}

REMEDY(a_crash_loop) {
    start((struct cluster_options){.n_nodes = 3, .heartbeat_ms = 100});
    struct node *node = other_node(leader_of(0)->id, 0);
    for (unsigned i = 0; i < 2; i++) {
        node_kill(node, i == 0);
        EXPECT(seconds_to_recover(node) < 5);
        run_for_ms(15000);
    }
    node_kill(node, false);
    EXPECT(seconds_to_recover(node) >= 30);

    node_kill(node, true);
    node_start(node);
    await_problem(REASON_CRASH_LOOP);
    node_stop(node);
    UNTIL(node->state == NODE_DOWN);
    EXPECT(seconds_to_recover(node) < 5);

    for (unsigned i = 0; i < 3; i++) { /* These deaths are too far apart. */
        node_kill(node, false);
        run_for_ms(i > 0 ? 460000 : 0);
        EXPECT(seconds_to_recover(node) < 5);
    }
}

REMEDY(a_leadership_transfer) {
    start((struct cluster_options){.n_nodes = 3});
    set_latency_ms(100);
    unsigned leader = leader_of(0)->id;
    EXPECT_ANSWER("OK", leader, "CLUSTER TRANSFER 0 %u", other_node(leader, 0)->id);
    await_problem(REASON_LEADER_TRANSFER);
}

REMEDY(a_partition) {
    start((struct cluster_options){.n_nodes = 2});
    partition_network(bit(cluster_node(1)));
    await_problem(REASON_SHARDS_LEADERLESS);
    await_problem(REASON_NO_LEADER);
    await_problem(REASON_PEERS_DISCONNECTED);
    partition_network(0);
}

static void write_entries(unsigned node) {
    for (unsigned i = 0; i < 4 * LAG_MAX; i++) {
        EXPECT_ANSWER("OK", node, "SET key %u", i);
    }
}

REMEDY(a_slow_follower) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *follower = other_node(leader_of(0)->id, 0);
    hold_entries(follower, true);
    write_entries(leader_of(0)->id);
    await_problem(REASON_NODE_LAGGING);
    await_problem(REASON_REPLICA_STALE);
    await_problem(REASON_NODE_NOT_READY);
    hold_entries(follower, false);
}

static void quarantine(void *data) {
    struct node *node = data;
    node->may_have_bit_rot = true;
    shard_quarantine(shards_get(node->server->shards, 0), GROUP_CORRUPT, "testing", "injected");
}

REMEDY(a_corrupt_replica) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *follower = other_node(leader_of(0)->id, 0);
    set_latency_ms(100);
    run_in_node(follower, quarantine, follower);
    await_problem(REASON_REPLICA_QUARANTINED);
    await_problem(REASON_REPLICA_CORRUPT);
}

REMEDY(a_new_node) {
    start((struct cluster_options){
        .n_nodes = 4, .n_initial_members = 3, .n_shards = 2, .trailing_entries = 1});
    struct node *node = cluster_node(4);
    write_entries(1);
    node->listed = node->joins = true;
    cluster_reread_files();
    node_start(node);
    run_for_ms(2000);
    await_problem(REASON_NOT_ADDED);
    await_problem(REASON_NODE_NOT_MEMBER);
    set_latency_ms(100);
    drop(PEER_MESSAGE_APPEND, node->id);
    EXPECT_ANSWER("OK", 1, "CLUSTER ADD 4");
    await_problem(REASON_MEMBERSHIP_CHANGE);
    await_problem(REASON_MEMBERS_DIFFER);
    await_problem(REASON_MEMBERS_CHANGING);
    await_problem(REASON_NODE_LEARNER);
    lose_messages(NULL);
    await_problem(REASON_INSTALLING_SNAPSHOT);
}

REMEDY(a_drain) {
    start((struct cluster_options){.n_nodes = 4, .n_shards = 4, .replicas = 3});
    set_latency_ms(100);
    EXPECT_ANSWER("OK", 1, "CLUSTER DRAIN 4");
    await_problem(REASON_NODE_DRAINING);
    await_problem(REASON_SHARD_MOVING);
    await_problem(REASON_SHARDS_MOVING);
}

REMEDY(a_lost_disk) {
    start((struct cluster_options){.n_nodes = 3, .n_shards = 2, .replicas = 3});
    struct node *node = cluster_node(3);
    sim_placement_note_removal(node);
    node_kill(node, false);
    disk_wipe(node->host->disk);
    invariants_forget_node(node);
    node->blank = node->joins = true;
    node_start(node);
    run_for_ms(2000);
    await_problem(REASON_REFUSED_BY_PEER);
    EXPECT_ANSWER("OK", 1, "CLUSTER REPLACE 3");
    await_problem(REASON_UNDER_REPLICATED);
}

REMEDY(a_split_without_disk_space) {
    start((struct cluster_options){.n_nodes = 1, .n_shards = 2, .heartbeat_ms = 100});
    fail_jobs(cluster_node(1), 1U << JOB_MAKE_CHILD);
    EXPECT_ANSWER("2", 1, "CLUSTER SPLIT 1");
    await_problem(REASON_SPLITTING);
    run_for_ms(300000);
    await_problem(REASON_SPLIT_STUCK);
    fail_jobs(cluster_node(1), 0);
}

REMEDY(a_state_machine_that_is_stuck) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *stuck = leader_of(0);
    hold_entries(stuck, true);
    conn_send(conn_open(other_node(stuck->id, 0)->id), "SET a 1");
    await_problem(REASON_APPLY_STALLED);
    node_kill(stuck, false);
    node_start(stuck);
}
