/* Which linearizable reads need a ReadIndex round. These scenarios drop all probes, so such a read
 * gets no reply although its leader stays in office. */
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

static bool is_probe(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_PROBE;
}

static struct node *start(struct cluster_options options) {
    bootstrap_cluster(options);
    settle_levels();
    EXPECT_ANSWER("OK", 1, "SET key value");
    settle_cluster();
    return leader_of(0);
}

/* A connection's first command also reads the project's settings. */
static struct conn *open_warm(const struct node *node) {
    struct conn *conn = conn_open(node->id);
    EXPECT_OF("value", conn, "GET key");
    return conn;
}

static void expect_to_wait_for_probes(struct conn *conn) {
    run_for_ms(300);
    EXPECT(conn_unread_replies(conn) == 0);
    lose_messages(NULL);
    EXPECT_NEXT("value", conn);
}

SCENARIO(a_forwarded_read_confirms_only_itself) {
    const struct node *leader = start((struct cluster_options){.n_nodes = 3});
    struct conn *local = open_warm(leader), *forwarded = open_warm(other_node(leader->id, 0));
    lose_messages(is_probe);
    conn_send(local, "GET key");
    run_for_ms(50);
    EXPECT_OF("value", forwarded, "GET key");
    expect_to_wait_for_probes(local);
}

SCENARIO(two_of_five_voters_confirm_no_read) {
    const struct node *leader = start((struct cluster_options){.n_nodes = 5});
    struct conn *conn = open_warm(other_node(leader->id, 0));
    lose_messages(is_probe);
    conn_send(conn, "GET key");
    expect_to_wait_for_probes(conn);
}

static void add_node_4(void *data) {
    const struct node *leader = data;
    struct error error;
    (void)membership_change(leader->server->membership, CLUSTER_ADD, 4, &error);
}

static bool has_joined(const struct node *reader) {
    run_in_node(leader_of(0), add_node_4, leader_of(0));
    return reader->server != NULL && reader->server->local.is_started &&
           shards_get(reader->server->shards, 0)->state.level == MACHINE_LEVEL_MAX;
}

SCENARIO(a_gateway_without_a_vote_confirms_no_read) {
    (void)start((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    struct node *reader = cluster_node(4);
    reader->listed = true;
    reader->reads = true;
    cluster_reread_files();
    node_start(reader);
    UNTIL(has_joined(reader));
    struct conn *conn = open_warm(reader);
    lose_messages(is_probe);
    conn_send(conn, "GET key");
    expect_to_wait_for_probes(conn);
}
