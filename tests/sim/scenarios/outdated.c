/* A node learns something from a peer that its own replica contradicts or has not reached yet. */
#include "node/server/server_internal.h"
#include "node/sessions/auth/keyring.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

static struct log_position committed;

static void note_committed(void *replica) {
    shard_note_committed(replica, committed);
}

SCENARIO(a_commit_of_another_term_does_not_apply_a_deposed_leaders_entry) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *deposed = leader_of(0);
    struct shard *replica = shards_get(deposed->server->shards, 0);
    partition_network(bit(deposed));
    conn_send(conn_open(deposed->id), "SET uncommitted 1");
    UNTIL(group_leader(replica->group) == 0);
    struct node *leader = leader_of(0);
    uint64_t applied = replica->state.applied_index;
    committed.index = log_state(shards_log(deposed->server->shards), 0).last;
    EXPECT(committed.index > applied);
    while (group_commit_index(group_of(leader, 0)) < committed.index) {
        EXPECT_ANSWER("OK", leader->id, "SET other 1");
    }
    enum log_entry_kind kind;
    EXPECT(
        log_lookup(shards_log(leader->server->shards), 0, committed.index, &committed.term, &kind));
    run_in_node(deposed, note_committed, replica);
    run_for_ms(500);
    EXPECT(replica->state.applied_index == applied);
}

/* Delivers the result of a read from before the first credential was created. */
static void deliver_empty_table(void *keyring) {
    struct result result = {.kind = RESULT_BULK};
    buffer_put_u64(&result.data, 1); /* the log index */
    buffer_put_u64(&result.data, 0); /* the digest */
    EXPECT(keyring_update(keyring, &result));
    result_free(&result);
}

SCENARIO(an_older_table_of_credentials_does_not_replace_a_newer_one) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 1, .auth = true});
    settle_levels();
    struct conn *admin = conn_open(1);
    struct conn *user = conn_open(1);
    EXPECT_OF("OK", admin, "AUTH admin " CLUSTER_ADMIN_SECRET);
    conn_send(admin, "CREDENTIAL CREATE user MONITOR");
    EXPECT_OF("OK", user, "AUTH user %s", conn_next_reply(admin));
    run_in_node(cluster_node(1), deliver_empty_table, cluster_node(1)->server->sessions.keyring);
    run_for_ms(100);
    EXPECT_OF("PONG", user, "PING");
}

static void send_splits(void *to) {
    splitter_send_split_list(process_current()->node->server->splitter,
                             ((const struct node *)to)->id);
}

SCENARIO_SEEDS(a_lagging_parent_delivers_its_messages_before_subscribers_move, 2) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *lagging = other_node(leader->id, 0);
    struct conn *conn = conn_open(lagging->id);
    EXPECT_OF("[subscribe, c, 1]", conn, "SUBSCRIBE c");
    hold_entries(lagging, true);
    conn_send(conn_open(leader->id), "PUBLISH c before");
    run_for_ms(50);
    EXPECT_ANSWER("1", leader->id, "CLUSTER ISOLATE default");
    UNTIL(shards_count(leader->server->shards) == 2);
    run_in_node(leader, send_splits, lagging);
    UNTIL(shards_count(lagging->server->shards) == 2);
    run_for_ms(300);
    EXPECT(conn_unread_replies(conn) == 0);
    hold_entries(lagging, false);
    EXPECT_NEXT("[message, c, before]", conn);
    conn_send(conn_open(leader->id), "PUBLISH c after");
    EXPECT_NEXT("[message, c, after]", conn);
}
