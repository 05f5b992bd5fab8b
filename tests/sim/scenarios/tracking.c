/* CLIENT TRACKING. On simulated time, the tests can also demand that no other push arrives. */
#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

#define KEY "[invalidate, [k]]"
#define EVERYTHING "[invalidate, nil]"
#define EXPECT_QUIET(conn)                                                                         \
    do {                                                                                           \
        run_for_ms(100);                                                                           \
        EXPECT_OF("PONG", conn, "PING");                                                           \
    } while (0)
#define EXPECT_IN_TIME(push, conn)                                                                 \
    do {                                                                                           \
        uint64_t began = kernel_now();                                                             \
        EXPECT_NEXT(push, conn);                                                                   \
        EXPECT(kernel_now() - began < 5 * SIM_S);                                                  \
    } while (0)

static void start(unsigned n_nodes) {
    bootstrap_cluster((struct cluster_options){.n_nodes = n_nodes});
    settle_levels();
}

static void run(struct conn *conn, const char *command) {
    conn_send(conn, "%s", command);
    const char *reply = conn_next_reply(conn);
    EXPECT(!text_starts_with(reply, "ERR") && !text_starts_with(reply, "WRONGTYPE") &&
           !text_starts_with(reply, "[invalidate"));
}

static struct conn *track(unsigned node, const char *options) {
    struct conn *conn = conn_open(node);
    run(conn, "HELLO 3");
    EXPECT_OF("OK", conn, "CLIENT TRACKING %s", options);
    return conn;
}

SCENARIO(tracking_invalidates_once_for_each_read_of_any_type) {
    static const char *const cases[][2] = {{"GET k", "SET k 1"},
                                           {"MGET a k", "INCR k"},
                                           {"TTL k", "EXPIRE k 100"},
                                           {"BITCOUNT k", "RENAME k b"},
                                           {"EXISTS k", "COPY b k"},
                                           {"TYPE k", "MOVE k 1"},
                                           {"HGETALL k", "HSET k f 1"},
                                           {"HGET k f", "HDEL k f"},
                                           {"LRANGE k 0 -1", "RPUSH k 1"},
                                           {"LLEN k", "BLPOP k 0"},
                                           {"SINTERCARD 2 a k", "SADD k 1"},
                                           {"SCARD k", "SMOVE k s 1"},
                                           {"ZCARD k", "ZUNIONSTORE k 1 s"},
                                           {"OBJECT ENCODING k", "DEL k"},
                                           {"XREAD BLOCK 1 STREAMS k 0", "XADD k 1 f 1"},
                                           {"XINFO GROUPS k", "XGROUP CREATE k g 0"},
                                           {"XPENDING k g", "XREADGROUP GROUP g c STREAMS k >"},
                                           {"XPENDING k g", "XACK k g 1"},
                                           {"XLEN k", "DEL k"},
                                           {"PFCOUNT k", "PFADD k a"},
                                           {"STRLEN k", "DEL k"},
                                           {"ELEMENTS k", "QADD k job"}};
    start(1);
    struct conn *conn = track(1, "ON"), *writer = conn_open(1);
    run(writer, "CONFIG SET notify-keyspace-events K");
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        run(conn, cases[i][0]);
        EXPECT_QUIET(conn);
        run(writer, cases[i][1]);
        EXPECT_NEXT(KEY, conn);
    }
    conn_send(conn, "GET k");
    EXPECT(text_starts_with(conn_next_reply(conn), "WRONGTYPE"));
    run(writer, "SET k 1");
    EXPECT_NEXT(KEY, conn);
    run(writer, "DEL k");
    run_for_ms(20000);
    EXPECT_QUIET(conn);
    run(writer, "FLUSHDB");
    EXPECT_NEXT(EVERYTHING, conn);
}

SCENARIO_SEEDS(tracking_caching_covers_one_command_or_transaction, 2) {
    bool opts_in = scenario_seed() == 1;
    start(1);
    struct conn *conn = track(1, opts_in ? "ON OPTIN" : "ON OPTOUT");
    EXPECT_OF("OK", conn, "CLIENT CACHING %s", opts_in ? "YES" : "NO");
    run(conn, "MULTI");
    run(conn, "PTTL a");
    run(conn, "RANDOMKEY");
    run(conn, "GET b");
    EXPECT_OF("[-2, nil, nil]", conn, "EXEC");
    run(conn, "MGET c d");
    EXPECT_ANSWER("OK", 1, "MSET a 1 b 1 c 1 d 1");
    EXPECT_NEXT(opts_in ? "[invalidate, [a]]" : "[invalidate, [c]]", conn);
    EXPECT_NEXT(opts_in ? "[invalidate, [b]]" : "[invalidate, [d]]", conn);
    EXPECT_QUIET(conn);
}

SCENARIO_SEEDS(tracking_broadcasts_prefixes_until_it_ends, 2) {
    start(1);
    struct conn *conn = track(1, "ON BCAST PREFIX a:");
    run(conn, "CLIENT TRACKING ON BCAST PREFIX k");
    run(conn, "GET a");
    for (unsigned i = 0; i < 2; i++) {
        EXPECT_ANSWER("OK", 1, "MSET a 1 a:1 1 k 1");
        EXPECT_NEXT("[invalidate, [a:1]]", conn);
        EXPECT_NEXT(KEY, conn);
    }
    run(conn, scenario_seed() == 1 ? "RESET" : "CLIENT TRACKING OFF");
    EXPECT_ANSWER("1", 1, "DEL k");
    EXPECT_QUIET(conn);
}

/* If one of these had no event, NOLOOP could suppress another client's event in its place. */
SCENARIO(tracking_noloop_suppresses_only_writes_with_an_event) {
    static const char *const writes[] = {
        "SETNX k 1",      "SET k 1",    "GETSET k 1",    "MSET k 1",      "INCRBY k 0",
        "DECRBY k 0",     "APPEND k ",  "SETEX k 100 1", "PERSIST k",     "DEL k",
        "HSET k f 1",     "HSET k f 1", "HMSET k f 1",   "HINCRBY k f 0", "HSETNX k g 1",
        "HDEL k g",       "UNLINK k",   "RPUSH k a b",   "LSET k 0 a",    "LINSERT k AFTER a c",
        "LREM k 0 c",     "DEL k",      "SADD k a b",    "SREM k a",      "DEL k",
        "ZADD k 1 a 2 b", "ZREM k a"};
    start(3);
    struct conn *conn = track(2, "ON BCAST NOLOOP"), *other = track(3, "ON BCAST");
    for (unsigned i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        run(conn, writes[i]);
        EXPECT_NEXT(KEY, other);
        EXPECT_QUIET(conn);
    }
    for (unsigned i = 0; i < 20; i++) {
        conn_send(conn, "SET k %u", i);
    }
    for (unsigned i = 0; i < 20; i++) {
        EXPECT_NEXT("OK", conn);
    }
    EXPECT_QUIET(conn);
}

/* The pause puts both writes into one log entry. */
SCENARIO_SEEDS(tracking_noloop_reports_another_write_of_the_same_entry, 4) {
    bool has_effect = scenario_seed() % 2 == 0;
    start(1);
    EXPECT_ANSWER("OK", 1, "SET k 0");
    struct conn *other = conn_open(1), *conn = track(1, "ON BCAST NOLOOP");
    uint64_t index = group_last_index(group_of(cluster_node(1), 0));
    process_pause(cluster_node(1)->process, 20 * SIM_MS);
    conn_send(conn, "SET k 1 %s", has_effect ? "XX" : "NX");
    conn_send(other, "SET k 2");
    EXPECT_NEXT(has_effect ? "OK" : "nil", conn);
    EXPECT_NEXT(KEY, conn);
    EXPECT(group_last_index(group_of(cluster_node(1), 0)) == index + 1);
}

SCENARIO(tracking_invalidation_follows_an_outdated_reply) {
    start(1);
    struct conn *conn = track(1, "ON");
    run(conn, "MULTI");
    run(conn, "GET k");
    run(conn, "SET k 1");
    EXPECT_OF("[nil, OK]", conn, "EXEC");
    EXPECT_NEXT(KEY, conn);
}

SCENARIO(tracking_does_not_wait_for_a_blocked_command) {
    start(1);
    struct conn *conn = track(1, "ON");
    run(conn, "GET k");
    conn_send(conn, "BLPOP list 0");
    run_for_ms(100);
    EXPECT_ANSWER("OK", 1, "SET k 1");
    EXPECT_IN_TIME(KEY, conn);
}

SCENARIO(tracking_starts_over_in_another_database_or_project) {
    start(1);
    struct conn *conn = track(1, "ON");
    run(conn, "GET k");
    run(conn, "SELECT 1");
    EXPECT_NEXT(KEY, conn);
    run(conn, "GET k");
    run(conn, "AUTH other x");
    EXPECT_NEXT(KEY, conn);
    run_for_ms(1000);
    run(conn, "GET k");
    EXPECT_ANSWER("OK", 1, "SET k 1");
    EXPECT_QUIET(conn);
    EXPECT_ANSWER("OK", 1, "AUTH other x");
    EXPECT_ANSWER("OK", 1, "SELECT 1");
    EXPECT_ANSWER("OK", 1, "SET k 1");
    EXPECT_NEXT(KEY, conn);
}

SCENARIO(tracking_on_a_replica_that_applies_nothing) {
    start(3);
    struct node *leader = leader_of(0), *lagging = other_node(leader->id, 0);
    hold_entries(lagging, true);
    EXPECT_ANSWER("OK", leader->id, "SET k 1");
    struct conn *conn = track(lagging->id, "ON");
    /* This reply predates the first event that the connection will get. */
    run(conn, "READONLY");
    EXPECT_OF("nil", conn, "GET k");
    EXPECT_NEXT(KEY, conn);
    run(conn, "READWRITE");
    EXPECT_OF("1", conn, "GET k");
    EXPECT_OF("2", conn, "INCR k");
    EXPECT_OF(KEY, conn, "GET k");
    EXPECT_NEXT("2", conn);
    EXPECT_ANSWER("3", leader->id, "INCR k");
    EXPECT_IN_TIME(KEY, conn);
}

static bool is_purge(const struct job *job) {
    return job->kind == JOB_PLAN_PURGE;
}

SCENARIO(tracking_does_not_wait_for_a_late_purge) {
    start(3);
    struct conn *conn = track(2, "ON"), *neighbor = track(2, "ON");
    run(neighbor, "AUTH neighbor x");
    run(neighbor, "SET k 1 EX 1000");
    EXPECT_ANSWER("OK", 1, "SET k 1 PX 1000");
    EXPECT_OF("1", conn, "GET k");
    EXPECT_IN_TIME(KEY, conn);
    run(neighbor, "GET k");
    EXPECT_ANSWER("OK", 1, "SET k 2 PX 10000");
    EXPECT_OF("2", conn, "GET k");
    hold_selected_jobs(leader_of(0), is_purge);
    run_for_ms(9900);
    EXPECT_QUIET(conn);
    EXPECT_IN_TIME(KEY, conn);
    run_for_ms(5000);
    EXPECT_QUIET(neighbor);
}

SCENARIO(tracking_invalidates_an_evicted_key) {
    start(3);
    struct conn *conn = track(2, "ON");
    EXPECT_ANSWER("OK", 1, "SET k 1");
    EXPECT_ANSWER("OK", 1, "CONFIG SET maxmemory-policy allkeys-lru");
    EXPECT_ANSWER("OK", 1, "PROJECT SET-QUOTA default 20000");
    EXPECT_OF("1", conn, "GET k");
    for (unsigned i = 0; i < 400; i++) {
        EXPECT_ANSWER("OK", 1, "SET filler%u %0500d", i, 0);
        run_for_ms(5);
    }
    EXPECT_OF(KEY, conn, "GET k");
    EXPECT_NEXT("nil", conn);
}

/* ---- REDIRECT ---- */

#define REDIRECTED(keys) "[message, __redis__:invalidate, " keys "]"
static struct conn *source, *target;

/* Connects to the two followers in RESP2, and reads k. Returns the target's node. */
static struct node *start_redirect(struct node **source_node) {
    start(3);
    *source_node = other_node(leader_of(0)->id, 0);
    struct node *node = other_node(leader_of(0)->id, (*source_node)->id);
    source = conn_open((*source_node)->id);
    target = conn_open(node->id);
    conn_send(target, "CLIENT ID");
    EXPECT_OF("OK", source, "CLIENT TRACKING ON REDIRECT %s", conn_next_reply(target));
    run(target, "SUBSCRIBE __redis__:invalidate");
    run(source, "GET k");
    return node;
}

static bool is_query(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_CENSUS;
}

SCENARIO(tracking_redirect_is_quiet_without_changes) {
    struct node *node;
    (void)start_redirect(&node);
    run(source, "SELECT 1");
    run_for_ms(40000);
    EXPECT_OF("[pong, ]", target, "PING");
    EXPECT_ANSWER("OK", 1, "SET k 1");
    EXPECT_NEXT(REDIRECTED("[k]"), target);
    run(source, "CLIENT TRACKING OFF");
    run_for_ms(10000);
    EXPECT_OF("[pong, ]", target, "PING");
}

SCENARIO_SEEDS(tracking_redirect_names_the_key_after_a_silence, 2) {
    struct node *node;
    (void)start_redirect(&node);
    if (scenario_seed() == 1) {
        lose_messages(is_query);
    } else {
        process_pause(node->process, 8 * SIM_S);
    }
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET k 1");
    EXPECT_IN_TIME(REDIRECTED("nil"), target);
    EXPECT_IN_TIME(REDIRECTED("nil"), target);
    lose_messages(NULL);
    EXPECT_IN_TIME(REDIRECTED("[k]"), target);
}

SCENARIO(tracking_redirect_closes_a_source_that_stays_cut_off) {
    struct node *node;
    (void)start_redirect(&node);
    lose_messages(is_query);
    run_for_ms(22000);
    EXPECT_OF("gone", source, "PING");
}

SCENARIO(tracking_redirect_does_not_reach_a_reused_id) {
    struct node *source_node, *node = start_redirect(&source_node);
    struct conn *successors[8];
    node_kill(node, false);
    lose_messages(is_query);
    node_start(node);
    settle_cluster();
    for (unsigned i = 0; i < 8; i++) {
        successors[i] = track(node->id, "ON");
    }
    EXPECT_ANSWER("OK", source_node->id, "SET k 1");
    lose_messages(NULL);
    run_for_ms(6000);
    conn_send(source, "CLIENT TRACKINGINFO");
    EXPECT(text_starts_with(conn_next_reply(source), "[flags, [on, broken_redirect]"));
    for (unsigned i = 0; i < 8; i++) {
        EXPECT_QUIET(successors[i]);
    }
}

/* ---- placement ---- */

enum { NODES = 5 };
static struct conn *conns[NODES];

static bool invalidate_everywhere(void) {
    for (unsigned i = 0; i < NODES; i++) {
        run(conns[i], "GET k");
    }
    EXPECT_ANSWER("OK", 1, "SET k 1");
    for (unsigned i = 0; i < NODES; i++) {
        EXPECT_IN_TIME(KEY, conns[i]);
    }
    run_for_ms(20);
    return true;
}

/* Puts the project into shard 1, of which two nodes get no replica. */
static void start_placed(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = NODES, .replicas = 3});
    UNTIL(sim_placement_is_optimal());
    for (unsigned i = 0; i < NODES; i++) {
        UNTIL(locator_level(cluster_node(i + 1)->server->locator) == MACHINE_LEVEL_MAX);
        conns[i] = track(i + 1, "ON");
    }
    EXPECT_ANSWER("1", 1, "CLUSTER ISOLATE default");
    UNTIL(invalidate_everywhere() && cluster_shards() > 1 && cluster_leader(1) != 0 &&
          sim_placement_is_optimal());
}

SCENARIO(tracking_continues_through_a_split_and_a_move) {
    start_placed();
    const struct node *drained = leader_of(1);
    EXPECT_ANSWER("OK", other_node(drained->id, 0)->id, "CLUSTER DRAIN %u", drained->id);
    UNTIL(invalidate_everywhere() && locator_is_remote(drained->server->locator, 1) &&
          sim_placement_is_optimal());
    EXPECT(invalidate_everywhere());
}

/* The seeds isolate the leader, each follower, and each node without a replica. */
SCENARIO_SEEDS(tracking_a_partition_invalidates_everything, NODES) {
    start_placed();
    struct conn *conn = track(scenario_seed(), "ON");
    run(conn, "GET k");
    run_for_ms(6000);
    EXPECT_QUIET(conn);
    partition_network(bit(cluster_node(scenario_seed())));
    EXPECT_IN_TIME(KEY, conn);
    partition_network(0);
    run_for_ms(10000);
    EXPECT(invalidate_everywhere());
}
