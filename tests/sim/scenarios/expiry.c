/* Reads of keys that have just expired, and the leader's purge steps. */
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/scenario.h"

static struct shard *shard_of(const struct node *node) {
    return shards_get(node->server->shards, 0);
}

static struct node *start(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    return leader_of(0);
}

/* Heartbeats and probes pass, so the leader can confirm reads but commits nothing. */
static bool carries_entries(unsigned from, unsigned to, const struct peer_message *message) {
    struct raft_wire wire;
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_APPEND &&
           raft_wire_decode(message->type, message->header, &wire) && wire.append.n > 0;
}

static void flush(void *shard) {
    shard_flush(shard);
}

SCENARIO(expiry_is_exact_for_every_kind_of_read) {
    static const char *const reads[][2] = {
        {"GET k", "nil"}, {"EXISTS k", "0"},     {"PTTL k", "-2"},     {"MGET k k", "[nil, nil]"},
        {"KEYS *", "[]"}, {"SCAN 0", "[0, []]"}, {"RANDOMKEY", "nil"}, {"GETVER k", "nil"}};
    (void)start();
    for (unsigned id = 1; id <= 3; id++) {
        struct conn *conn = conn_open(id);
        for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
            EXPECT_OF("OK", conn, "SET k v PX 20");
            run_for_ms(20);
            EXPECT_OF(reads[i][1], conn, "%s", reads[i][0]);
        }
    }
}

/* Replying nil at once would let the key come back when the renewal commits. */
SCENARIO(expiry_waits_for_a_renewal_in_flight) {
    struct node *leader = start();
    struct conn *writer = conn_open(leader->id);
    struct conn *reader = conn_open(leader->id);
    EXPECT_OF("OK", writer, "SET other old");
    EXPECT_OF("OK", writer, "SET k old PX 100");
    lose_messages(carries_entries);
    conn_send(writer, "PERSIST k");
    conn_send(writer, "MSET k new other new");
    run_for_ms(110);
    conn_send(reader, "GET k");
    conn_send(reader, "GET other");
    run_for_ms(20);
    EXPECT_ANSWER("old", leader->id, "GET other"); /* other connections do not wait */
    EXPECT(conn_unread_replies(reader) == 0);
    lose_messages(NULL);
    EXPECT_NEXT("1", writer);
    EXPECT_NEXT("new", reader);
    EXPECT_NEXT("new", reader); /* the pipeline does not go back in time */
}

SCENARIO(expiry_has_one_step_in_flight) {
    struct node *leader = start();
    EXPECT_ANSWER("OK", leader->id, "SET k v PX 100");
    uint64_t last = group_last_index(group_of(leader, 0));
    hold_entries(leader, true);
    run_for_ms(1000);
    EXPECT(group_last_index(group_of(leader, 0)) == last + 1);
    hold_entries(leader, false);
    UNTIL(shard_of(leader)->state.keys == 0);
}

/* The first leader's search has passed the key, but its purge entry is replaced. */
SCENARIO_SEEDS(expiry_resumes_after_a_purge_entry_is_lost, 3) {
    struct node *leader = start();
    /* The flush below would be skipped while an earlier one is running. */
    UNTIL(shard_of(leader)->state.flushed_index == shard_of(leader)->state.applied_index);
    struct conn *reader = conn_open(leader->id);
    EXPECT_ANSWER("OK", leader->id, "SET k v PX 1000");
    run_in_node(leader, flush, shard_of(leader));
    run_for_ms(900);
    EXPECT(shard_of(leader)->state.flushed_index == shard_of(leader)->state.applied_index);
    uint64_t last = group_last_index(group_of(leader, 0));
    lose_messages(carries_entries);
    UNTIL(group_last_index(group_of(leader, 0)) > last);
    conn_send(reader, "GET k");
    run_for_ms(20);
    EXPECT(conn_unread_replies(reader) == 0);
    for (unsigned id = 1; id <= 3; id++) {
        hold_jobs(cluster_node(id), id != leader->id); /* so that the next leader purges nothing */
    }
    partition_network(bit(leader));
    UNTIL(group_role(group_of(leader, 0)) != GROUP_LEADER);
    lose_messages(NULL);
    const struct group *other = group_of(other_node(leader->id, 0), 0);
    UNTIL(group_commit_index(other) > last);
    partition_network(0);
    UNTIL(shard_of(leader)->state.applied_index > last);
    EXPECT(shard_of(leader)->state.keys == 1);
    /* Each direction of the link recovers with its own retransmission, and a transfer needs both.
     */
    const struct group *successor = group_of(cluster_node((unsigned)group_leader(other)), 0);
    UNTIL(group_match_index(successor, leader->id) > last);
    EXPECT_ANSWER("OK", (unsigned)group_leader(other), "CLUSTER TRANSFER 0 %u", leader->id);
    UNTIL(shard_of(leader)->state.keys == 0);
    EXPECT_NEXT("nil", reader);
}

static void exhaust_disks(unsigned n_nodes) {
    for (unsigned id = 1; id <= n_nodes; id++) {
        struct disk *disk = host_get(id)->disk;
        disk->capacity = disk->used;
    }
    for (unsigned id = 1; id <= n_nodes; id++) {
        UNTIL(disk_usage(cluster_node(id)->server->disk)->is_full);
    }
}

SCENARIO(expiry_continues_on_full_disks) {
    struct node *leader = start();
    EXPECT_ANSWER("OK", leader->id, "SET k v PX 5000");
    exhaust_disks(3);
    run_for_ms(5000);
    EXPECT_ANSWER("nil", leader->id, "GET k");
    UNTIL(shard_of(leader)->state.keys == 0);
}

/* The only live follower has no space for the entries that it lacks, so nothing can commit. */
SCENARIO(expiry_that_cannot_commit_fails_only_reads_of_due_keys) {
    struct node *leader = start();
    struct node *full = other_node(leader->id, 0);
    struct conn *reader = conn_open(full->id);
    EXPECT_OF("OK", reader, "SET live v");
    EXPECT_OF("OK", reader, "SET k v PX 5000");
    full->host->disk->capacity = 0;
    UNTIL(disk_usage(full->server->disk)->is_full);
    struct conn *writer = conn_open(leader->id);
    for (unsigned i = 0; i < 20; i++) {
        static const uint8_t value[250000];
        conn_send_value(writer, slice_make(value, sizeof value), "SET large");
        EXPECT_NEXT("OK", writer);
    }
    EXPECT_OF("1", writer, "DEL large");
    node_kill(other_node(leader->id, full->id), false);
    run_for_ms(5000);
    conn_send(reader, "GET k");
    conn_send(reader, "GET live");
    EXPECT(text_starts_with(conn_next_reply(reader), "NOSPACE"));
    EXPECT_NEXT("v", reader);
    full->host->disk->capacity = GIB;
    UNTIL(shard_of(leader_of(0))->state.keys == 1);
    EXPECT_OF("nil", reader, "GET k");
}

SCENARIO(expiry_is_exact_when_the_log_refuses_writes) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 1});
    settle_levels();
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(leader->id);
    EXPECT_OF("OK", conn, "SET k v PX 60000");
    fail_jobs(leader, 1U << JOB_WRITE_FLUSH); /* so that no segment becomes free */
    exhaust_disks(1);
    host_get(leader->id)->disk->capacity = 0;
    while (log_has_space(shards_log(leader->server->shards))) {
        conn_send(conn, "DEL %03000d", 0);
        (void)conn_next_reply(conn);
    }
    EXPECT_OF("v", conn, "GET k");
    run_for_ms(60000);
    EXPECT(!log_has_space(shards_log(leader->server->shards)));
    EXPECT_OF("nil", conn, "GET k");
    fail_jobs(leader, 0);
    fill_disks(false);
    UNTIL(shard_of(leader)->state.keys == 0);
}
