/* The guarantees of follower reads, and of operations that wait for a state machine, while the
 * replica is partitioned, lagging or stalled. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

enum { TIMEOUT_MS = 5000 };

static const struct cluster_options three = {.n_nodes = 3};

/* A connection whose reads have this consistency. */
static struct conn *reader_at(const struct node *node, const char *consistency) {
    struct conn *conn = conn_open(node->id);
    conn_send(conn, "CONSISTENCY %s", consistency);
    EXPECT_NEXT("OK", conn);
    return conn;
}

static void expect_eventual(const struct node *node, unsigned most_ms, const char *answer) {
    char consistency[40];
    snprintf(consistency, sizeof consistency, "EVENTUAL MAXSTALE %u", most_ms);
    struct conn *conn = reader_at(node, most_ms > 0 ? consistency : "EVENTUAL");
    conn_send(conn, "GET key");
    run_for_ms(5);
    EXPECT(conn_unread_replies(conn) == 1);
    EXPECT(text_starts_with(conn_next_reply(conn), answer));
}

/* Formats the CONSISTENCY arguments that continue this session on another connection. */
static void get_session_token(struct conn *conn, char consistency[200]) {
    conn_send(conn, "TOKEN");
    snprintf(consistency, 200, "SESSION %s", conn_next_reply(conn));
}

/* --- eventual --------------------------------------------------------------------------------- */

SCENARIO(a_follower_that_is_cut_off_says_how_old_it_is) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET key old");
    run_for_ms(200);
    expect_eventual(follower, 100, "old");
    partition_network(bit(follower));
    EXPECT_ANSWER("OK", leader->id, "SET key new");
    struct conn *linearizable = conn_open(follower->id);
    conn_send(linearizable, "GET key");
    run_for_ms(300);
    expect_eventual(follower, 1000, "old");
    expect_eventual(follower, 200, "STALE");
    run_for_ms(1000);
    expect_eventual(follower, 1000, "STALE");
    expect_eventual(follower, 0, "old");
    EXPECT(text_starts_with(conn_next_reply(linearizable), "NOLEADER"));
    partition_network(0);
    run_for_ms(5000);
    expect_eventual(follower, 200, "new"); /* The age spans two heartbeats, which may be late. */
}

/* A leader's age is the time since a quorum last responded. */
SCENARIO(a_leader_that_is_cut_off_says_how_old_it_is) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key old");
    run_for_ms(200);
    expect_eventual(leader, 100, "old");
    partition_network(bit(leader));
    run_for_ms(200);
    EXPECT(shards_is_leader(leader->server->shards, 0));
    expect_eventual(leader, 100, "STALE");
    expect_eventual(leader, 0, "old");
}

/* A replica that hears its leader and does not apply is as old as what it has applied. */
SCENARIO(contact_without_progress_is_stale) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET key old");
    run_for_ms(200);
    hold_entries(follower, true);
    EXPECT_ANSWER("OK", leader->id, "SET key new");
    run_for_ms(500);
    expect_eventual(follower, 300, "STALE");
    expect_eventual(follower, 0, "old");
    hold_entries(follower, false);
    run_for_ms(1500);
    expect_eventual(follower, 105, "new"); /* two heartbeats and their delay */
}

/* A restart does not count as contact with a leader. */
SCENARIO(a_start_is_no_contact) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET key old");
    settle_cluster();
    node_stop(follower);
    UNTIL(follower->state == NODE_DOWN);
    partition_network(bit(follower));
    node_start(follower);
    UNTIL(follower->server != NULL && follower->server->local.is_started);
    expect_eventual(follower, 100000, "STALE");
    expect_eventual(follower, 0, "old");
}

/* A replica without state must not report keys as missing. */
SCENARIO(a_node_without_state_does_not_answer) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    uint64_t *applied = &shards_get(leader->server->shards, 0)->state.applied_index;
    uint64_t before = *applied;
    struct conn *conn = reader_at(leader, "EVENTUAL");
    *applied = 0;
    conn_send(conn, "GET key");
    EXPECT(text_starts_with(conn_next_reply(conn), "STALE"));
    *applied = before;
}

/* --- sessions --------------------------------------------------------------------------------- */

/* This holds regardless of the node that took the write. */
SCENARIO(a_session_waits_for_what_it_has_seen) {
    char consistency[200];
    bootstrap_cluster(three);
    struct node *behind = other_node(leader_of(0)->id, 0);
    for (unsigned id = 1; id <= 3; id++) {
        struct conn *writer = conn_open(id);
        partition_network(id != behind->id ? bit(behind) : 0);
        conn_send(writer, "SET key by-%u", id);
        EXPECT_NEXT("OK", writer);
        get_session_token(writer, consistency);
        struct conn *reader = reader_at(behind, consistency);
        conn_send(reader, "GET key");
        run_for_ms(300);
        EXPECT(conn_unread_replies(reader) == (id == behind->id ? 1 : 0));
        partition_network(0);
        EXPECT(conn_next_reply(reader)[3] == (char)('0' + id));
    }
    EXPECT(waited_ms(behind, WAIT_REPLICA) >= 300);
}

SCENARIO(a_session_never_goes_back) {
    char consistency[200];
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *behind = other_node(leader->id, 0);
    struct node *ahead = other_node(leader->id, behind->id);
    EXPECT_ANSWER("OK", leader->id, "SET key old");
    run_for_ms(200);
    struct conn *before = reader_at(behind, "SESSION");
    partition_network(bit(behind));
    EXPECT_ANSWER("OK", leader->id, "SET key new");
    run_for_ms(100);
    struct conn *reader = reader_at(ahead, "SESSION");
    conn_send(reader, "GET key");
    EXPECT_NEXT("new", reader);
    get_session_token(reader, consistency);
    struct conn *late = reader_at(behind, consistency);
    conn_send(late, "GET key");
    run_for_ms(TIMEOUT_MS - 100);
    EXPECT(conn_unread_replies(late) == 0);
    EXPECT(text_starts_with(conn_next_reply(late), "STALE"));
    conn_send(before, "GET key"); /* A session does not wait for writes that it has not seen. */
    EXPECT_NEXT("old", before);
}

/* Pipelined reads are monotonic during concurrent writes. */
SCENARIO_SEEDS(pipelined_reads_only_go_forward, 3) {
    enum { READS = 60 };
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct conn *writer = conn_open(leader->id);
    struct conn *reader = reader_at(other_node(leader->id, 0), "SESSION");
    long seen = 0;
    for (unsigned i = 0; i < READS; i++) {
        conn_send(writer, "INCR key");
        conn_send(reader, "GET key");
        run_for_ms(1);
    }
    for (unsigned i = 0; i < READS; i++) {
        long next = strtol(conn_next_reply(reader), NULL, 10);
        EXPECT(next >= seen);
        seen = next;
    }
    EXPECT(seen > READS / 2);
}

static bool is_reply(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REPLY;
}

/* In one seed, the connection is closed while the later results are held. */
SCENARIO_SEEDS(a_linearizable_read_is_not_overtaken_when_its_reply_is_lost, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5});
    settle_levels();
    struct node *leader = leader_of(0);
    struct conn *reader = conn_open(other_node(leader->id, 0)->id);
    char id[32];
    conn_send(reader, "CLIENT ID");
    snprintf(id, sizeof id, "%s", conn_next_reply(reader));
    EXPECT_OF("OK", reader, "AUTH other x");
    EXPECT_OF("OK", reader, "SET a 9");
    EXPECT_OF("OK", reader, "AUTH default x");
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    for (unsigned i = 0; i < 8; i++) {
        EXPECT_OF("1", reader, "GET a"); /* This allows the connection several reads in flight. */
    }
    lose_messages(is_reply);
    conn_send(reader, "GET a");
    run_for_ms(50);
    lose_messages(NULL);
    conn_send(reader, "PROJECT USE other");
    conn_send(reader, "GET a");
    conn_send(reader, "PROJECT USE default");
    conn_send(reader, scenario_seed() == 2 ? "EVAL_RO tell 1 a" : "GET a");
    conn_send(reader, "GET a");
    conn_send(reader, "SET a 3");
    run_for_ms(50);
    if (scenario_seed() == 3) {
        EXPECT_ANSWER("1", other_node(leader->id, 0)->id, "CLIENT KILL ID %s", id);
        run_for_ms(3000);
        EXPECT_ANSWER("1", leader->id, "GET a");
        return;
    }
    EXPECT_ANSWER("OK", leader->id, "SET a 2");
    static const char *const answers[] = {"2", "OK", "9", "OK", "2", "2", "OK"};
    for (unsigned i = 0; i < sizeof answers / sizeof answers[0]; i++) {
        EXPECT_NEXT(answers[i], reader);
    }
    EXPECT_OF("3", reader, "GET a");
}

/* --- stalled state machines ------------------------------------------------------------------- */

/* Reads still end at their deadline. MAXSTALE applies when the reply is made, not when the request
 * arrives. */
SCENARIO(reads_of_a_hanging_machine) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *follower = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET key value");
    run_for_ms(200);
    struct conn *eventual = reader_at(leader, "EVENTUAL");
    struct conn *behind = reader_at(leader, "EVENTUAL");
    struct conn *linearizable = conn_open(leader->id);
    hold_jobs(leader, true);
    conn_send(eventual, "GET key");
    conn_send(linearizable, "GET key");
    run_for_ms(5);
    conn_send(behind, "GET key");
    EXPECT(text_starts_with(conn_next_reply(eventual), "BUSY"));
    EXPECT(text_starts_with(conn_next_reply(behind), "BUSY"));
    EXPECT(text_starts_with(conn_next_reply(linearizable), "BUSY"));
    hold_jobs(leader, false);
    run_for_ms(100);
    expect_eventual(leader, 0, "value");
    EXPECT(router_stats(leader->server->router).inflight_bytes == 0);

    struct conn *bounded = reader_at(follower, "EVENTUAL MAXSTALE 200");
    partition_network(bit(follower));
    hold_jobs(follower, true);
    conn_send(bounded, "GET key");
    run_for_ms(300);
    EXPECT(conn_unread_replies(bounded) == 0);
    hold_jobs(follower, false);
    EXPECT(text_starts_with(conn_next_reply(bounded), "STALE"));
}

/* The leader must not miss a write that another node has acknowledged, so its reads wait until the
 * state machine resumes. */
SCENARIO(reads_behind_a_stalled_machine) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET key old");
    hold_jobs(leader, true);
    EXPECT_ANSWER("OK", gateway->id, "SET key new"); /* The gateway applies it. */
    struct conn *read = conn_open(leader->id);
    conn_send(read, "GET key");
    run_for_ms(5);
    hold_entries(leader, true);
    hold_jobs(leader, false);
    run_for_ms(100);
    EXPECT(conn_unread_replies(read) == 0);
    hold_entries(leader, false);
    EXPECT_NEXT("new", read);
}

SCENARIO(an_eventual_read_waits_for_the_first_replay_after_a_crash) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *follower = other_node(leader_of(0)->id, 0);
    EXPECT_OF("OK", conn_open(follower->id), "SET k v");
    EXPECT_OF("OK", conn_open(follower->id), "SET k v");
    node_kill(follower, false);
    node_start(follower);
    hold_jobs(follower, true);
    run_for_ms(1000);
    EXPECT(shards_get(follower->server->shards, 0)->state.applied_index == 0);
    struct conn *conn = conn_open(follower->id);
    EXPECT_OF("OK", conn, "CONSISTENCY EVENTUAL");
    conn_send(conn, "GET k");
    run_for_ms(100);
    hold_jobs(follower, false);
    EXPECT_NEXT("v", conn);
}
