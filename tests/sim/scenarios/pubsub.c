/* PUBLISH and PUBSUB while nodes lag, restart and fail, and while shards split and move. */
#include <stdio.h>
#include <string.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

static void start(struct cluster_options options) {
    bootstrap_cluster(options);
    settle_levels();
}

static struct conn *subscribe(unsigned node) {
    struct conn *conn = conn_open(node);
    EXPECT_OF("[subscribe, c, 1]", conn, "SUBSCRIBE c");
    return conn;
}

SCENARIO_SEEDS(pubsub_a_lagging_replica_does_not_repeat_messages, 4) {
    /* With these timeouts, the partition ends before the feed becomes stale. */
    start((struct cluster_options){.n_nodes = 3, .election_ms = 3000, .request_timeout_ms = 1500});
    struct node *leader = leader_of(0);
    struct node *lagging = other_node(leader->id, 0);
    struct conn *earlier = subscribe(lagging->id);
    partition_network(bit(lagging));
    EXPECT_ANSWER("1", leader->id, "PUBLISH c old");
    struct conn *later = conn_open(lagging->id);
    conn_send(later, "SUBSCRIBE c");
    /* A long partition makes the first barrier fail, and also its first retry. */
    run_for_ms(scenario_seed() % 2 == 0 ? 100 : 3 * cluster_options()->request_timeout_ms);
    partition_network(0);
    EXPECT_NEXT("[subscribe, c, 1]", later);
    EXPECT_NEXT("[message, c, old]", earlier);
    run_for_ms(2000);
    EXPECT_ANSWER("2", lagging->id, "PUBLISH c new");
    EXPECT_NEXT("[message, c, new]", later);
}

SCENARIO_SEEDS(pubsub_log_replay_does_not_repeat_messages, 2) {
    start((struct cluster_options){.n_nodes = 3});
    run_for_ms(60000); /* Each replica flushes a state from before the message. */
    EXPECT_ANSWER("0", 1, "PUBLISH c old");
    for (unsigned i = 1; i <= 3; i++) {
        node_kill(cluster_node(i), true);
    }
    node_start(cluster_node(1));
    run_for_ms(1000);
    struct conn *conn = subscribe(1);
    node_start(cluster_node(2));
    (void)leader_of(0);
    run_for_ms(2000);
    EXPECT_ANSWER("1", 2, "PUBLISH c new");
    EXPECT_NEXT("[message, c, new]", conn);
}

SCENARIO(pubsub_a_snapshot_disconnects_the_subscriber) {
    static const uint8_t value[40000];
    /* With slow elections, the feed does not become stale before the snapshot arrives. */
    start((struct cluster_options){
        .n_nodes = 3, .election_ms = 5000, .snapshot_log_bytes = 64 * KIB, .trailing_entries = 1});
    struct node *lagging = other_node(leader_of(0)->id, 0);
    struct conn *publisher = conn_open(leader_of(0)->id);
    struct conn *conn = subscribe(lagging->id);
    EXPECT_OF("1", publisher, "PUBLISH c first");
    EXPECT_NEXT("[message, c, first]", conn);
    partition_network(bit(lagging));
    run_for_ms(15000);
    for (unsigned i = 0; i < 20; i++) { /* Messages alone must get the log truncated. */
        conn_send_value(publisher, slice_make(value, sizeof value), "PUBLISH other");
        EXPECT_NEXT("0", publisher);
        run_for_ms(100);
    }
    EXPECT_OF("[pong, ]", conn, "PING");
    partition_network(0);
    settle_cluster();
    run_for_ms(100);
    EXPECT_OF("gone", conn, "PING");
}

SCENARIO(pubsub_counts_leave_out_unreachable_nodes) {
    start((struct cluster_options){.n_nodes = 3});
    for (unsigned i = 1; i <= 3; i++) {
        (void)subscribe(i);
    }
    EXPECT_ANSWER("[c, 3]", 1, "PUBSUB NUMSUB c");
    node_kill(cluster_node(3), false);
    EXPECT_ANSWER("[c, 2]", 1, "PUBSUB NUMSUB c");
    partition_network(bit(cluster_node(2)));
    for (unsigned i = 0; i < 8; i++) {
        conn_send(conn_open(1), "PUBSUB CHANNELS");
    }
    run_for_ms(50);
    EXPECT(text_starts_with(call_node(1, "PUBSUB NUMPAT"), "BUSY"));
    EXPECT_ANSWER("[c, 1]", 1, "PUBSUB NUMSUB c");
    EXPECT_ANSWER("[c]", 1, "PUBSUB CHANNELS");
}

SCENARIO(pubsub_a_silent_node_delays_only_the_first_count) {
    start((struct cluster_options){.n_nodes = 3, .request_timeout_ms = 2000});
    (void)subscribe(3);
    partition_network(bit(cluster_node(3)));
    uint64_t began = kernel_now();
    for (unsigned i = 0; i < 5; i++) {
        EXPECT_ANSWER("[c, 0]", 1, "PUBSUB NUMSUB c");
    }
    EXPECT(kernel_now() - began < 3 * SIM_S / 2);
    partition_network(0);
    run_for_ms(2000);
    EXPECT_ANSWER("[c, 1]", 1, "PUBSUB NUMSUB c");
}

SCENARIO(pubsub_publish_counts_across_restarts) {
    start((struct cluster_options){.n_nodes = 3});
    for (unsigned i = 1; i <= 3; i++) {
        (void)subscribe(i);
    }
    EXPECT_ANSWER("3", 1, "PUBLISH c m");
    node_kill(cluster_node(3), false);
    run_for_ms(2000);
    EXPECT_ANSWER("2", 1, "PUBLISH c m");
    EXPECT_OF("[psubscribe, ?, 1]", conn_open(2), "PSUBSCRIBE ?");
    node_start(cluster_node(3));
    settle_cluster();
    run_for_ms(1000);
    EXPECT_ANSWER("3", 3, "PUBLISH c m");
}

static bool is_acknowledgment(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_SUBSCRIBERS_ACK;
}

SCENARIO(pubsub_a_silent_node_delays_only_the_first_confirmation) {
    start((struct cluster_options){.n_nodes = 3, .request_timeout_ms = 5000});
    lose_messages(is_acknowledgment);
    struct conn *conn = conn_open(1);
    uint64_t began = kernel_now();
    conn_send(conn, "SUBSCRIBE c");
    run_for_ms(100);
    EXPECT_ANSWER("1", 2, "PUBLISH c m");
    run_for_ms(100);
    EXPECT(conn_unread_replies(conn) == 0);
    EXPECT_NEXT("[subscribe, c, 1]", conn);
    EXPECT_NEXT("[message, c, m]", conn);
    (void)subscribe(1);
    EXPECT(kernel_now() - began < 9 * SIM_S / 10);
}

/* The replica catches up, stays behind, or loses its leader. */
SCENARIO_SEEDS(pubsub_unsubscribe_waits_for_acknowledged_messages, 3) {
    start((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0), *lagging = other_node(leader->id, 0);
    struct conn *conn = subscribe(lagging->id);
    hold_entries(lagging, true);
    EXPECT_ANSWER("1", leader->id, "PUBLISH c m");
    partition_network(scenario_seed() == 3 ? bit(lagging) : 0);
    conn_send(conn, "UNSUBSCRIBE");
    run_for_ms(1000);
    if (scenario_seed() == 1) {
        hold_entries(lagging, false);
        EXPECT_NEXT("[message, c, m]", conn);
    }
    EXPECT_NEXT(scenario_seed() == 1 ? "[unsubscribe, c, 0]" : "gone", conn);
}

SCENARIO(pubsub_a_full_disk_refuses_messages) {
    start((struct cluster_options){.n_nodes = 1});
    struct disk *disk = cluster_node(1)->host->disk;
    disk->capacity = disk->used;
    run_for_ms(1000);
    struct conn *conn = subscribe(1);
    EXPECT(text_starts_with(call_node(1, "PUBLISH c refused"), "NOSPACE"));
    disk->capacity = 8 * GIB;
    run_for_ms(2000);
    EXPECT_ANSWER("1", 1, "PUBLISH c accepted");
    EXPECT_NEXT("[message, c, accepted]", conn);
}

enum { PLACED_NODES = 5 };
static struct conn *publishers[PLACED_NODES];
static struct conn *subscribers[PLACED_NODES];

/* Every node publishes a message, and every node must deliver it. */
static bool exchange_messages(void) {
    static unsigned number;
    for (unsigned from = 0; from < PLACED_NODES; from++) {
        char expected[40];
        EXPECT_OF("5", publishers[from], "PUBLISH c %u", ++number);
        snprintf(expected, sizeof expected, "[message, c, %u]", number);
        for (unsigned to = 0; to < PLACED_NODES; to++) {
            EXPECT_NEXT(expected, subscribers[to]);
        }
        run_for_ms(20);
    }
    return true;
}

SCENARIO_SEEDS(pubsub_loses_nothing_in_a_split_and_a_move, 2) {
    enum { CHILD = 2 };
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = PLACED_NODES, .n_shards = CHILD, .replicas = 3});
    UNTIL(sim_placement_is_optimal());
    for (unsigned i = 0; i < PLACED_NODES; i++) {
        UNTIL(locator_level(cluster_node(i + 1)->server->locator) == MACHINE_LEVEL_MAX);
        publishers[i] = conn_open(i + 1);
        subscribers[i] = subscribe(i + 1);
    }
    EXPECT_ANSWER("2", 1, "CLUSTER ISOLATE default");
    UNTIL(exchange_messages() && cluster_shards() > CHILD && cluster_leader(CHILD) != 0 &&
          sim_placement_is_optimal());
    const struct node *drained = leader_of(CHILD);
    EXPECT_ANSWER("OK", other_node(drained->id, 0)->id, "CLUSTER DRAIN %u", drained->id);
    UNTIL(exchange_messages() && locator_is_remote(drained->server->locator, CHILD) &&
          sim_placement_is_optimal());
    EXPECT(exchange_messages());
    EXPECT_ANSWER("[c, 5]", drained->id, "PUBSUB NUMSUB c");
}

static unsigned far_node;

static bool leaves_only_events(unsigned from, unsigned to, const struct peer_message *message) {
    return cluster_shards() > 2 ? to == far_node && message->type != PEER_MESSAGE_EVENTS
                                : from == far_node && message->type == PEER_MESSAGE_FOLLOW;
}

/* The parent's answer ends at the split, and lacks the events that have moved to the child. */
SCENARIO(pubsub_loses_nothing_if_a_poll_reveals_the_split) {
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = PLACED_NODES, .n_shards = 2, .replicas = 3});
    UNTIL(sim_placement_is_optimal());
    settle_levels();
    do {
        far_node++;
    } while (!locator_is_remote(cluster_node(far_node)->server->locator, 1) ||
             far_node == leader_of(0)->id);
    struct conn *subscriber = conn_open(far_node), *publisher = conn_open(leader_of(1)->id);
    EXPECT_OF("OK", subscriber, "AUTH a x");
    EXPECT_OF("OK", publisher, "AUTH a x");
    EXPECT_OF("[subscribe, c, 1]", subscriber, "SUBSCRIBE c");
    lose_messages(leaves_only_events);
    run_for_ms(1750); /* The pending poll ends, and the next one follows the split closely. */
    EXPECT_OF("1", publisher, "PUBLISH c before");
    EXPECT_ANSWER("2", leader_of(0)->id, "CLUSTER ISOLATE a");
    UNTIL(shards_count(cluster_node(far_node)->server->shards) == 3);
    lose_messages(NULL);
    conn_send(publisher, "PUBLISH c after");
    EXPECT_NEXT("[message, c, before]", subscriber);
    EXPECT_NEXT("[message, c, after]", subscriber);
}

/* Puts the default project into shard 1, of which two nodes have no replica. */
static void start_placed(const char *flags) {
    bootstrap_cluster((struct cluster_options){.n_nodes = PLACED_NODES, .replicas = 3});
    UNTIL(sim_placement_is_optimal());
    for (unsigned id = 1; id <= PLACED_NODES; id++) {
        UNTIL(locator_level(cluster_node(id)->server->locator) == MACHINE_LEVEL_MAX);
    }
    EXPECT_ANSWER("OK", 1, "CONFIG SET notify-keyspace-events %s", flags);
    EXPECT_ANSWER("1", 1, "CLUSTER ISOLATE default");
    UNTIL(cluster_shards() > 1 && cluster_leader(1) != 0 && sim_placement_is_optimal());
}

static struct conn *watch(unsigned node) {
    struct conn *conn = conn_open(node);
    conn_send(conn, "WATCHKEYS k");
    EXPECT(text_starts_with(conn_next_reply(conn), "[watchkeys"));
    return conn;
}

static bool is_connected(struct conn *conn) {
    const char *answer;
    conn_send(conn, "PING");
    do {
        answer = conn_next_reply(conn);
    } while (text_starts_with(answer, "[event"));
    return text_starts_with(answer, "[pong");
}

/* The seeds isolate the leader, each follower, and each node without a replica. */
SCENARIO_SEEDS(pubsub_a_partition_disconnects_only_the_isolated_node, PLACED_NODES) {
    struct conn *watchers[PLACED_NODES];
    unsigned isolated = scenario_seed();
    start_placed("KEA");
    for (unsigned i = 0; i < PLACED_NODES; i++) {
        subscribers[i] = subscribe(i + 1);
        watchers[i] = watch(i + 1);
    }
    run_for_ms(12000); /* An idle shard is not stale. */
    EXPECT(is_connected(watchers[isolated - 1]));
    partition_network(bit(cluster_node(isolated)));
    run_for_ms(6500);
    for (unsigned i = 0; i < PLACED_NODES; i++) {
        EXPECT(is_connected(subscribers[i]) == (i + 1 != isolated));
        EXPECT(is_connected(watchers[i]) == (i + 1 != isolated));
    }
    EXPECT(text_starts_with(call_node(isolated, "WATCHKEYS k"), "STALE"));
    partition_network(0);
    UNTIL(text_starts_with(call_node(isolated, "WATCHKEYS k"), "[watchkeys"));
}

static struct conn *open_as_admin(const struct node *node) {
    struct conn *conn = conn_open(node->id);
    EXPECT_OF("OK", conn, "AUTH admin " CLUSTER_ADMIN_SECRET);
    EXPECT_OF("OK", conn, "PROJECT USE shop");
    return conn;
}

SCENARIO_SEEDS(pubsub_a_lagging_replica_ignores_a_suspension_that_has_ended, 2) {
    bool is_watch = scenario_seed() == 1;
    start((struct cluster_options){.n_nodes = 3, .auth = true});
    struct node *lagging = other_node(leader_of(0)->id, 0);
    struct conn *admin = open_as_admin(leader_of(0));
    EXPECT_OF("OK", admin, "PROJECT CREATE shop");
    struct conn *conn = open_as_admin(lagging);
    hold_entries(lagging, true);
    EXPECT_OF("OK", admin, "PROJECT SET-LIMITS shop STATE SUSPENDED");
    EXPECT_OF("OK", admin, "PROJECT SET-LIMITS shop STATE ACTIVE");
    conn_send(conn, "%s k", is_watch ? "WATCHKEYS" : "SUBSCRIBE");
    EXPECT(text_starts_with(conn_next_reply(conn), is_watch ? "[watchkeys" : "[subscribe"));
    hold_entries(lagging, false);
    run_for_ms(500);
    EXPECT(is_connected(conn));
    EXPECT_OF("OK", admin, "PROJECT SET-LIMITS shop STATE SUSPENDED");
    EXPECT(text_starts_with(conn_next_reply(conn), "NOPERM"));
}

/* Connects to an isolated node that has yet to replay the feature levels and a project's deletion.
 */
static struct conn *open_before_replay(unsigned election_ms, struct conn **admin) {
    start((struct cluster_options){
        .n_nodes = 3, .auth = true, .election_ms = election_ms, .request_timeout_ms = 1500});
    struct node *restarted = other_node(leader_of(0)->id, 0);
    *admin = open_as_admin(leader_of(0));
    EXPECT_OF("OK", *admin, "PROJECT CREATE shop");
    EXPECT_OF("OK", *admin, "SET k-old v");
    EXPECT_OF("1", *admin, "PROJECT DELETE shop");
    EXPECT_OF("OK", *admin, "PROJECT CREATE shop");
    node_kill(restarted, true);
    partition_network(bit(restarted));
    node_start(restarted);
    run_for_ms(500);
    EXPECT(locator_level(restarted->server->locator) < MACHINE_LEVEL_6);
    return open_as_admin(restarted);
}

SCENARIO(pubsub_a_watch_during_log_replay_omits_the_deleted_project) {
    struct conn *admin;
    struct conn *conn = open_before_replay(500, &admin);
    conn_send(conn, "WATCHKEYS k");
    run_for_ms(100);
    partition_network(0);
    EXPECT(text_starts_with(conn_next_reply(conn), "[watchkeys"));
    EXPECT_OF("OK", admin, "SET k-new v");
    const char *event;
    do {
        event = conn_next_reply(conn);
        EXPECT(text_starts_with(event, "[event") && strstr(event, "k-old") == NULL);
    } while (strstr(event, "k-new") == NULL);
}

/* Odd seeds watch, and even seeds subscribe. */
static void follow_keys(struct conn *conn) {
    bool is_watch = scenario_seed() % 2 == 1;
    conn_send(conn, is_watch ? "WATCHKEYS k" : "PSUBSCRIBE __keyspace@0__:k?*");
    EXPECT(text_starts_with(conn_next_reply(conn), is_watch ? "[watchkeys" : "[psubscribe"));
}

static const char *next_event(struct conn *conn) {
    const char *event;
    do {
        event = conn_next_reply(conn);
    } while (strstr(event, "progress") != NULL);
    return event;
}

/* No event or error may precede the disconnection. */
static void heal_and_expect_disconnection(struct conn *conn) {
    partition_network(0);
    run_for_ms(4000);
    conn_send(conn, "PING");
    EXPECT(strcmp(next_event(conn), "gone") == 0);
}

SCENARIO_SEEDS(pubsub_an_unknown_level_does_not_reveal_the_deleted_project, 3) {
    struct conn *admin;
    struct conn *conn = open_before_replay(3000, &admin);
    if (scenario_seed() == 3) {
        conn_send(conn, "WATCHKEYS k FROM 0");
        EXPECT(text_starts_with(conn_next_reply(conn), "NOLEADER"));
        return;
    }
    follow_keys(conn);
    heal_and_expect_disconnection(conn);
}

/* Subscribes or watches on a node that lags and cannot reach the leader, after `changes`. */
static struct conn *subscribe_unverified(const char *const *changes, struct conn **admin) {
    /* With these timeouts, the check fails before the feed becomes stale. */
    start((struct cluster_options){
        .n_nodes = 3, .auth = true, .election_ms = 3000, .request_timeout_ms = 1500});
    struct node *lagging = other_node(leader_of(0)->id, 0);
    *admin = open_as_admin(leader_of(0));
    EXPECT_OF("OK", *admin, "PROJECT CREATE shop");
    struct conn *conn = open_as_admin(lagging);
    settle_cluster();
    partition_network(bit(lagging));
    for (; *changes != NULL; changes++) {
        conn_send(*admin, "%s", *changes);
        const char *reply = conn_next_reply(*admin);
        EXPECT(strcmp(reply, "OK") == 0 || strcmp(reply, "1") == 0);
    }
    follow_keys(conn);
    return conn;
}

SCENARIO_SEEDS(pubsub_an_unverified_subscription_skips_outdated_events, 4) {
    static const char *const changes[] = {"PROJECT SET-LIMITS shop STATE SUSPENDED",
                                          "PROJECT SET-LIMITS shop STATE ACTIVE", NULL};
    struct conn *admin;
    struct conn *conn = subscribe_unverified(changes, &admin);
    EXPECT_OF("OK", admin, "SET k-new v");
    if (scenario_seed() > 2) { /* The repeated check fails too. */
        run_for_ms(2 * cluster_options()->request_timeout_ms);
    }
    partition_network(0);
    EXPECT(strstr(next_event(conn), "k-new") != NULL);
    EXPECT_OF("OK", admin, "PROJECT SET-LIMITS shop STATE SUSPENDED");
    EXPECT(text_starts_with(next_event(conn), "NOPERM"));
}

SCENARIO_SEEDS(pubsub_an_unverified_subscription_follows_a_split, 4) {
    static const char *const changes[] = {NULL};
    struct conn *admin;
    struct conn *conn = subscribe_unverified(changes, &admin);
    EXPECT_OF("OK", admin, "SET k-before v");
    EXPECT_OF("1", admin, "CLUSTER ISOLATE shop");
    run_for_ms(scenario_seed() > 2 ? 2000 : 0);
    partition_network(0);
    UNTIL(cluster_shards() > 1 && cluster_leader(1) != 0);
    EXPECT_OF("OK", admin, "SET k-after v");
    EXPECT(strstr(next_event(conn), "k-before") != NULL);
    EXPECT(strstr(next_event(conn), "k-after") != NULL);
}

/* The node cannot tell whether the deletion preceded the subscription or followed it. */
SCENARIO_SEEDS(pubsub_an_unverified_subscription_does_not_outlive_a_deletion, 6) {
    static const char *const changes[] = {"SET k-old v", "PROJECT DELETE shop",
                                          "PROJECT CREATE shop", NULL};
    bool is_earlier = scenario_seed() <= 2, is_recreated = scenario_seed() <= 4;
    struct conn *admin;
    struct conn *conn = subscribe_unverified(is_earlier ? changes : changes + 3, &admin);
    if (!is_earlier) {
        EXPECT_OF("1", admin, "PROJECT DELETE shop");
    }
    if (!is_earlier && is_recreated) {
        EXPECT_OF("OK", admin, "PROJECT CREATE shop");
    }
    if (is_recreated) {
        EXPECT_OF("OK", admin, "SET k-new v");
    }
    heal_and_expect_disconnection(conn);
}

SCENARIO(pubsub_a_watch_is_refused_if_the_feed_becomes_stale_during_its_check) {
    start((struct cluster_options){.n_nodes = 3, .auth = true, .request_timeout_ms = 3000});
    struct node *isolated = other_node(leader_of(0)->id, 0);
    EXPECT_OF("OK", open_as_admin(leader_of(0)), "PROJECT CREATE shop");
    struct conn *conn = open_as_admin(isolated);
    partition_network(bit(isolated));
    run_for_ms(3000);
    conn_send(conn, "WATCHKEYS k");
    run_for_ms(100);
    EXPECT(conn_unread_replies(conn) == 0);
    EXPECT(text_starts_with(conn_next_reply(conn), "STALE"));
}

SCENARIO_SEEDS(pubsub_an_unverified_subscription_of_a_suspended_project_ends, 2) {
    static const char *const changes[] = {"SET k-old v", "PROJECT SET-LIMITS shop STATE SUSPENDED",
                                          NULL};
    struct conn *admin;
    struct conn *conn = subscribe_unverified(changes, &admin);
    partition_network(0);
    EXPECT(text_starts_with(conn_next_reply(conn), "NOPERM"));
}

SCENARIO(pubsub_a_suspension_does_not_overtake_the_confirmation) {
    start((struct cluster_options){.n_nodes = 3, .auth = true});
    struct node *leader = leader_of(0);
    struct conn *admin = open_as_admin(leader);
    struct conn *conn = open_as_admin(leader);
    EXPECT_OF("OK", admin, "PROJECT CREATE shop");
    partition_network(bit(other_node(leader->id, 0))); /* The confirmation waits for this node. */
    conn_send(conn, "SUBSCRIBE c");
    run_for_ms(100);
    EXPECT_OF("OK", admin, "PROJECT SET-LIMITS shop STATE SUSPENDED");
    EXPECT(conn_unread_replies(conn) == 0);
    EXPECT_NEXT("[subscribe, c, 1]", conn);
    EXPECT(text_starts_with(conn_next_reply(conn), "NOPERM"));
}

SCENARIO(pubsub_a_replica_with_a_full_disk_disconnects_its_subscribers) {
    static const uint8_t value[200000];
    start((struct cluster_options){.n_nodes = 3});
    struct node *full = other_node(leader_of(0)->id, 0);
    struct conn *writer = conn_open(leader_of(0)->id);
    struct conn *conn = subscribe(full->id);
    full->host->disk->capacity = full->host->disk->used;
    while (feed_index(full->server->feed, 0) + 3 > feed_index(leader_of(0)->server->feed, 0)) {
        conn_send_value(writer, slice_make(value, sizeof value), "SET k");
        EXPECT_NEXT("OK", writer);
        run_for_ms(100);
    }
    run_for_ms(6500);
    EXPECT(!is_connected(conn));
}

SCENARIO_SEEDS(pubsub_notification_flags_survive_a_split_and_restarts, 2) {
    start_placed("Eg");
    for (unsigned id = 1; id <= PLACED_NODES && scenario_seed() == 2; id++) {
        node_stop(cluster_node(id));
        UNTIL(cluster_node(id)->state == NODE_DOWN);
        verify_and_start(cluster_node(id));
        run_for_ms(3000);
    }
    for (unsigned id = 1; id <= PLACED_NODES; id++) {
        struct conn *conn = conn_open(id);
        run_for_ms(500);
        EXPECT_OF("[notify-keyspace-events, gE]", conn, "CONFIG GET notify-*");
        EXPECT_OF("[psubscribe, *, 1]", conn, "PSUBSCRIBE *");
        EXPECT_OF("[ssubscribe, c, 1]", conn, "SSUBSCRIBE c");
        EXPECT_ANSWER("OK", id, "SET k v EX 100");
        EXPECT_ANSWER("1", id, "SPUBLISH c m");
        EXPECT_NEXT("[pmessage, *, __keyevent@0__:expire, k]", conn);
        EXPECT_NEXT("[smessage, c, m]", conn);
        EXPECT_OF("[sunsubscribe, c, 0]", conn, "SUNSUBSCRIBE");
    }
}
