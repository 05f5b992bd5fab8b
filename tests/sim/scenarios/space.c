/* Leadership moves to nodes that have disk space. */
#include "node/cluster/fitness/succession.h"
#include "node/server/server_internal.h"
#include "os/clock.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"

static const struct cluster_options three = {.n_nodes = 3};

static void set_full(const struct node *node, bool full) {
    struct disk *disk = node->host->disk;
    disk->capacity = full ? disk->used : 8 * GIB;
}

static bool may_lead(const struct node *seen_by, const struct node *node) {
    return !fitness_peer_declines_shards(seen_by->server->fitness, node->id, false);
}

/* Even an idle leader transfers its leadership. A node leads again only after it has had enough
 * space for a while. */
SCENARIO_SEEDS(a_full_leader_hands_over, 3) {
    bootstrap_cluster(three);
    struct node *first = leader_of(0);
    run_for_ms(1000);
    uint64_t term = group_term(group_of(first, 0));
    set_full(first, true);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != first->id);
    struct node *second = leader_of(0);
    EXPECT_ANSWER("OK", second->id, "SET a 1");
    run_for_ms(1000);
    EXPECT(may_lead(second, other_node(first->id, second->id)) && !may_lead(second, first));
    set_full(first, false);
    run_for_ms(FITNESS_PROBATION_MS - 1000);
    EXPECT(group_peer_space(group_of(second, 0), first->id) == GROUP_SPACE_FINE);
    EXPECT(!may_lead(second, first));
    run_for_ms(3000);
    EXPECT(may_lead(second, first));
    EXPECT(leader_of(0) == second && group_term(group_of(second, 0)) == term + 1);
}

SCENARIO_SEEDS(a_node_with_a_full_disk_is_not_chosen, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 5});
    struct node *leader = leader_of(0);
    struct node *full = other_node(leader->id, 0);
    set_full(full, true);
    run_for_ms(2000);
    EXPECT(leader_of(0) == leader);
    EXPECT(group_peer_space(group_of(leader, 0), full->id) == GROUP_SPACE_LOW);
    set_full(leader, true);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != leader->id);
    EXPECT(leader_of(0) != full);
}

SCENARIO(a_full_leader_waits_for_a_follower_to_apply_its_log) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *slow = other_node(leader->id, 0);
    struct node *successor = other_node(leader->id, slow->id);
    hold_entries(slow, true);
    hold_entries(successor, true);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    run_for_ms(2000);
    set_full(leader, true);
    run_for_ms(5000);
    EXPECT(leader_of(0) == leader);
    EXPECT_ANSWER("1", leader->id, "EXISTS a");
    hold_entries(successor, false);
    UNTIL(cluster_leader(0) == successor->id);
    EXPECT_ANSWER("OK", leader->id, "SET a 2");
    hold_entries(slow, false);
}

SCENARIO(a_leader_stays_when_most_disks_are_full) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    uint64_t term = group_term(group_of(leader, 0));
    set_full(other_node(leader->id, 0), true);
    run_for_ms(2000);
    set_full(leader, true);
    run_for_ms(3 * FITNESS_MEMORY_MS);
    EXPECT(leader_of(0) == leader && group_term(group_of(leader, 0)) == term);
}

/* Disks that hover around their limits cause only occasional leadership transfers. */
SCENARIO(leadership_does_not_go_to_and_fro) {
    bootstrap_cluster(three);
    struct node *never = other_node(leader_of(0)->id, 0);
    uint64_t term = group_term(group_of(never, 0));
    for (unsigned i = 0; i < 60; i++) {
        for (unsigned id = 1; id <= 3; id++) {
            set_full(cluster_node(id), id == never->id || (i + id) % 3 == 0);
        }
        run_for_ms(1000);
    }
    EXPECT(group_term(group_of(never, 0)) <= term + 12);
}

/* The state of a node whose peers have not yet learned that its disk is full. */
static struct succession unreported;

static uint64_t try_at(struct node *node, uint64_t now_ms) {
    static struct assessment assessment;
    assessment_init(&assessment, node->id, cluster_options()->election_ms, now_ms);
    return succession_update(&unreported, &assessment, group_of(node, 0), 0, FITNESS_DISK_LOW,
                             now_ms)
        .successor;
}

/* If a transfer fails, the leader tries another node, with backoff. */
static void fail_transfer(void *data) {
    struct node *node = data;
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t first = try_at(node, now_ms);
    EXPECT(first != 0 && first != node->id);
    for (uint64_t ms = 20; ms < 400; ms += 20) {
        EXPECT(try_at(node, now_ms + ms) == 0);
    }
    EXPECT(unreported.retry_at_ms >= now_ms + SUCCESSION_RETRY_MS);
    partition_network((uint64_t)1 << first);
}

SCENARIO(another_successor_is_tried) {
    bootstrap_cluster(three);
    struct node *leader = leader_of(0);
    run_for_ms(1000);
    set_full(leader, true);
    run_in_node(leader, fail_transfer, leader);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != leader->id);
}

SCENARIO(a_node_deletes_its_reserve_to_start_on_a_full_disk) {
    bootstrap_cluster((struct cluster_options){0});
    struct node *node = leader_of(0);
    struct disk *disk = node->host->disk;
    EXPECT_ANSWER("OK", 1, "SET a 1");
    UNTIL(disk_reserve_fits(node->server->disk, 0));
    node_kill(node, false);
    disk->capacity = disk->used;
    node_start(node);
    EXPECT_ANSWER("1", leader_of(0)->id, "GET a");
    EXPECT(disk_find(disk, "/data/reserve") == NULL);
    disk->capacity = 8 * GIB;
    UNTIL(disk_reserve_fits(node->server->disk, 0));
}

/* --- one voter is dead and another is full ---------------------------------------------------- */

static void restart(struct node *node) {
    node_kill(node, false);
    node_start(node);
    run_for_ms(5000);
}

SCENARIO_SEEDS(a_dead_and_a_full_voter_refuse_writes_and_serve_reads, 3) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *full = other_node(leader->id, 0);
    EXPECT_ANSWER("OK", leader->id, "SET a 1");
    node_kill(other_node(leader->id, full->id), false);
    set_full(full, true);
    run_for_ms(2000);
    for (unsigned round = 0; round < 2; round++) {
        EXPECT(text_starts_with(call_node(leader->id, "SET a 2"), "NOSPACE"));
        EXPECT(text_starts_with(call_node(full->id, "DEL a"), "NOSPACE"));
        restart(leader);
        EXPECT_ANSWER("1", leader->id, "GET a");
        EXPECT_ANSWER("1", full->id, "GET a");
    }
    set_full(full, false);
    run_for_ms(2000);
    EXPECT_ANSWER("OK", leader->id, "SET a 2");
}

/* The full voter has discarded entries, and one write is accepted before the death is noticed. */
SCENARIO_SEEDS(a_full_voter_catches_up_once_the_quorum_needs_it, 4) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leader = leader_of(0);
    struct node *full = other_node(leader->id, 0);
    set_full(full, true);
    run_for_ms(2000);
    for (unsigned i = 0; i < 20; i++) {
        EXPECT_ANSWER("OK", leader->id, "SET a %u", i);
    }
    EXPECT(group_last_index(group_of(full, 0)) + 20 <= group_last_index(group_of(leader, 0)));
    node_kill(other_node(leader->id, full->id), false);
    if (scenario_seed() % 2 == 0) {
        EXPECT_ANSWER("OK", leader->id, "SET b 1");
    }
    restart(leader);
    EXPECT_ANSWER("19", leader->id, "GET a");
}

/* --- leadership must not travel in a circle --------------------------------------------------- */

SCENARIO_SEEDS(no_circle_of_stopping_nodes, 4) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_shards = 8, .rebalance = true});
    run_for_ms(10000);
    uint64_t terms[8];
    for (unsigned shard = 0; shard < 8; shard++) {
        terms[shard] = group_term(group_of(leader_of(shard), shard));
    }
    for (unsigned id = 1; id <= 3; id++) {
        node_stop(cluster_node(id));
    }
    run_for_ms(2000);
    for (unsigned id = 1; id <= 3; id++) {
        EXPECT(cluster_node(id)->server == NULL);
        node_start(cluster_node(id));
    }
    for (unsigned shard = 0; shard < 8; shard++) {
        struct node *leader = leader_of(shard);
        EXPECT(group_term(group_of(leader, shard)) <= terms[shard] + 4);
    }
}

/* Each of the two nodes has a reason to give the leadership to the other. */
SCENARIO_SEEDS(no_circle_of_a_full_and_a_leaving_node, 6) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *leaving = leader_of(0);
    struct node *full = other_node(leaving->id, 0);
    uint64_t term = group_term(group_of(full, 0));
    set_full(full, true);
    run_for_ms(2000);
    EXPECT_ANSWER("OK", full->id, "CLUSTER REMOVE %u", leaving->id);
    UNTIL(member_presence(group_of(full, 0), leaving->id) == ABSENT);
    EXPECT(group_term(group_of(full, 0)) <= term + 4);
}

static uint64_t successor;

static void update_unreported(void *data) {
    successor = try_at(data, clock_monotonic_ms());
}

static void hand_back(void *data) {
    const struct node *to = data;
    EXPECT(
        group_transfer(group_of(cluster_node(cluster_leader(0)), 0), clock_monotonic_ms(), to->id));
}

SCENARIO(a_full_node_that_leads_again_keeps_its_backoff) {
    bootstrap_cluster(three);
    settle_levels();
    struct node *full = leader_of(0);
    run_in_node(full, update_unreported, full);
    EXPECT(successor != 0);
    run_for_ms(SUCCESSION_RETRY_MS / 4);
    struct node *next = leader_of(0);
    EXPECT(next->id == successor);
    run_in_node(full, update_unreported, full);
    run_in_node(next, hand_back, full);
    run_for_ms(SUCCESSION_RETRY_MS / 4);
    EXPECT(leader_of(0) == full);
    run_in_node(full, update_unreported, full);
    EXPECT(successor == 0);
    run_for_ms(SUCCESSION_RETRY_MS / 2 + 50);
    run_in_node(full, update_unreported, full);
    EXPECT(successor != 0);
}

static void send_job_record(struct conn *conn, struct slice job) {
    conn_send(conn, "MULTI");
    conn_send(conn, "ZADD index 1 job");
    conn_send_value(conn, job, "HSET unacked job");
    conn_send(conn, "EXEC");
    EXPECT_NEXT("OK", conn);
    EXPECT_NEXT("QUEUED", conn);
    EXPECT_NEXT("QUEUED", conn);
}

/* The job is larger than the reserve, so its record fits only into what the pop has freed. */
SCENARIO_SEEDS(a_job_is_recorded_on_full_disks_although_the_leader_applies_its_pop_late, 2) {
    static const uint8_t bytes[5 << 18];
    const struct slice job = slice_make(bytes, sizeof bytes);
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .min_free_mib = 64});
    settle_levels();
    struct conn *producer = conn_open(1);
    conn_send_value(producer, job, "RPUSH jobs");
    EXPECT_NEXT("1", producer);
    EXPECT_OF("OK", producer, "CONFIG SET redeliver yes");
    fill_disks(true);
    run_for_ms(3000);
    struct node *leader = leader_of(0), *follower = other_node(leader->id, 0);
    struct conn *worker = conn_open(follower->id);
    struct conn *recorder = conn_open(scenario_seed() == 1 ? follower->id : leader->id);
    EXPECT_OF("1", worker, "LLEN jobs");
    EXPECT_OF("1", recorder, "LLEN jobs");
    run_for_ms(3000);
    EXPECT_OF("1", recorder, "SADD bindings worker");

    hold_entries(leader, true);
    conn_send(worker, "BRPOP jobs 0");
    EXPECT(text_starts_with(conn_next_reply(worker), "["));
    send_job_record(recorder, job);
    run_for_ms(200);
    hold_entries(leader, false);
    EXPECT_NEXT("[1, 1]", recorder);

    /* A record that really lacks space must fail, even if the leader always has more to apply. */
    send_job_record(recorder, job);
    for (unsigned ms = 0; conn_unread_replies(recorder) == 0; ms++) {
        EXPECT(ms < 1000);
        conn_send(producer, "DEL other");
        run_for_ms(1);
    }
    EXPECT(text_starts_with(conn_next_reply(recorder), "NOSPACE"));

    /* If the leader applies nothing, only the first such record waits, and not until its timeout.
     */
    run_for_ms(6000);
    hold_entries(leader, true);
    EXPECT_OF("0", worker, "DEL other");
    for (unsigned i = 0; i < 3; i++) {
        send_job_record(recorder, job);
        run_for_ms(i == 0 ? 1200 : 100);
        EXPECT(conn_unread_replies(recorder) == 1);
        EXPECT(text_starts_with(conn_next_reply(recorder), "NOSPACE"));
    }
    hold_entries(leader, false);
}
