/* Writes that the leader holds behind a project's scripts: see script_lock.c. */
#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

static struct router_hold hold;

static void begin_hold(void *node) {
    router_hold(((struct node *)node)->server->router, 0, slice_of("default"), &hold);
}

static void end_hold(void *unused) {
    (void)unused;
    router_release_hold(&hold);
}

static struct node *leader_with_hold(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *leader = leader_of(0);
    run_in_node(leader, begin_hold, leader);
    EXPECT(hold.route != NULL);
    return leader;
}

/* The held writes are larger than the gateway's window, yet another project overtakes them. */
static struct conn *send_held(const struct node *gateway) {
    static const uint8_t value[100 << 10];
    struct conn *held = conn_open(gateway->id);
    struct conn *other = conn_open(gateway->id);
    conn_send_value(held, slice_make(value, sizeof value), "SET large");
    conn_send(held, "APPEND k%u a", gateway->id);
    conn_send(held, "APPEND k%u b", gateway->id);
    conn_send(held, "GET k%u", gateway->id);
    run_for_ms(50);
    EXPECT_OF("OK", other, "AUTH other any");
    EXPECT_OF("OK", other, "SET k v");
    EXPECT_ANSWER("nil", gateway->id, "GET large");
    EXPECT(conn_unread_replies(held) == 0 && hold.route != NULL);
    return held;
}

static void expect_applied_in_order(struct conn *held) {
    EXPECT_NEXT("OK", held);
    EXPECT_NEXT("1", held);
    EXPECT_NEXT("2", held);
    EXPECT_NEXT("ab", held);
}

SCENARIO(held_writes_delay_no_other_project) {
    struct node *leader = leader_with_hold();
    struct conn *local = send_held(leader);
    struct conn *forwarded = send_held(other_node(leader->id, 0));
    run_in_node(leader, end_hold, NULL);
    EXPECT(waited_ms(leader, WAIT_SCRIPT_LOCK) > 0);
    expect_applied_in_order(local);
    expect_applied_in_order(forwarded);
}

SCENARIO(held_writes_are_released_before_they_time_out) {
    const struct node *gateway = other_node(leader_with_hold()->id, 0);
    expect_applied_in_order(send_held(gateway));
    EXPECT(waited_ms(gateway, WAIT_SCRIPT_LOCK) > 1000);
}

SCENARIO(held_writes_are_resent_when_their_leader_dies) {
    struct node *leader = leader_with_hold();
    struct conn *forwarded = send_held(other_node(leader->id, 0));
    node_kill(leader, true);
    expect_applied_in_order(forwarded);
}

SCENARIO(held_writes_are_resent_when_their_leader_is_deposed) {
    struct node *leader = leader_with_hold();
    struct conn *local = send_held(leader);
    struct conn *forwarded = send_held(other_node(leader->id, 0));
    partition_network(bit(leader));
    expect_applied_in_order(forwarded);
    partition_network(0);
    expect_applied_in_order(local);
}

SCENARIO(held_writes_precede_a_fence) {
    struct node *leader = leader_with_hold();
    struct node *gateway = other_node(leader->id, 0);
    struct conn *forwarded = send_held(gateway);
    while (net_reset_some(leader->id, gateway->id)) {
    }
    expect_applied_in_order(forwarded);
    run_in_node(leader, end_hold, NULL);
    settle_cluster();
    EXPECT_ANSWER("ab", leader->id, "GET k%u", gateway->id);
}

SCENARIO(held_writes_pause_their_project_at_the_gateway) {
    enum { CLIENTS = 8, WRITES = 6 };
    static const uint8_t value[512 << 10];
    struct node *leader = leader_with_hold();
    const struct node *gateways[] = {leader, other_node(leader->id, 0)};
    struct conn *writers[CLIENTS];
    for (unsigned i = 0; i < CLIENTS; i++) {
        writers[i] = conn_open(gateways[i % 2]->id);
        for (unsigned n = 0; n < WRITES; n++) {
            conn_send_value(writers[i], slice_make(value, sizeof value), "SET flood");
        }
    }
    run_for_ms(1000);
    struct conn *local = send_held(gateways[0]);
    struct conn *forwarded = send_held(gateways[1]);
    EXPECT(hold.bytes >= 8 << 20 && hold.bytes < 16 << 20);
    run_in_node(leader, end_hold, NULL);
    expect_applied_in_order(local);
    expect_applied_in_order(forwarded);
    for (unsigned i = 0; i < CLIENTS * WRITES; i++) {
        EXPECT_NEXT("OK", writers[i % CLIENTS]);
    }
}

SCENARIO(a_redelivered_pop_ends_the_hold) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *leader = leader_of(0), *gateway = other_node(leader->id, 0);
    EXPECT_ANSWER("1", gateway->id, "RPUSH jobs a");
    EXPECT_ANSWER("OK", gateway->id, "CONFIG SET redeliver yes");
    EXPECT_ANSWER("[jobs, a]", gateway->id, "BLPOP jobs 0");
    node_kill(gateway, false);
    run_for_ms(29700);
    run_in_node(leader, begin_hold, leader);
    EXPECT(hold.route != NULL);
    UNTIL(shards_get(leader->server->shards, 0)->state.returned_elements == 1);
    EXPECT(hold.route == NULL);
}

/* Returns once the hold has taken an EVICT for both keys. */
static struct node *leader_with_held_eviction(void) {
    struct node *leader = leader_with_hold();
    run_in_node(leader, end_hold, NULL);
    EXPECT_ANSWER("OK", leader->id, "MSET a 12345 b 12345");
    EXPECT_ANSWER("OK", leader->id, "PROJECT SET-QUOTA default 1");
    uint64_t last = group_last_index(group_of(leader, 0));
    partition_network(bit(leader));
    conn_send(conn_open(leader->id), "PROJECT SET-LIMITS default MAXMEMORY-POLICY allkeys-lru");
    UNTIL(group_last_index(group_of(leader, 0)) > last);
    run_in_node(leader, begin_hold, leader);
    partition_network(0);
    UNTIL(hold.eviction.size > 0);
    run_for_ms(100);
    EXPECT_ANSWER("2", leader->id, "DBSIZE");
    EXPECT(hold.route != NULL);
    return leader;
}

SCENARIO(an_eviction_waits_for_the_hold) {
    struct node *leader = leader_with_held_eviction();
    run_in_node(leader, end_hold, NULL);
    run_for_ms(100);
    EXPECT_ANSWER("0", leader->id, "DBSIZE");
}

SCENARIO(the_next_leader_repeats_a_held_eviction) {
    struct node *leader = leader_with_held_eviction();
    partition_network(bit(leader));
    UNTIL(shards_get(other_node(leader->id, 0)->server->shards, 0)->state.keys == 0);
    UNTIL(hold.route == NULL);
}

static void quarantine(void *data) {
    struct node *node = data;
    node->may_have_bit_rot = true;
    shard_quarantine(shards_get(node->server->shards, 0), GROUP_CORRUPT, "testing", "injected");
}

static void evict_cached_results(void *node) {
    outcomes_tick(((struct node *)node)->server->router->outcomes, UINT64_MAX);
}

/* The held write has the lower sequence number, but the later entry. Its leader applies neither
 * write, and has to ask its successor, which has cached only the result of the held one. */
SCENARIO(an_overtaken_write_is_applied_once_if_its_leader_is_quarantined) {
    struct node *leader = leader_with_hold();
    struct conn *held = conn_open(leader->id);
    struct conn *other = conn_open(leader->id);
    EXPECT_OF("OK", other, "AUTH other any");
    conn_send(held, "INCR once");
    run_for_ms(50);
    hold_entries(leader, true);
    conn_send(other, "SET k v");
    run_for_ms(300);
    for (unsigned id = 1; id <= 3; id++) {
        run_in_node(cluster_node(id), evict_cached_results, cluster_node(id));
    }
    run_in_node(leader, end_hold, NULL);
    run_for_ms(300);
    run_in_node(leader, quarantine, leader);
    EXPECT_NEXT("1", held);
    EXPECT(text_starts_with(conn_next_reply(other), "UNCERTAIN"));
    EXPECT_OF("1", held, "GET once");
}
