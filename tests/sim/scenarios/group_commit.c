/* Group commit across shards: see node/router/schedule/commit_delay.h. */
#include <stdio.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/scenario.h"

enum { CLIENTS = 48, SHARDS = 8 };

struct writer {
    struct conn *conn;
    unsigned acknowledged;
};

static struct writer writers[CLIENTS];

static void start_writers(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_shards = SHARDS});
    settle_levels();
    for (unsigned i = 0; i < CLIENTS; i++) {
        writers[i].conn = conn_open(1 + i % 3);
        EXPECT_OF("OK", writers[i].conn, "AUTH project-%u any", i);
    }
    for (unsigned i = 0; i < CLIENTS; i++) {
        conn_send(writers[i].conn, "INCR counter");
    }
}

static void expect_next_count(struct writer *writer) {
    char expected[16];
    snprintf(expected, sizeof expected, "%u", ++writer->acknowledged);
    EXPECT_NEXT(expected, writer->conn);
}

/* Returns a node that is delaying writes, or NULL. */
static struct node *continue_writing(void) {
    for (unsigned i = 0; i < CLIENTS; i++) {
        if (conn_unread_replies(writers[i].conn) > 0) {
            expect_next_count(&writers[i]);
            conn_send(writers[i].conn, "INCR counter");
        }
    }
    for (unsigned id = 1; id <= 3; id++) {
        if (cluster_node(id)->server->router->group_commit.delay.held > 0) {
            return cluster_node(id);
        }
    }
    return NULL;
}

static void finish_writing(void) {
    for (unsigned i = 0; i < CLIENTS; i++) {
        expect_next_count(&writers[i]);
        conn_send(writers[i].conn, "INCR counter");
        expect_next_count(&writers[i]);
    }
}

SCENARIO_SEEDS(delayed_writes_commit_when_no_more_arrive, 2) {
    struct node *node;
    start_writers();
    UNTIL((node = continue_writing()) != NULL);
    run_for_ms(2 * ROUTER_BATCH_WAIT_MS);
    EXPECT(node->server->router->group_commit.delay.held == 0);
    finish_writing();
}

/* Keeps writing with this sync time, and counts the writes that wait in a batch once the nodes have
 * adapted to it. */
static unsigned count_batched(uint64_t sync_ns) {
    unsigned writes = 0;
    for (unsigned id = 1; id <= 3; id++) {
        cluster_node(id)->host->disk->faults.sync_ns = sync_ns;
    }
    for (unsigned ms = 0; ms < 300; ms++) {
        (void)continue_writing();
        run_for_ms(1);
        for (unsigned i = 0; i < 3 * SHARDS && ms >= 200; i++) {
            writes += cluster_node(1 + i / SHARDS)
                          ->server->router->routes[i % SHARDS]
                          .lead.batch_commands;
        }
    }
    return writes;
}

SCENARIO_SEEDS(batches_wait_only_while_syncs_are_fast, 2) {
    start_writers();
    EXPECT(count_batched(5 * SIM_MS) == 0);
    EXPECT(count_batched(300 * SIM_US) > 0);
    finish_writing();
}

static uint64_t count_syncs(void) {
    return log_stats(shards_log(cluster_node(1)->server->shards)).syncs;
}

/* Every group commit also costs each node a few messages, so this bounds the system calls of a
 * write. */
SCENARIO_SEEDS(the_writes_of_many_projects_share_their_syncs, 2) {
    start_writers();
    uint64_t before = count_syncs(), writes = 0;
    (void)count_batched(300 * SIM_US);
    for (unsigned i = 0; i < CLIENTS; i++) {
        writes += writers[i].acknowledged;
    }
    sim_log("%u writes in %u syncs", (unsigned)writes, (unsigned)(count_syncs() - before));
    EXPECT(writes > 10 * (count_syncs() - before));
}

static void transfer_all(void *data) {
    const struct node *node = data;
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        (void)group_transfer(group_of(node, shard), router_now(node->server->router), 0);
    }
}

SCENARIO_SEEDS(delayed_writes_apply_once_across_a_leader_transfer, 3) {
    struct node *node;
    start_writers();
    UNTIL((node = continue_writing()) != NULL);
    run_in_node(node, transfer_all, node);
    UNTIL(shards_count_led(node->server->shards) == 0);
    finish_writing();
}
