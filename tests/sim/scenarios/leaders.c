/* Elections, leadership confirmation and leadership transfers. */
#include <string.h>

#include "node/machine/codec/command.h"
#include "node/server/server_internal.h"
#include "os/clock.h"
#include "tests/sim/checks/messages.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

enum { HEARTBEAT_MS = 50, ELECTION_MS = 500 };

static const struct cluster_options three = {.n_nodes = 3};

static uint64_t term_of(const struct node *node) {
    return group_term(group_of(node, 0));
}

/* Runs until there is a leader other than `old`. */
static struct node *next_leader(const struct node *old) {
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != old->id);
    return leader_of(0);
}

SCENARIO_SEEDS(a_write_survives_its_leader, 3) {
    bootstrap_cluster(three);
    struct node *first = leader_of(0);
    EXPECT_ANSWER("OK", first->id, "SET a 1");
    node_kill(first, true);
    EXPECT_ANSWER("1", next_leader(first)->id, "GET a");
    node_start(first);
    settle_cluster();
}

SCENARIO(five_nodes_do_without_two) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5});
    struct node *first = leader_of(0);
    EXPECT_ANSWER("OK", first->id, "SET a 1");
    node_kill(first, false);
    node_kill(other_node(0, 0), false);
    EXPECT_ANSWER("OK", next_leader(first)->id, "SET a 2");
}

/* Messages wait in the sockets of a busy node. It may consider its peers silent only after it has
 * polled the sockets. */
static void tick_late(void *data) {
    struct node *node = data;
    struct group *group = shards_group(node->server->shards, 0);
    enum group_role role = group_role(group);
    uint64_t now_ms = clock_monotonic_ms();
    for (unsigned i = 1; i <= 3; i++) {
        group_set_received_until(group, now_ms);
        (void)group_tick(group, now_ms + 10 * ELECTION_MS + i);
        EXPECT(group_role(group) == role);
    }
    group_set_received_until(group, now_ms + 11 * ELECTION_MS);
    (void)group_tick(group, now_ms + 11 * ELECTION_MS);
    EXPECT(group_role(group) == (role == GROUP_LEADER ? GROUP_FOLLOWER : GROUP_CANDIDATE));
}

SCENARIO(busy_nodes_do_not_take_others_for_silent) {
    bootstrap_cluster(three);
    settle_levels(); /* A follower does not campaign while it persists entries. */
    struct node *leader = leader_of(0);
    run_for_ms(200);
    run_in_node(other_node(leader->id, 0), tick_late, other_node(leader->id, 0));
    run_in_node(leader, tick_late, leader);
}

/* A node grants no vote in a term that is not durable. */
SCENARIO(nobody_is_elected_without_disks) {
    bootstrap_cluster(three);
    struct node *first = leader_of(0);
    node_kill(first, true);
    for (unsigned i = 1; i <= 3; i++) {
        cluster_node(i)->host->disk->faults.holds = true;
    }
    run_for_ms(6 * ELECTION_MS);
    EXPECT(cluster_leader(0) == 0);
    for (unsigned i = 1; i <= 3; i++) {
        node_kill(cluster_node(i), true);
        cluster_node(i)->host->disk->faults.holds = false;
        node_start(cluster_node(i));
    }
    settle_cluster();
}

/* The reply to a vote request is held back while the vote is being synced. */
SCENARIO(answers_wait_until_votes_are_durable) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *voter = other_node(leader->id, 0);
    struct node *candidate = other_node(leader->id, voter->id);
    run_for_ms(100);
    voter->host->disk->faults.holds = true;
    struct raft_wire wire = {.kind = PEER_MESSAGE_VOTE, .term = term_of(leader) + 1};
    wire.vote.candidate = candidate->id;
    wire.vote.last_index = group_last_index(group_of(leader, 0));
    wire.vote.last_term = term_of(leader);
    wire.vote.disrupt = true;
    EXPECT(receive_wire(voter, candidate, &wire)->kind != PEER_MESSAGE_VOTE_RESULT);
    EXPECT(term_of(voter) == wire.term);
    run_for_ms(20);
    EXPECT(messages_last_of(voter)->kind != PEER_MESSAGE_VOTE_RESULT);
    voter->host->disk->faults.holds = false;
    UNTIL(messages_last_of(voter)->kind == PEER_MESSAGE_VOTE_RESULT);
}

SCENARIO_SEEDS(who_was_cut_off_does_not_disrupt, 3) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    uint64_t term = term_of(leader);
    struct node *away = other_node(leader->id, 0);
    partition_network(bit(away));
    run_for_ms(20 * ELECTION_MS);
    EXPECT(group_role(group_of(away, 0)) == GROUP_CANDIDATE && term_of(away) == term);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    partition_network(0);
    settle_cluster();
    EXPECT(leader_of(0) == leader && term_of(leader) == term);
}

/* A candidate is partitioned after winning its pre-vote. Its term must not grow with each
 * timeout. */
SCENARIO(a_lost_election_asks_beforehand_again) {
    bootstrap_cluster(three);
    struct node *first = leader_of(0);
    uint64_t term = term_of(first);
    struct node *a = other_node(first->id, 0);
    struct node *b = other_node(first->id, a->id);
    net_path(a->id, b->id)->latency_ns = 20 * SIM_MS;
    net_path(b->id, a->id)->latency_ns = 20 * SIM_MS;
    node_kill(first, true);
    UNTIL(term_of(a) > term || term_of(b) > term);
    struct node *candidate = term_of(a) > term ? a : b;
    partition_network(bit(candidate));
    run_for_ms(20 * ELECTION_MS);
    EXPECT(term_of(candidate) == term + 1);
}

/* One node has the better log and an old term, the other a newer term: only together they are a
 * majority, so the first one must learn of the second one's term from a refused pre-vote. */
SCENARIO(an_old_term_with_the_better_log_gets_elected) {
    bootstrap_cluster(three);
    struct node *good = leader_of(0);
    struct node *behind = other_node(good->id, 0);
    struct node *gone = other_node(good->id, behind->id);
    partition_network(bit(behind));
    EXPECT_ANSWER("OK", good->id, "SET a 1");
    uint64_t term = term_of(good);
    node_kill(good, true);
    partition_network(0);
    /* The others elect one of them again and again, and its entries are lost. */
    for (unsigned i = 0; i < 3; i++) {
        UNTIL(term_of(behind) > term + i && term_of(gone) > term + i);
        struct node *leader = leader_of(0);
        node_kill(leader, true);
        node_start(leader);
        UNTIL(leader->server != NULL && leader->server->local.is_started);
    }
    node_kill(gone, true);
    node_start(good);
    EXPECT_ANSWER("1", leader_of(0)->id, "GET a");
}

/* Killing the process resets its connections, which the followers notice. */
SCENARIO_SEEDS(a_dead_leader_is_replaced_at_once, 5) {
    bootstrap_cluster(three);
    struct node *first = leader_of(0);
    run_for_ms(100);
    uint64_t gone_at = kernel_now();
    node_kill(first, false);
    (void)next_leader(first);
    EXPECT(kernel_now() - gone_at < ELECTION_MS * SIM_MS);
}

/* On busy machines, votes take as long as the shortened timeouts, so candidates keep splitting the
 * vote. This must end eventually. */
SCENARIO_SEEDS(fast_elections_end_on_slow_links, 10) {
    bootstrap_cluster(three);
    struct node *first = leader_of(0);
    for (unsigned a = 1; a <= 3; a++) {
        for (unsigned b = 1; b <= 3; b++) {
            net_path(a, b)->propagation_ns = 65 * SIM_MS;
            net_path(a, b)->latency_ns = 6 * SIM_MS;
        }
    }
    run_for_ms(ELECTION_MS);
    uint64_t gone_at = kernel_now();
    node_kill(first, false);
    (void)next_leader(first);
    EXPECT(kernel_now() - gone_at < 30 * ELECTION_MS * SIM_MS);
}

/* A reset connection wrongly suggests that the leader is dead. */
SCENARIO(broken_connections_depose_nobody) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    uint64_t term = term_of(leader);
    for (unsigned i = 0; i < 20; i++) {
        (void)net_reset_some(leader->id, other_node(leader->id, 0)->id);
        run_for_ms(77);
    }
    EXPECT(leader_of(0) == leader && term_of(leader) == term);
}

/* ---- reads ---- */

SCENARIO(a_leader_that_is_cut_off_answers_no_read) {
    bootstrap_cluster(three);
    struct node *old = leader_of(0);
    EXPECT_ANSWER("OK", old->id, "SET a 1");
    partition_network(bit(old));
    struct conn *conn = conn_open(old->id);
    conn_send(conn, "GET a");
    EXPECT_ANSWER("OK", next_leader(old)->id, "SET a 2");
    EXPECT(conn_unread_replies(conn) == 0);
    partition_network(0);
    expect_text("2", conn_next_reply(conn), __FILE__, __LINE__);
    settle_cluster();
}

SCENARIO(lost_probes_are_sent_again) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    partition_network(bit(leader));
    struct conn *conn = conn_open(leader->id);
    conn_send(conn, "GET a");
    run_for_ms(20);
    while (net_reset_some(leader->id, other_node(leader->id, 0)->id) ||
           net_reset_some(leader->id, other_node(leader->id, other_node(leader->id, 0)->id)->id)) {
    }
    partition_network(0);
    run_for_ms(ELECTION_MS / 2);
    EXPECT(conn_unread_replies(conn) == 1 && leader_of(0) == leader);
}

static uint64_t proposed;

static void propose_nothing(void *data) {
    struct node *node = data;
    struct buffer batch = {0};
    command_batch_begin(&batch, shard_time_ms(shards_get(node->server->shards, 0)), 0);
    struct payload *payload = payload_copy(buffer_slice(&batch));
    EXPECT(group_propose(shards_group(node->server->shards, 0), clock_monotonic_ms(), &payload, 1,
                         &proposed));
    payload_unref(payload);
    buffer_free(&batch);
}

/* A new leader must commit a small entry before it can reply, even with -NOSPACE. */
SCENARIO(full_disks_take_what_a_leader_begins_with) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    run_for_ms(3000);
    for (unsigned i = 0; i < 12; i++) { /* The logs release as much space as they can. */
        struct disk *disk = cluster_node(1 + i % 3)->host->disk;
        disk->capacity = disk->used;
        run_for_ms(500);
    }
    leader = leader_of(0); /* The first node to fill up has transferred its leadership. */
    run_in_node(leader, propose_nothing, leader);
    UNTIL(group_commit_index(group_of(leader, 0)) >= proposed);
    EXPECT(strncmp(call_node(leader->id, "SET a 2"), "NOSPACE", 7) == 0);
    node_kill(leader, false);
    EXPECT_ANSWER("1", next_leader(leader)->id, "GET a");
}

/* ---- leadership transfers ---- */

SCENARIO_SEEDS(a_transfer_between_writes, 3) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *to = other_node(leader->id, 0);
    for (unsigned i = 1; i <= 3; i++) {
        for (unsigned k = 1; k <= 3; k++) {
            net_path(i, k)->latency_ns = 3 * SIM_MS;
        }
    }
    struct conn *conn = conn_open(leader->id);
    for (unsigned i = 0; i < 20; i++) {
        conn_send(conn, "INCR a");
        run_for_ms(i % 2);
    }
    uint64_t began_at = kernel_now();
    EXPECT(cluster_transfer(0, to->id));
    UNTIL(cluster_leader(0) == to->id);
    EXPECT(kernel_now() - began_at < 200 * SIM_MS);
    UNTIL(conn_unread_replies(conn) == 20);
    EXPECT_ANSWER("20", to->id, "GET a");
    settle_cluster();
}

SCENARIO_SEEDS(a_leader_that_stops_finds_a_successor_that_answers, 4) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *first = other_node(leader->id, 0);
    struct node *second = other_node(leader->id, first->id);
    struct node *dead = kernel_random(2) == 0 ? first : second;
    struct node *to = dead == first ? second : first;
    node_kill(dead, false);
    run_for_ms(2 * ELECTION_MS);
    node_stop(leader);
    UNTIL(cluster_leader(0) == to->id);
    EXPECT(leader->state != NODE_DOWN);
}

/* A leader that stops hands over without an election timeout. */
SCENARIO_SEEDS(writes_pause_briefly_when_their_leader_dies_or_stops, 6) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    struct conn *conn = conn_open(other_node(leader->id, 0)->id);
    bool dies = scenario_seed() % 2 == 0;
    if (dies) {
        node_kill(leader, true);
    } else {
        node_stop(leader);
    }
    for (unsigned left = 10; left > 0; left -= leader->state == NODE_DOWN ? 1 : 0) {
        uint64_t began = kernel_now();
        EXPECT_OF("OK", conn, "SET k v");
        EXPECT(kernel_now() - began < (dies ? 4 * ELECTION_MS : ELECTION_MS / 2) * SIM_MS);
    }
}

SCENARIO(a_transfer_that_fails_is_given_up) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    struct node *to = other_node(leader->id, 0);
    node_kill(to, false);
    EXPECT(cluster_transfer(0, to->id));
    run_for_ms(20);
    EXPECT(group_is_transferring(group_of(leader, 0)));
    run_for_ms(2 * ELECTION_MS);
    EXPECT(!group_is_transferring(group_of(leader, 0)));
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
}

/* A restarted node receives a long log much faster than it applies it. */
SCENARIO_SEEDS(leadership_avoids_a_follower_that_has_not_applied_its_log, 2) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .rebalance = true});
    settle_levels();
    struct node *preferred = cluster_node(1);
    node_kill(preferred, false);
    struct node *leader = next_leader(preferred);
    node_start(preferred);
    hold_entries(preferred, true);
    for (unsigned i = 0; i < 20; i++) {
        EXPECT_ANSWER("OK", leader->id, "SET a 1");
        run_for_ms(500);
        EXPECT(group_role(group_of(leader, 0)) == GROUP_LEADER);
    }
    if (scenario_seed() % 2 == 0) {
        node_stop(leader);
        EXPECT(next_leader(leader) != preferred);
    }
    hold_entries(preferred, false);
    UNTIL(cluster_leader(0) == preferred->id);
}
