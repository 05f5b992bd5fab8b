/* The members of a shard: voters, learners and joining replicas. */
#include <stdio.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "os/clock.h"
#include "raft/core/group_internal.h"
#include "tests/sim/scenario.h"

enum { HEARTBEAT_MS = 50, ELECTION_MS = 500 };

struct request {
    struct node *at;
    enum cluster_change kind;
    unsigned subject;
};

static void submit_change(void *data) {
    const struct request *request = data;
    struct error error;
    if (membership_change(request->at->server->membership, request->kind, request->subject,
                          &error) != ERROR_NONE) {
        sim_fail("EXPECTED the change to be taken: %s", error.message);
    }
}

static void change_members(struct node *at, enum cluster_change kind, unsigned subject) {
    struct request request = {.at = at, .kind = kind, .subject = subject};
    run_in_node(at, submit_change, &request);
}

static bool has_presence(const struct node *seen_by, const struct node *node,
                         enum presence presence) {
    return member_presence(group_of(seen_by, 0), node->id) == presence;
}

/* Starts another node and adds it to the cluster. */
static struct node *add_node(unsigned id) {
    struct node *node = cluster_node(id);
    struct node *leader = leader_of(0);
    node->listed = true;
    node->joins = true;
    cluster_reread_files();
    node_start(node);
    run_for_ms(200);
    change_members(leader, CLUSTER_ADD, id);
    return node;
}

/* The only voter promotes a learner, and dies before the learner hears of it. To lead again, it
 * needs the vote of a node that considers itself a learner and the old leader alive. */
SCENARIO(a_promoted_standby_votes) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 2, .n_initial_members = 1});
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    struct node *other = add_node(2);
    UNTIL(other->server != NULL && other->server->local.is_started &&
          has_presence(other, other, STANDBY));
    net_path(leader->id, other->id)->latency_ns = 200 * SIM_MS;
    UNTIL(has_presence(leader, other, VOTER));
    partition_network(bit(other));
    run_for_ms(HEARTBEAT_MS);
    EXPECT(has_presence(other, other, STANDBY));
    node_kill(leader, true);
    node_start(leader);
    partition_network(0);
    net_path(leader->id, other->id)->latency_ns = SIM_MS;
    UNTIL(cluster_leader(0) == leader->id && has_presence(other, other, VOTER));
    EXPECT_ANSWER("1", leader->id, "GET a");
}

static void demote_subject(void *data) {
    const struct request *request = data;
    struct group *group = shards_group(request->at->server->shards, 0);
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers);
    for (unsigned i = 0; i < n; i++) {
        servers[i].voter = servers[i].id != request->subject;
    }
    struct payload *config = group_encode_config(servers, n);
    EXPECT(group_propose_config(group, clock_monotonic_ms(), config));
    payload_unref(config);
}

/* If only the demoted node kept that entry, it would neither campaign nor vote for a shorter log.
 */
SCENARIO(the_last_voter_loses_power_while_it_demotes_the_other) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 2});
    settle_levels();
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    struct disk_faults *faults = &leader->host->disk->faults;
    faults->survival_chance = 0;
    faults->holds = true;
    run_in_node(leader, demote_subject,
                &(struct request){.at = leader, .subject = other_node(leader->id, 0)->id});
    run_for_ms(2 * HEARTBEAT_MS);
    node_kill(leader, true);
    faults->holds = false;
    node_start(leader);
    UNTIL(cluster_leader(0) != 0);
    EXPECT_ANSWER("1", leader_of(0)->id, "GET a");
}

/* The two remaining voters do not hear of the demotion, so they need the demoted node's vote. */
SCENARIO(the_leader_of_four_voters_dies_while_it_demotes_one) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4});
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *demoted = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    settle_cluster();
    partition_network(bit(leader) | bit(demoted));
    run_in_node(leader, demote_subject, &(struct request){.at = leader, .subject = demoted->id});
    run_for_ms(2 * HEARTBEAT_MS);
    node_kill(leader, true);
    partition_network(0);
    UNTIL(cluster_leader(0) != 0);
    EXPECT_ANSWER("1", leader_of(0)->id, "GET a");
}

/* A leader that knows of the pending addition refuses the removal. */
static void remove_unless_adding(void *data) {
    const struct request *request = data;
    struct error error;
    enum error_code code = membership_change(request->at->server->membership, CLUSTER_REMOVE,
                                             request->subject, &error);
    EXPECT(code == ERROR_NONE || strstr(error.message, "is being added") != NULL);
}

/* A leader of four voters proposes a fifth, which the other three never learn. The next leader
 * tries to remove the old one. The two configurations would have disjoint quorums. */
SCENARIO_SEEDS(a_change_waits_for_an_entry_of_its_term, 4) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5, .n_initial_members = 4});
    struct node *first = leader_of(0);
    struct node *fifth = add_node(5);
    UNTIL(has_presence(first, fifth, STANDBY));
    UNTIL(has_presence(first, fifth, VOTER));
    partition_network(bit(first) | bit(fifth));
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != first->id);
    struct node *next = cluster_node(cluster_leader(0));
    struct node *between = other_node(first->id, next->id);
    partition_network(bit(first) | bit(fifth) | bit(between));
    run_in_node(next, remove_unless_adding, &(struct request){.at = next, .subject = first->id});
    run_for_ms(10 * ELECTION_MS);
    partition_network(0);
    UNTIL(cluster_leader(0) != 0);
    EXPECT_ANSWER("OK", leader_of(0)->id, "SET a 1");
}

static void transfer_leadership(void *data) {
    struct node *node = data;
    EXPECT(group_transfer(shards_group(node->server->shards, 0), clock_monotonic_ms(), 0));
}

/* The learner has the longest log among the followers, but cannot lead. */
SCENARIO(a_transfer_goes_to_a_voter) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_initial_members = 2});
    struct node *leader = leader_of(0);
    struct node *other = other_node(leader->id, 0);
    struct node *learner = add_node(3);
    UNTIL(has_presence(leader, learner, STANDBY) &&
          group_match_index(group_of(leader, 0), 3) == group_last_index(group_of(leader, 0)));
    other->host->disk->faults.holds = true;
    struct conn *conn = conn_open(leader->id);
    for (unsigned i = 0; i < 5; i++) {
        conn_send(conn, "SET a %u", i);
        run_for_ms(2);
    }
    EXPECT(group_match_index(group_of(leader, 0), 3) >
           group_match_index(group_of(leader, 0), other->id));
    EXPECT(has_presence(leader, learner, STANDBY));
    run_in_node(leader, transfer_leadership, leader);
    other->host->disk->faults.holds = false;
    UNTIL(cluster_leader(0) == other->id);
}

/* If only the first entry were truncated, libraft would assume that a new node needs nothing. */
static void truncate_first_entry(void *data) {
    struct node *node = data;
    struct server *server = node->server;
    struct group_server servers[LIMIT_NODES];
    struct payload *config =
        group_encode_config(servers, group_servers(shards_group(server->shards, 0), servers));
    group_compact_log(shards_group(server->shards, 0), clock_monotonic_ms(), 1, 1,
                      payload_slice(config), 0);
    payload_unref(config);
    EXPECT(log_state(shards_log(server->shards), 0).first == 1);
}

SCENARIO(a_joining_node_needs_the_first_entry) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_initial_members = 2});
    struct node *leader = leader_of(0);
    run_in_node(leader, truncate_first_entry, leader);
    struct node *added = add_node(3);
    UNTIL(has_presence(leader, added, VOTER));
    added->member = true;
    settle_cluster();
}

/* ---- configuration proposals ---- */

struct proposal {
    struct node *leader;
    unsigned id;
    enum presence presence;
    bool taken;
};

static void propose(void *data) {
    struct proposal *proposal = data;
    struct server *server = proposal->leader->server;
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shards_group(server->shards, 0), servers);
    unsigned at = 0;
    char address[32];
    snprintf(address, sizeof address, "10.0.0.%u:7201", proposal->id);
    while (at < n && servers[at].id != proposal->id) {
        at++;
    }
    if (proposal->presence == ABSENT && at < n) {
        memmove(&servers[at], &servers[at + 1], (--n - at) * sizeof servers[0]);
    } else if (proposal->presence != ABSENT) {
        servers[at] = (struct group_server){
            .id = proposal->id, .address = address, .voter = proposal->presence == VOTER};
        n = at == n ? n + 1 : n;
    }
    struct payload *config = group_encode_config(servers, n);
    proposal->taken =
        group_propose_config(shards_group(server->shards, 0), clock_monotonic_ms(), config);
    payload_unref(config);
}

static bool is_accepted(struct node *leader, unsigned id, enum presence presence) {
    struct proposal proposal = {.leader = leader, .id = id, .presence = presence};
    run_in_node(leader, propose, &proposal);
    return proposal.taken;
}

SCENARIO(one_change_at_a_time) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5, .n_initial_members = 3});
    struct node *first = leader_of(0);
    struct node *other = other_node(first->id, 0);
    cluster_node(4)->listed = true;
    cluster_node(5)->listed = true;
    EXPECT(!is_accepted(other, 4, STANDBY));
    EXPECT(!is_accepted(first, first->id, STANDBY)); /* It must transfer its leadership first. */
    EXPECT(!is_accepted(first, first->id, ABSENT));
    for (unsigned i = 1; i <= 3; i++) {
        net_path(i, first->id)->latency_ns = 20 * SIM_MS;
    }
    EXPECT(is_accepted(first, 4, STANDBY));
    EXPECT(!is_accepted(first, 5, STANDBY));
    UNTIL(!group_has_pending_config(group_of(first, 0)));
    EXPECT(is_accepted(first, 5, STANDBY));
}

SCENARIO(a_new_leader_commits_before_it_changes_members) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_initial_members = 3});
    struct node *first = leader_of(0);
    struct node *next = other_node(first->id, 0);
    cluster_node(4)->listed = true;
    for (unsigned i = 1; i <= 3; i++) {
        net_path(i, next->id)->latency_ns = 20 * SIM_MS;
    }
    EXPECT(cluster_transfer(0, next->id));
    UNTIL(cluster_leader(0) == next->id);
    EXPECT(!is_accepted(next, 4, STANDBY));
    (void)leader_of(0);
    EXPECT(is_accepted(next, 4, STANDBY));
}

/* A learner that hears its leader rejects a pre-vote, even from a node that considers it a
 * voter. */
SCENARIO(a_standby_keeps_its_leader) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_initial_members = 2});
    struct node *leader = leader_of(0);
    struct node *other = other_node(leader->id, 0);
    struct node *learner = add_node(3);
    UNTIL(learner->server != NULL && learner->server->local.is_started &&
          has_presence(learner, learner, STANDBY) &&
          group_leader(group_of(learner, 0)) == leader->id);
    struct raft_wire wire = {.kind = PEER_MESSAGE_VOTE,
                             .term = group_term(group_of(leader, 0)) + 1};
    wire.vote.candidate = other->id;
    wire.vote.last_index = group_last_index(group_of(other, 0));
    wire.vote.last_term = group_term(group_of(other, 0));
    wire.vote.pre_vote = true;
    const struct raft_wire *answer = receive_wire(learner, other, &wire);
    EXPECT(answer->kind == PEER_MESSAGE_VOTE_RESULT && !answer->vote_result.granted);
}

/* ---- empty replicas that join ---- */

/* The copied log names the node as the only voter, because an earlier node had its ID. */
SCENARIO(a_replaced_node_does_not_take_itself_for_another) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 2, .n_initial_members = 1});
    struct node *first = leader_of(0);
    EXPECT_ANSWER("OK", first->id, "SET a 1");
    struct node *second = add_node(2);
    UNTIL(has_presence(first, second, VOTER));
    second->member = true;
    settle_cluster();
    EXPECT(cluster_transfer(0, second->id));
    UNTIL(leader_of(0) == second);
    change_members(second, CLUSTER_REMOVE, first->id);
    UNTIL(has_presence(second, first, ABSENT));
    first->member = false;
    node_kill(first, true);
    disk_wipe(first->host->disk);
    invariants_forget_node(first);
    first->joins = true;
    node_start(first);
    UNTIL(!peers_is_up(second->server->peers, first->id));
    UNTIL(peers_is_up(second->server->peers, first->id));
    change_members(second, CLUSTER_ADD, first->id);
    net_path(second->id, first->id)->latency_ns = 30 * SIM_MS;
    UNTIL(first->server != NULL && first->server->local.is_started &&
          has_presence(first, first, VOTER));
    partition_network(bit(first));
    run_for_ms(10 * ELECTION_MS);
    EXPECT(group_role(group_of(first, 0)) != GROUP_LEADER);
    partition_network(0);
    UNTIL(has_presence(second, first, VOTER));
    first->member = true;
    settle_cluster();
}
