/* Leadership goes where there is space on the disk. */
#include "node/server/server_internal.h"
#include "os/clock.h"
#include "tests/sim/scenario.h"

static const struct cluster_options three = {.n_nodes = 3};

static void set_full(const struct node *node, bool full) {
    struct disk *disk = node->host->disk;
    disk->capacity = full ? disk->used : 8 * GIB;
}

static bool may_lead(const struct node *seen_by, const struct node *node) {
    struct server *server = seen_by->server;
    return space_may_lead(&server->space, shards_group(server->shards, 0), node->id,
                          host_monotonic_ns(seen_by->host) / SIM_MS);
}

/* Nothing is written: an idle leader goes as well. Only when its disk has been well for a while
 * does a node lead again. */
SCENARIO_SEEDS(a_full_leader_hands_over, 3) {
    found_cluster(three);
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
    run_for_ms(SPACE_CALM_MS - 1000);
    EXPECT(group_peer_space(group_of(second, 0), first->id) == GROUP_SPACE_FINE);
    EXPECT(!may_lead(second, first));
    run_for_ms(3000);
    EXPECT(may_lead(second, first));
    EXPECT(leader_of(0) == second && group_term(group_of(second, 0)) == term + 1);
}

SCENARIO_SEEDS(a_node_with_a_full_disk_is_not_chosen, 3) {
    found_cluster((struct cluster_options){.n_nodes = 5});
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

SCENARIO(a_leader_stays_when_most_disks_are_full) {
    found_cluster(three);
    struct node *leader = leader_of(0);
    uint64_t term = group_term(group_of(leader, 0));
    set_full(other_node(leader->id, 0), true);
    run_for_ms(2000);
    set_full(leader, true);
    run_for_ms(3 * SPACE_CALM_MS);
    EXPECT(leader_of(0) == leader && group_term(group_of(leader, 0)) == term);
}

/* Disks about their limits: leadership moves now and then, not all the time. */
SCENARIO(leadership_does_not_go_to_and_fro) {
    found_cluster(three);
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

static uint64_t try_at(struct node *node, uint64_t now_ms) {
    struct server *server = node->server;
    return space_update(&server->space, shards_group(server->shards, 0), 0, true, now_ms);
}

/* Nobody takes over: another one is tried, later and later. */
static void try_in_vain(void *data) {
    struct node *node = data;
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t first = try_at(node, now_ms);
    EXPECT(first != 0 && first != node->id);
    for (uint64_t ms = 20; ms < 400; ms += 20) {
        EXPECT(try_at(node, now_ms + ms) == 0);
    }
    EXPECT(node->server->space.shards[0].again_ms >= now_ms + SPACE_RETRY_MS);
    part_network((uint64_t)1 << first);
}

SCENARIO(another_successor_is_tried) {
    found_cluster(three);
    struct node *leader = leader_of(0);
    run_for_ms(1000);
    set_full(leader, true);
    run_in_node(leader, try_in_vain, leader);
    UNTIL(cluster_leader(0) != 0 && cluster_leader(0) != leader->id);
}

SCENARIO(a_node_deletes_its_reserve_to_start_on_a_full_disk) {
    found_cluster((struct cluster_options){0});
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
