/* The outcome of a forwarded operation when leaders die, connections break, leadership moves and
 * replies are lost. Writes use SET NX on distinct keys, so a duplicate would return nil. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "raft/core/messages.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

enum { MANY = 40, TIMEOUT_MS = 5000 };

static const struct cluster_options three = {.n_nodes = 3};

static struct conn *send_sets(const struct node *node, const char *name, unsigned n) {
    struct conn *conn = conn_open(node->id);
    for (unsigned i = 0; i < n; i++) {
        conn_send(conn, "SET %s-%u value NX", name, i);
    }
    return conn;
}

static void expect_all_ok(struct conn *conn, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        EXPECT_NEXT("OK", conn);
    }
}

static struct node *next_leader(const struct node *old) {
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != old->id);
    return leader_of(0);
}

static uint64_t last_of(const struct node *node) {
    return group_last_index(shards_group(node->server->shards, 0));
}

static struct router_stats stats_of(const struct node *node) {
    return router_stats(node->server->router);
}

/* The effect lasts less than a second, until the server measures its disk again. */
static void refuse_growth(struct node *leader, bool refuses) {
    ((struct disk_usage *)disk_usage(leader->server->disk))->is_low = refuses;
}

SCENARIO(every_node_serves) {
    bootstrap_cluster(three);
    for (unsigned id = 1; id <= 3; id++) {
        struct conn *conn = conn_open(id);
        conn_send(conn, "SET key by-%u", id);
        conn_send(conn, "GET key"); /* pipelined after the write */
        conn_send(conn, "GET missing");
        char value[16];
        snprintf(value, sizeof value, "by-%u", id);
        EXPECT_NEXT("OK", conn);
        EXPECT_NEXT(value, conn);
        EXPECT_NEXT("nil", conn);
        for (unsigned reader = 1; reader <= 3; reader++) {
            EXPECT_ANSWER(value, reader, "GET key");
        }
    }
}

/* While writes are in flight, later ones are batched until they are as many or a short delay
 * ends. */
SCENARIO(writes_gather_behind_others) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(leader->id);
    uint64_t before = last_of(leader);
    partition_network(bit(leader));
    for (unsigned i = 0; i < MANY; i++) {
        conn_send(conn, "SET key-%u value NX", i);
        kernel_run_until(kernel_now() + 100 * SIM_US);
    }
    run_for_ms(2 * ROUTER_BATCH_WAIT_MS);
    EXPECT(last_of(leader) > before + 1 && last_of(leader) < before + MANY / 3);
    EXPECT(leader->server->router->routes[0].lead.batch.size == 0);
    partition_network(0);
    expect_all_ok(conn, MANY);
}

/* --- leaders die ------------------------------------------------------------------------------ */

/* A forwarded write waits in the leader's batch. The leader serves another client's later read and
 * then dies. The write is resent to the next leader. */
SCENARIO(a_leader_dies_with_a_gathering_write) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct node *third = other_node(leader->id, gateway->id);
    EXPECT_ANSWER("OK", gateway->id, "SET key before");
    gateway->host->disk->faults.holds = true;
    third->host->disk->faults.holds = true;
    (void)send_sets(leader, "key", MANY);
    run_for_ms(5);
    struct conn *write = conn_open(gateway->id);
    struct conn *read = conn_open(gateway->id);
    conn_send(write, "SET key after");
    conn_send(read, "GET key");
    EXPECT_NEXT("before", read);
    node_kill(leader, false);
    gateway->host->disk->faults.holds = false;
    third->host->disk->faults.holds = false;
    EXPECT_NEXT("OK", write);
    EXPECT_ANSWER("after", gateway->id, "GET key");
}

/* Each write is applied and answered exactly once, however far it had been replicated. */
SCENARIO_SEEDS(a_leader_dies_with_writes_in_flight, 6) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *conn = send_sets(gateway, "key", MANY);
    kernel_run_until(kernel_now() + kernel_random(4 * SIM_MS));
    node_kill(leader, kernel_random(2) == 0);
    expect_all_ok(conn, MANY);
    node_start(leader);
    settle_cluster();
    EXPECT_ANSWER("40", gateway->id, "DBSIZE");
}

/* The old leader returns as a follower, learns that its writes were lost, and forwards them. */
SCENARIO(a_deposed_leader_settles_its_own) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(leader->id);
    partition_network(bit(leader));
    for (unsigned i = 0; i < MANY; i++) {
        conn_send(conn, "SET key-%u value NX", i);
    }
    EXPECT_ANSWER("OK", next_leader(leader)->id, "SET other value");
    EXPECT(conn_unread_replies(conn) == 0);
    partition_network(0);
    expect_all_ok(conn, MANY);
    settle_cluster();
}

/* The leader's log keeps its writes of the older term. The newer term commits them, so they are not
 * resent. */
SCENARIO(leadership_lost_and_regained) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct group *group = shards_group(leader->server->shards, 0);
    uint64_t term = group_term(group);
    struct conn *conn = conn_open(leader->id);
    for (unsigned id = 1; id <= 3; id++) {
        if (id != leader->id) {
            process_pause(cluster_node(id)->process, 2 * SIM_S);
        }
    }
    for (unsigned i = 0; i < MANY; i++) {
        conn_send(conn, "SET key-%u value NX", i);
    }
    UNTIL(group_role(group) != GROUP_LEADER);
    expect_all_ok(conn, MANY);
    EXPECT(group_term(group) > term);
    settle_cluster();
}

/* The outcome is uncertain only if the gateway stays partitioned until the deadline. */
SCENARIO(uncertain_only_at_the_deadline) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *write = conn_open(gateway->id);
    struct conn *read = conn_open(gateway->id);
    struct conn *late = conn_open(gateway->id);
    net_path(leader->id, gateway->id)->cut = true;
    conn_send(write, "SET key value");
    conn_send(read, "GET key");
    run_for_ms(5);
    partition_network(bit(gateway));
    run_for_ms(1500);
    conn_send(late, "SET late value");
    run_for_ms(TIMEOUT_MS - 1600);
    EXPECT(conn_unread_replies(write) + conn_unread_replies(read) + conn_unread_replies(late) == 0);
    EXPECT(text_starts_with(conn_next_reply(write), "UNCERTAIN"));
    EXPECT(text_starts_with(conn_next_reply(read), "NOLEADER"));
    EXPECT(text_starts_with(conn_next_reply(late), "NOLEADER"));
    partition_network(0);
    settle_cluster();
    /* -NOLEADER means that the write had no effect. */
    EXPECT_ANSWER("nil", gateway->id, "GET late");
}

/* --- connections ------------------------------------------------------------------------------ */

/* The connection between two live nodes breaks, and a fence reveals which writes arrived. Few seeds
 * apply a fence while a later write is in flight, so this needs many. */
SCENARIO_SEEDS(a_link_breaks_under_writes, 100) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    uint64_t term = group_term(shards_group(leader->server->shards, 0));
    struct conn *conn = conn_open(gateway->id);
    for (unsigned i = 0; i < MANY; i++) {
        conn_send(conn, "SET key-%u value NX", i);
        kernel_run_until(kernel_now() + kernel_random(200 * SIM_US));
        if (i % 10 == 5) {
            (void)net_reset_some(leader->id, gateway->id);
        }
    }
    expect_all_ok(conn, MANY);
    EXPECT(group_term(shards_group(leader->server->shards, 0)) == term);
    settle_cluster();
}

static bool is_reply(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REPLY;
}

/* The connection stays up. The log provides the results of writes, and a fence reveals lost
 * rejections and reads long before the deadline. */
SCENARIO(replies_are_lost) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *refused = conn_open(gateway->id);
    struct conn *read = conn_open(gateway->id);
    lose_messages(is_reply);
    EXPECT_ANSWER("OK", gateway->id, "SET key value NX");
    refuse_growth(leader, true);
    conn_send(refused, "SET other value NX");
    conn_send(read, "GET key");
    run_for_ms(20);
    refuse_growth(leader, false);
    EXPECT(conn_unread_replies(refused) + conn_unread_replies(read) == 0);
    run_for_ms(ROUTER_SILENCE_MS / 2);
    lose_messages(NULL);
    run_for_ms(2 * ROUTER_SILENCE_MS);
    EXPECT(conn_unread_replies(refused) == 1 && conn_unread_replies(read) == 1);
    EXPECT_NEXT("OK", refused);
    EXPECT_NEXT("value", read);
}

/* The first write's -NOSPACE is lost and the second write is applied. The first must not be resent
 * after the second, and the gateway must not guess why it failed. */
SCENARIO(a_lost_refusal_keeps_the_order) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *conn = conn_open(gateway->id);
    refuse_growth(leader, true);
    lose_messages(is_reply);
    conn_send(conn, "SET key first");
    run_for_ms(5);
    refuse_growth(leader, false);
    conn_send(conn, "SET key second");
    EXPECT(text_starts_with(conn_next_reply(conn), "BUSY"));
    lose_messages(NULL);
    EXPECT_NEXT("OK", conn);
    EXPECT_ANSWER("second", gateway->id, "GET key");
}

/* Sends a script whose -NOSPACE is lost, and returns its connection. */
static struct conn *lose_refusal_of_script(void) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(other_node(leader->id, 0)->id);
    EXPECT_OF("1", conn, "EVAL add 1 n 1");
    EXPECT_OF("1", conn, "EVAL tell 1 n");
    refuse_growth(leader, true);
    lose_messages(is_reply);
    conn_send(conn, "EVAL add 1 n 10");
    run_for_ms(50);
    refuse_growth(leader, false);
    lose_messages(NULL);
    EXPECT(conn_unread_replies(conn) == 0);
    return conn;
}

/* The later script writes for odd seeds, and only reads for even ones. */
SCENARIO_SEEDS(a_lost_refusal_keeps_the_order_of_scripts, 2) {
    bool writes = scenario_seed() % 2 == 1;
    struct conn *conn = lose_refusal_of_script();
    conn_send(conn, writes ? "EVAL add 1 n 100" : "EVAL tell 1 n");
    EXPECT(text_starts_with(conn_next_reply(conn), "BUSY"));
    EXPECT_NEXT(writes ? "101" : "1", conn);
    EXPECT_OF(writes ? "101" : "1", conn, "GET n");
}

SCENARIO(a_script_is_resent_after_those_of_other_clients) {
    struct conn *conn = lose_refusal_of_script();
    EXPECT_ANSWER("101", other_node(leader_of(0)->id, 0)->id, "EVAL add 1 n 100");
    EXPECT_NEXT("111", conn);
}

static bool is_forward(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_FORWARD;
}

/* A rejection arrives after the operation was resent to the next leader, and must be ignored. */
SCENARIO(a_late_refusal_of_an_earlier_attempt) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct node *next = other_node(leader->id, gateway->id);
    struct conn *conn = conn_open(gateway->id);
    refuse_growth(leader, true);
    net_path(leader->id, gateway->id)->latency_ns = 400 * SIM_MS;
    conn_send(conn, "SET key value NX");
    run_for_ms(5);
    lose_messages(is_forward); /* the next attempt */
    EXPECT(cluster_transfer(0, next->id));
    run_for_ms(1000);
    EXPECT(cluster_leader(0) == next->id && stats_of(gateway).resent > 0);
    lose_messages(NULL);
    EXPECT_NEXT("OK", conn);
    EXPECT_ANSWER("value", next->id, "GET key");
}

/* --- order ------------------------------------------------------------------------------------ */

/* Pipelines GETSET on one key, so that each reply reveals the previous write. Large writes use a
 * slower priority class than small ones. */
static void expect_order(void (*inject_fault)(unsigned i)) {
    bootstrap_cluster(three);
    struct conn *conn = conn_open(other_node(leader_of(0)->id, 0)->id);
    uint8_t *value = sim_alloc(FORWARD_NORMAL_MAX + 1);
    conn_send(conn, "SET key 99");
    for (unsigned i = 0; i < MANY; i++) {
        bool is_large = inject_fault == NULL && i % 3 == 1;
        value[0] = (uint8_t)('0' + i / 10);
        value[1] = (uint8_t)('0' + i % 10);
        conn_send_value(conn, slice_make(value, is_large ? FORWARD_NORMAL_MAX + 1 : 2),
                        "GETSET key");
        if (inject_fault != NULL) {
            inject_fault(i);
        }
    }
    EXPECT_NEXT("OK", conn);
    for (int i = -1; i < MANY - 1; i++) {
        EXPECT(strtol(conn_next_reply(conn), NULL, 10) == (i < 0 ? 99 : i));
    }
}

SCENARIO_SEEDS(large_writes_keep_the_order, 3) {
    expect_order(NULL);
}

static void change_leaders(unsigned i) {
    kernel_run_until(kernel_now() + kernel_random(300 * SIM_US));
    if (i == MANY / 3) {
        (void)cluster_transfer(0, other_node(leader_of(0)->id, 0)->id);
    }
}

SCENARIO_SEEDS(the_order_survives_a_transfer, 6) {
    expect_order(change_leaders);
}

static void kill_leader(unsigned i) {
    kernel_run_until(kernel_now() + kernel_random(300 * SIM_US));
    if (i == MANY / 2) {
        node_kill(leader_of(0), false);
    }
}

SCENARIO_SEEDS(the_order_survives_a_leader, 6) {
    expect_order(kill_leader);
}

/* The leader rejects part of a series, and could then accept later operations that are in
 * flight. */
static void abort_transfer(unsigned i) {
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct node *to = other_node(leader->id, gateway->id);
    if (i == 0) {
        net_path(gateway->id, leader->id)->latency_ns = 20 * SIM_MS;
        process_pause(to->process, SIM_S);
        EXPECT(cluster_transfer(0, to->id));
        run_for_ms(400);
    }
    run_for_ms(5);
}

SCENARIO_SEEDS(the_order_survives_a_transfer_that_aborts, 6) {
    expect_order(abort_transfer);
}

/* --- leadership moves ------------------------------------------------------------------------- */

SCENARIO_SEEDS(transfers_under_load, 2) {
    enum { CLIENTS = 12, MOVES = 30 };
    struct conn *conns[CLIENTS];
    unsigned moves = 0;
    uint64_t answers = 0;
    bootstrap_cluster(three);
    for (unsigned i = 0; i < CLIENTS; i++) {
        conns[i] = conn_open(1 + i % 3);
        conn_send(conns[i], "SET key-%u value", i);
    }
    for (unsigned ms = 0; ms < MOVES * 40; ms++) {
        unsigned leader = cluster_leader(0);
        if (ms % 40 == 0 && leader != 0) {
            moves += cluster_transfer(0, 1 + leader % 3) ? 1 : 0;
        }
        for (unsigned i = 0; i < CLIENTS; i++) {
            while (conn_unread_replies(conns[i]) > 0) {
                const char *answer = conn_next_reply(conns[i]);
                EXPECT(strcmp(answer, "OK") == 0 || strcmp(answer, "value") == 0);
                conn_send(conns[i], ++answers % 2 == 0 ? "SET key-%u value" : "GET key-%u", i);
            }
        }
        run_for_ms(1);
    }
    EXPECT(moves > 10 && answers > 1000);
    run_for_ms(1000);
    for (unsigned id = 1; id <= 3; id++) {
        struct router_stats stats = stats_of(cluster_node(id));
        EXPECT(stats.uncertain == 0 && stats.inflight == 0 && stats.inflight_bytes == 0);
    }
}

/* The target does not respond, so the transfer times out and writes resume. */
SCENARIO(a_transfer_that_aborts) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *to = other_node(leader->id, 0);
    uint64_t term = group_term(shards_group(leader->server->shards, 0));
    struct conn *conn = conn_open(other_node(leader->id, to->id)->id);
    process_pause(to->process, SIM_S);
    EXPECT_ANSWER("OK", leader->id, "SET before value"); /* so that `to` has to catch up first */
    EXPECT(cluster_transfer(0, to->id));
    conn_send(conn, "SET key value");
    run_for_ms(20);
    EXPECT(conn_unread_replies(conn) == 0);
    EXPECT_NEXT("OK", conn);
    EXPECT(group_term(shards_group(leader->server->shards, 0)) == term);
}

/* A write times out while it waits in a batch. It may still be proposed, so it must not be reported
 * as having no effect. */
SCENARIO(a_gathering_write_is_late) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 1});
    struct node *leader = leader_of(0);
    leader->host->disk->faults.holds = true;
    (void)send_sets(leader, "key", MANY);
    run_for_ms(2 * ROUTER_BATCH_WAIT_MS);
    struct conn *conn = conn_open(leader->id);
    conn_send(conn, "SET late value");
    run_for_ms(2);
    EXPECT(leader->server->router->routes[0].lead.batch_commands == 1);
    process_pause(leader->process, (TIMEOUT_MS + 1000) * SIM_MS);
    EXPECT(text_starts_with(conn_next_reply(conn), "UNCERTAIN"));
}

/* --- snapshots -------------------------------------------------------------------------------- */

/* The gateway catches up from a snapshot, which may or may not contain its write or script. */
SCENARIO_SEEDS(a_snapshot_hides_the_outcome, 2) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3,
                                               .snapshot_log_bytes = 64 * KIB,
                                               .trailing_entries = 8,
                                               .request_timeout_ms = 30000});
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *conn = conn_open(gateway->id);
    uint8_t value[8192] = {0};
    struct conn *filler = conn_open(leader->id);
    const char *increment = scenario_seed() == 1 ? "INCR hidden" : "EVAL add 1 hidden 1";
    EXPECT_OF("1", conn, "%s", increment); /* The leader obtains the script's source. */
    net_path(leader->id, gateway->id)->cut = true;
    conn_send(conn, "%s", increment);
    run_for_ms(5);
    partition_network(bit(gateway));
    run_for_ms(6000); /* The leader stops retaining entries for the gateway. */
    for (unsigned i = 0; i < 100; i++) {
        conn_send_value(filler, slice_make(value, sizeof value), "SET fill");
        EXPECT_NEXT("OK", filler);
        run_for_ms(20);
    }
    EXPECT(conn_unread_replies(conn) == 0);
    partition_network(0);
    EXPECT(text_starts_with(conn_next_reply(conn), "UNCERTAIN"));
    EXPECT_ANSWER("2", gateway->id, "GET hidden");
    settle_cluster();
}

/* The connection breaks while a script runs at the leader. A fence shows the gateway that the
 * script is not in the log, so it is resent. The first attempt must have no effect. */
SCENARIO(a_script_before_a_fence_has_no_effect) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *conn = conn_open(gateway->id);
    conn_send(conn, "EVAL add 1 n 1");
    EXPECT_NEXT("1", conn);
    conn_send(conn, "EVAL slow 1 n 1 1500");
    run_for_ms(20);
    while (net_reset_some(leader->id, gateway->id)) {
    }
    EXPECT_NEXT("2", conn);
    run_for_ms(5000); /* A duplicate would finish after the reply. */
    settle_cluster();
    EXPECT_ANSWER("2", leader->id, "GET n");
}
