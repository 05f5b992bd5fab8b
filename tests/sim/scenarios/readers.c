/* Read replicas copy the log and serve local reads, and the cluster never waits for them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/cluster/upgrade/controller.h"
#include "node/server/server_internal.h"
#include "os/clock.h"
#include "tests/sim/scenario.h"

enum { ELECTION_MS = 500, FAR_MS = 80 };

struct request {
    struct node *at;
    enum cluster_change kind;
    unsigned subject;
    bool taken;
};

static void submit_change(void *data) {
    struct request *request = data;
    struct error error;
    request->taken = membership_change(request->at->server->membership, request->kind,
                                       request->subject, &error) == ERROR_NONE;
}

static bool change_members(struct node *at, enum cluster_change kind, unsigned subject) {
    struct request request = {.at = at, .kind = kind, .subject = subject};
    run_in_node(at, submit_change, &request);
    return request.taken;
}

static enum presence presence_of(const struct node *seen_by, unsigned id) {
    return member_presence(group_of(seen_by, 0), id);
}

static void set_distance(const struct node *reader, uint64_t ms) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (i != reader->id) {
            net_path(i, reader->id)->propagation_ns = ms * SIM_MS;
            net_path(reader->id, i)->propagation_ns = ms * SIM_MS;
        }
    }
}

static bool is_caught_up(const struct node *reader) {
    const struct node *leader = leader_of(0);
    return reader->server != NULL && reader->server->local.is_started &&
           shards_get(reader->server->shards, 0)->state.applied_index >=
               group_commit_index(group_of(leader, 0));
}

static struct node *add_reader(unsigned id) {
    struct node *reader = cluster_node(id);
    reader->listed = true;
    reader->reads = true;
    cluster_reread_files();
    set_distance(reader, FAR_MS);
    node_start(reader);
    UNTIL(change_members(leader_of(0), CLUSTER_ADD, id));
    UNTIL(presence_of(leader_of(0), id) == STANDBY && is_caught_up(reader));
    return reader;
}

static struct node *add_voter(unsigned id, struct node *leader) {
    struct node *node = cluster_node(id);
    node->listed = true;
    node->joins = true;
    cluster_reread_files();
    node_start(node);
    UNTIL(change_members(leader, CLUSTER_ADD, id));
    UNTIL(presence_of(leader, id) == VOTER);
    node->member = true;
    return node;
}

static struct conn *read_at(const struct node *reader, const char *consistency) {
    struct conn *conn = conn_open(reader->id);
    conn_send(conn, "CONSISTENCY %s", consistency);
    EXPECT_NEXT("OK", conn);
    return conn;
}

SCENARIO_SEEDS(a_reader_reads_and_never_votes, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET a 1");
    struct node *reader = add_reader(4);
    run_for_ms(5000);
    EXPECT(presence_of(leader_of(0), reader->id) == STANDBY);
    EXPECT(registry_is_reader(leader_of(0)->server->registry, reader->id));

    struct conn *near = read_at(reader, "EVENTUAL");
    uint64_t began_ns = kernel_now();
    conn_send(near, "GET a");
    EXPECT_NEXT("1", near);
    EXPECT(kernel_now() < began_ns + FAR_MS * SIM_MS);

    /* A session read waits for the connection's own write. */
    struct conn *own = read_at(reader, "SESSION");
    conn_send(own, "SET a 2");
    EXPECT_NEXT("OK", own);
    conn_send(own, "GET a");
    EXPECT_NEXT("2", own);

    /* With two of three voters down, the read replica provides no quorum but still serves reads. */
    struct node *leader = leader_of(0);
    node_kill(leader, false);
    node_kill(other_node(leader->id, reader->id), false);
    run_for_ms(10 * ELECTION_MS);
    EXPECT(cluster_leader(0) == 0);
    conn_send(near, "GET a");
    EXPECT_NEXT("2", near);
}

/* The candidate may remember an earlier voter with the same ID. */
SCENARIO(a_reader_never_votes) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    struct node *reader = add_reader(4);
    struct node *other = other_node(leader_of(0)->id, reader->id);
    partition_network(bit(reader));
    run_for_ms(3 * ELECTION_MS);
    struct raft_wire wire = {.kind = PEER_MESSAGE_VOTE,
                             .term = group_term(group_of(reader, 0)) + 1};
    wire.vote.candidate = other->id;
    wire.vote.last_index = group_last_index(group_of(reader, 0)) + 1;
    wire.vote.last_term = group_term(group_of(reader, 0));
    const struct raft_wire *said = receive_wire(reader, other, &wire);
    EXPECT(said->kind != PEER_MESSAGE_VOTE_RESULT);
    EXPECT(group_term(group_of(reader, 0)) < wire.term);
}

/* Makes a follower believe that its leader is dead, so that an election ends before the leader has
 * stepped down. */
static void report_leader_dead(void *data) {
    const struct node *node = data;
    struct group *group = shards_group(node->server->shards, 0);
    group_peer_gone(group, clock_monotonic_ms(), group_leader(group));
}

/* Messages from a leader that was unknowingly deposed do not make a read replica fresh. */
SCENARIO_SEEDS(a_reader_knows_how_old_it_is, 5) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET a 1");
    struct node *reader = add_reader(4);
    struct node *first = leader_of(0);
    struct conn *near = read_at(reader, "EVENTUAL MAXSTALE 600");
    UNTIL(router_fresh_ms(reader->server->router, 0) > 0);
    run_for_ms(1000);
    conn_send(near, "GET a");
    EXPECT_NEXT("1", near);
    struct node *second = other_node(first->id, reader->id);
    struct node *third = cluster_node(1 + 2 + 3 - first->id - second->id);
    partition_network(bit(first) | bit(reader));
    run_in_node(second, report_leader_dead, second);
    run_in_node(third, report_leader_dead, third);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != first->id);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET a 2");
    run_for_ms(601);
    conn_send(near, "GET a");
    EXPECT(text_starts_with(conn_next_reply(near), "STALE"));
    partition_network(0);
    uint64_t healed_ms = host_monotonic_ns(reader->host) / SIM_MS;
    UNTIL(router_fresh_ms(reader->server->router, 0) > healed_ms);
    conn_send(near, "GET a");
    EXPECT_NEXT("2", near);

    /* After a restart, the age is unknown until a leader has replied. */
    partition_network(bit(reader));
    node_kill(reader, false);
    node_start(reader);
    UNTIL(reader->server != NULL && reader->server->local.is_started);
    near = read_at(reader, "EVENTUAL MAXSTALE 3600000");
    conn_send(near, "GET a");
    EXPECT(text_starts_with(conn_next_reply(near), "STALE"));
}

struct level_wait {
    struct node *leader;
    unsigned node;
    bool waits;
};

static void query_level_wait(void *data) {
    struct level_wait *level_wait = data;
    level_wait->waits =
        upgrade_waits_for(observer_capture(level_wait->leader->server->observer), level_wait->node);
}

static bool level_waits_for(struct node *leader, unsigned node) {
    struct level_wait level_wait = {.leader = leader, .node = node};
    run_in_node(leader, query_level_wait, &level_wait);
    return level_wait.waits;
}

/* Writes, membership changes and eventually finalization proceed without the read replica. */
SCENARIO_SEEDS(nobody_waits_for_a_reader, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5, .n_initial_members = 3});
    struct node *reader = add_reader(5);
    node_kill(reader, true);
    struct node *leader = leader_of(0);
    EXPECT(level_waits_for(leader, reader->id));

    struct node *fourth = add_voter(4, leader);
    struct node *gone = other_node(leader->id, fourth->id);
    EXPECT(change_members(leader, CLUSTER_REMOVE, gone->id));
    UNTIL(presence_of(leader, gone->id) == ABSENT);
    gone->member = false;
    node_kill(gone, false);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");

    if (scenario_seed() > 1) {
        return; /* The timeout below does not depend on the order of events. */
    }
    for (unsigned i = 0; i < 610; i++) {
        run_for_ms(1000);
    }
    EXPECT(!level_waits_for(leader, reader->id));
    EXPECT(level_waits_for(leader, gone->id));
    node_start(reader);
    UNTIL(is_caught_up(reader));
    EXPECT(level_waits_for(leader, reader->id));
}

static void write_much(const struct node *to, unsigned n) {
    struct conn *conn = conn_open(to->id);
    for (unsigned i = 0; i < n; i++) {
        struct buffer value = {0};
        char text[40];
        for (unsigned k = 0; k < 2000; k++) {
            buffer_put_u64(&value, (uint64_t)i * 2000 + k);
        }
        snprintf(text, sizeof text, "SET key-%u", i % 100);
        conn_send_value(conn, buffer_slice(&value), text);
        buffer_free(&value);
        EXPECT_NEXT("OK", conn);
    }
}

/* A read replica loses acknowledged entries, because its disk ignored syncs or was reverted. It
 * catches up again, and the leader does not step down. */
SCENARIO_SEEDS(a_reader_comes_back_with_old_data, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    struct node *leader = leader_of(0);
    struct node *reader = add_reader(4);
    run_for_ms(1000);
    reader->host->disk->faults.survival_chance = 0;
    reader->host->disk->faults.ignores_syncs = true;
    for (unsigned i = 0; i < 5; i++) {
        EXPECT_ANSWER("OK", leader->id, "SET a %u", i);
    }
    UNTIL(is_caught_up(reader));
    run_for_ms(300);
    node_kill(reader, true);
    reader->host->disk->faults.ignores_syncs = false;
    uint64_t term = group_term(group_of(leader, 0));
    node_start(reader);
    UNTIL(is_caught_up(reader));
    EXPECT(group_term(group_of(leader, 0)) == term);
    struct conn *near = read_at(reader, "EVENTUAL");
    conn_send(near, "GET a");
    EXPECT_NEXT("4", near);
}

/* The read replica's snapshot would take minutes. Writes and log truncation continue, and a future
 * voter gets its snapshot first. */
SCENARIO_SEEDS(a_slow_reader_gives_way, 2) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5,
                                               .n_initial_members = 3,
                                               .trailing_entries = 16,
                                               .snapshot_log_bytes = 256 * KIB});
    struct node *reader = add_reader(5);
    struct node *leader = leader_of(0);
    partition_network(bit(reader));
    write_much(leader, 300);
    UNTIL(log_state(shards_log(leader->server->shards), 0).first > 100);
    for (unsigned i = 1; i < 5; i++) {
        net_path(i, reader->id)->bytes_per_s = 20000;
    }
    partition_network(0);
    UNTIL(collector_status(leader->server->collector)->shards[0].snapshot.sending);

    (void)add_voter(4, leader);
    EXPECT(!is_caught_up(reader));
    for (unsigned i = 1; i < 5; i++) {
        net_path(i, reader->id)->bytes_per_s = 0;
    }
    UNTIL(is_caught_up(reader));
}
