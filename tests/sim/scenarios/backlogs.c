/* Pipelines that the shard postpones: see node/router/schedule/resend.c. */
#include <stdio.h>
#include <stdlib.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

enum { COPIES = 24 };

static uint64_t resent_by(const struct node *gateway) {
    return router_stats(gateway->server->router).resent;
}

static struct node *leader_with_large_value(void) {
    static const uint8_t value[1 << 20];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct conn *conn = conn_open(leader_of(0)->id);
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
    return leader_of(0);
}

/* Returns once the gateway has begun to resend. The counter shows the order of the writes. */
static struct conn *send_copies(const struct node *gateway) {
    struct conn *conn = conn_open(gateway->id);
    uint64_t resent = resent_by(gateway);
    for (unsigned i = 0; i < COPIES; i++) {
        conn_send(conn, "COPY large copy%u REPLACE", i % 8);
        conn_send(conn, "INCR n%u", gateway->id);
    }
    conn_send(conn, "GET n%u", gateway->id);
    UNTIL(resent_by(gateway) > resent);
    run_for_ms(scenario_seed() - 1);
    return conn;
}

static void expect_applied_once_in_order(struct conn *conn) {
    char number[16];
    for (unsigned i = 1; i <= COPIES; i++) {
        snprintf(number, sizeof number, "%u", i);
        EXPECT_NEXT("1", conn);
        EXPECT_NEXT(number, conn);
    }
    EXPECT_NEXT(number, conn);
}

SCENARIO(postponed_writes_keep_their_order_and_a_later_read_sees_them) {
    struct node *leader = leader_with_large_value();
    net_path(other_node(leader->id, 0)->id, leader->id)->propagation_ns = 50 * SIM_MS;
    struct conn *local = send_copies(leader);
    struct conn *forwarded = send_copies(other_node(leader->id, 0));
    expect_applied_once_in_order(local);
    expect_applied_once_in_order(forwarded);
    EXPECT(waited_ms(other_node(leader->id, 0), WAIT_CREDIT) > 0);
}

SCENARIO_SEEDS(postponed_writes_survive_their_leader, 3) {
    struct node *leader = leader_with_large_value();
    struct conn *forwarded = send_copies(other_node(leader->id, 0));
    node_kill(leader, true);
    expect_applied_once_in_order(forwarded);
}

SCENARIO_SEEDS(postponed_writes_survive_a_broken_link, 3) {
    struct node *leader = leader_with_large_value();
    struct node *gateway = other_node(leader->id, 0);
    struct conn *forwarded = send_copies(gateway);
    while (net_reset_some(leader->id, gateway->id)) {
    }
    expect_applied_once_in_order(forwarded);
}

static void send_large_results(struct conn *conn) {
    for (unsigned i = 0; i < COPIES; i++) {
        conn_send(conn, "GETEX large PERSIST");
        conn_send(conn, "INCR n");
    }
}

static bool is_forward(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_FORWARD;
}

/* The old leader postpones most of the pipeline's first half, and never gets the second half. The
 * new term ends the pause in the shard, so only the gateway can keep the order. */
SCENARIO_SEEDS(postponed_writes_of_a_paused_reader_keep_their_order_in_a_failover, 4) {
    struct node *leader = leader_with_large_value();
    struct node *gateway = other_node(leader->id, 0);
    struct conn *reader = conn_open(gateway->id);
    conn_pause(reader, true);
    net_path(leader->id, gateway->id)->propagation_ns = 100 * SIM_MS;
    send_large_results(reader);
    run_for_ms(30);
    lose_messages(is_forward);
    send_large_results(reader);
    UNTIL(!list_empty(&gateway->server->router->resenders));
    node_kill(leader, scenario_seed() % 2 == 0);
    lose_messages(NULL);

    /* The reader's writes neither time out nor hold back another client of the project. */
    run_for_ms(3 * cluster_options()->request_timeout_ms);
    EXPECT_ANSWER("OK", gateway->id, "SET other 1");
    EXPECT(strtoul(call_node(gateway->id, "GET n"), NULL, 10) < 2 * COPIES);
    EXPECT(waited_ms(gateway, WAIT_REPLY_MEMORY) > 1000 && waited_ms(gateway, WAIT_LEADER) > 0);
    conn_pause(reader, false);
    for (unsigned i = 1; i <= 2 * COPIES; i++) {
        EXPECT_NEXT("", reader); /* The value consists of null bytes. */
        EXPECT(strtoul(conn_next_reply(reader), NULL, 10) == i);
    }
}

static bool is_reply(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REPLY;
}

/* The gateway learns of the pause from a read, which has left the window but is in no queue yet. */
SCENARIO(a_read_is_postponed_before_its_writes) {
    struct node *gateway = other_node(leader_with_large_value()->id, 0);
    const struct route *route = &gateway->server->router->routes[0];
    struct conn *conn = conn_open(gateway->id);
    hold_entries(gateway, true);
    lose_messages(is_reply);
    for (unsigned i = 0; i < COPIES; i++) {
        conn_send(conn, "COPY large copy%u REPLACE", i % 8);
        conn_send(conn, "INCR n");
    }
    run_for_ms(200);
    lose_messages(NULL);
    conn_send(conn, "GET n");
    UNTIL(route->queues.by_project.count > 0);
    EXPECT(route->window.ops == 2 * COPIES && route->window.reads.ops == 0);
    hold_entries(gateway, false);
    expect_applied_once_in_order(conn);
}

SCENARIO(postponed_writes_of_a_dead_gateway_do_not_block_its_next_run) {
    struct node *gateway = other_node(leader_with_large_value()->id, 0);
    (void)send_copies(gateway);
    node_kill(gateway, true);
    verify_and_start(gateway);
    settle_cluster();
    EXPECT_OF("OK", conn_open(gateway->id), "SET k v");
}

/* Reads wait for the window in both queues of a project, behind and between postponed writes. */
SCENARIO_SEEDS(reads_that_wait_for_the_window_survive_faults, 8) {
    enum { READS = 12 };
    struct node *leader = leader_with_large_value();
    struct node *gateway = other_node(leader->id, 0);
    const struct route *route = &gateway->server->router->routes[0];
    struct conn *plain = conn_open(gateway->id), *ordered = conn_open(gateway->id);
    struct conn *neighbor = conn_open(gateway->id);
    EXPECT_OF("OK", neighbor, "AUTH neighbor any");
    EXPECT_OF("", plain, "GET large");
    EXPECT_OF("OK", neighbor, "SET key value");
    net_path(leader->id, gateway->id)->propagation_ns = 20 * SIM_MS;
    conn_send(ordered, "INCR before");
    for (unsigned i = 0; i < READS; i++) {
        conn_send(plain, "GET large");
        conn_send(ordered, "GET large");
    }
    conn_send(ordered, "GET before");
    conn_send(ordered, "INCR before");
    UNTIL(waited_ms(gateway, WAIT_WINDOW) > 0);
    struct conn *writer = scenario_seed() > 4 ? send_copies(gateway) : NULL;
    if (scenario_seed() % 4 == 0) {
        node_kill(leader, true);
    } else if (scenario_seed() % 4 == 1) {
        while (net_reset_some(leader->id, gateway->id)) {
        }
    } else if (scenario_seed() % 4 == 2) {
        lose_messages(is_reply);
        run_for_ms(100);
        lose_messages(NULL);
    }
    EXPECT_OF("value", neighbor, "GET key");
    EXPECT_NEXT("1", ordered);
    for (unsigned i = 0; i < READS; i++) {
        EXPECT_NEXT("", plain); /* The value consists of null bytes. */
        EXPECT_NEXT("", ordered);
    }
    EXPECT_NEXT("1", ordered);
    EXPECT_NEXT("2", ordered);
    if (writer != NULL) {
        expect_applied_once_in_order(writer);
    }
    UNTIL(route->window.reads.ops == 0 && route->queues.by_project.count == 0);
}
