/* The four controllers, in every combination of node conditions. The cluster has five nodes and two
 * shards. Nodes 1 to 3 vote in both, and node 1 is the healthy leader. */
#include <string.h>

#include "base/mem.h"
#include "node/cluster/membership/controller.h"
#include "node/cluster/placement/controller.h"
#include "node/cluster/split/controller.h"
#include "node/cluster/upgrade/controller.h"
#include "tests/unit/test.h"

enum { NODES = 5, SHARDS = 2, NOW_MS = 10000000, REPAIR_MS = 600000, COMMIT = 1000, LEVEL = 3 };

enum condition {
    HEALTHY = 1 << 0,
    DEAD = 1 << 1,
    LOST = 1 << 2,  /* dead for longer than repair_after */
    WIPED = 1 << 3, /* connected, but with a new data directory */
    FULL = 1 << 4,
    DRAINING = 1 << 5,
    LEAVING = 1 << 6,
    UNAVAILABLE = DEAD | LOST | WIPED
};

static const char letters[] = "HDLWFdl";
enum { CONDITIONS = sizeof letters - 1 };

static unsigned conditions[NODES + 1];
static char label[NODES + 1];
static struct config config;
static struct slot_map slots;
static struct placement map;
static struct cluster_view view;
static struct machine_state states[SHARDS];
static struct announcement announced[SHARDS];
static struct view_member members[SHARDS][NODES];
static char addresses[SHARDS][NODES + 1][MARKS_ADDRESS_SIZE];

#define CHECK(claim) check(claim, #claim, __LINE__)
#define EACH_COMBINATION for (unsigned combination = 0; set_up(combination); combination++)

static void check(bool holds, const char *claim, int line) {
    if (!holds) {
        fail_msg("nodes %s, line %d: %s", label, line, claim);
    }
}

static bool is(uint64_t id, unsigned any_of) {
    return (conditions[id] & any_of) != 0;
}

static unsigned count(uint64_t first, uint64_t last, unsigned any_of) {
    unsigned n = 0;
    for (uint64_t id = first; id <= last; id++) {
        n += is(id, any_of);
    }
    return n;
}

static unsigned count_voters(unsigned shard, unsigned except) {
    unsigned n = 0;
    VIEW_EACH_MEMBER(member, &view, shard) {
        n += member->is_voter && !is(member->id, except);
    }
    return n;
}

static bool has_quorum(unsigned shard) {
    return 2 * count_voters(shard, UNAVAILABLE) > count_voters(shard, 0);
}

/* Even an unavailable member looks caught up, as it does just after it has failed. */
static void add_member(unsigned shard, uint64_t id, bool is_voter) {
    const struct marks marks = {.head = slice_of("host:1"),
                                .directory = id,
                                .is_leaving = shard == 0 && is(id, LEAVING),
                                .is_drained = shard == 0 && is(id, DRAINING),
                                .is_placed = shard == 0,
                                .replicas = 3,
                                .shards = shard_set_all(is_voter ? SHARDS : 0)};
    marks_write(&marks, addresses[shard][id]);
    members[shard][view.shards[shard].n_members++] =
        (struct view_member){.id = id,
                             .address = addresses[shard][id],
                             .is_voter = is_voter,
                             .is_leaving = marks.is_leaving,
                             .is_drained = marks.is_drained,
                             .is_wiped = is(id, WIPED),
                             .may_lead = !is(id, FULL | WIPED),
                             .directory = id,
                             .is_caught_up = true,
                             .match = COMMIT};
}

static void add_node(uint32_t id) {
    uint64_t heard_ms = NOW_MS - (is(id, LOST) ? REPAIR_MS : 0);
    config.nodes[config.n_nodes++] = (struct config_node){.id = id, .role = CONFIG_ROLE_VOTER};
    view.nodes[view.n_nodes++] = (struct view_node){
        .id = id,
        .is_connected = !is(id, DEAD | LOST),
        .is_unrecognized = is(id, WIPED),
        .handshake = {.incarnation = is(id, WIPED) ? 100 + id : id, .level = LEVEL},
        .heard_ms = heard_ms,
        .timer = {.known_ms = is(id, WIPED) ? 0 : 5000, .after_ms = 5000},
        .settings = {
            .heard_ms = heard_ms, .replicas = 3, .free_bytes = is(id, FULL) ? 0 : 100 * MIB}};
    add_member(0, id, id <= 3);
    if (id <= 3) {
        add_member(1, id, true);
    }
}

static void announce(void) {
    struct announcement *latest = &announced[1];
    *latest = (struct announcement){.leader = 1, .term = 1, .heard_ms = NOW_MS, .bytes = MIB};
    VIEW_EACH_MEMBER(member, &view, 1) {
        latest->members[latest->n_members].id = (uint32_t)member->id;
        latest->members[latest->n_members++].votes = member->is_voter;
    }
    placement_read(&view, &map);
}

/* Returns false after the last combination. */
static bool set_up(unsigned combination) {
    config.n_nodes = 0;
    config.node_id = 1;
    config.shards = SHARDS;
    config.replicas = 3;
    config.repair_after = REPAIR_MS;
    config.rebalance = true;
    config.shard_split_size = MIB;
    config.shard_split_after = 1000;
    slots = (struct slot_map){.n_bootstrap_shards = SHARDS};
    view = (struct cluster_view){.now_ms = NOW_MS,
                                 .self = 1,
                                 .config = &config,
                                 .slots = &slots,
                                 .map = &map,
                                 .level = LEVEL,
                                 .is_started = true,
                                 .has_root_leader_contact = true,
                                 .n_shards = SHARDS};
    for (unsigned i = 0; i < SHARDS; i++) {
        states[i] = (struct machine_state){.level = LEVEL};
        view.shards[i] = (struct view_shard){.leader = 1,
                                             .announced = &announced[i],
                                             .is_leader = true,
                                             .is_ready = true,
                                             .commit = COMMIT,
                                             .state = &states[i],
                                             .members = members[i]};
    }
    combination *= CONDITIONS; /* node 1 is healthy */
    for (uint32_t id = 1; id <= NODES; id++, combination /= CONDITIONS) {
        conditions[id] = 1U << combination % CONDITIONS;
        label[id - 1] = letters[combination % CONDITIONS];
        add_node(id);
    }
    announce();
    return combination == 0;
}

/* --- membership and placement ----------------------------------------------------------------- */

static bool store_next_map(void) {
    struct placement *next = placement_draft(&view);
    struct placement_move move;
    bool has_changed = false;
    while (placement_next(next, &move)) {
        placement_apply(next, &move);
    }
    VIEW_EACH_MEMBER(member, &view, 0) {
        char address[MARKS_ADDRESS_SIZE];
        has_changed |= membership_wanted_marks(&view, 0, next, member, address);
        memcpy(addresses[0][member->id], address, sizeof address);
    }
    mem_free(next);
    return has_changed;
}

/* Commits the controller's next step, and checks that it is safe. Returns false if there is none.
 */
static bool take_step(unsigned shard) {
    const struct membership_action action = membership_decide(&view, shard);
    if (action.step == MEMBERSHIP_NONE || action.step == MEMBERSHIP_UNSAFE) {
        return false;
    }
    if (action.step == MEMBERSHIP_ADD) {
        CHECK(is(action.node, HEALTHY));
        add_member(shard, action.node, false);
        return true;
    }
    CHECK(action.node != 1 && view_has_member(&view, shard, action.node));
    struct view_member *member =
        &members[shard][view_member(&view, shard, action.node) - members[shard]];
    member->is_voter = action.step == MEMBERSHIP_PROMOTE;
    CHECK(is(action.node, member->is_voter ? HEALTHY | FULL : FULL | LOST | DRAINING | LEAVING));
    if (action.step == MEMBERSHIP_REMOVE) {
        CHECK(shard != 0 || (is(action.node, LEAVING) && !view_has_member(&view, 1, action.node)));
        *member = members[shard][--view.shards[shard].n_members];
    }
    CHECK(has_quorum(shard));
    CHECK(count_voters(shard, 0) + count(2, 3, LEAVING) >= 3);
    return true;
}

TEST(replicas_converge_without_losing_a_quorum) {
    unsigned n_moved = 0;
    EACH_COMBINATION {
        for (unsigned round = 0;
             has_quorum(0) && (store_next_map() || take_step(0) || take_step(1)); round++) {
            CHECK(round < 50);
            announce();
        }
        unsigned going = count(2, 3, LOST | DRAINING | LEAVING);
        if (has_quorum(0) && count(2, 3, DEAD | WIPED) == 0 && count(4, 5, HEALTHY) >= going) {
            CHECK(count_voters(1, 0) == 3 && count_voters(1, LOST | DRAINING | LEAVING) == 3);
            CHECK(view.shards[0].n_members == NODES - count(2, 5, LEAVING));
            CHECK(count_voters(1, FULL) == 3 || count(4, 5, HEALTHY) < going + count(2, 3, FULL));
            n_moved += going;
        }
    }
    assert_true(n_moved > 100);
}

TEST(the_map_classifies_each_node) {
    EACH_COMBINATION {
        for (uint64_t id = 1; id <= NODES; id++) {
            const struct placement_node *node = placement_find(&map, id);
            CHECK((node->health == PLACEMENT_LOST) == is(id, LOST));
            CHECK((node->health == PLACEMENT_UNREACHABLE) == is(id, DEAD | WIPED));
            CHECK((node->fate == PLACEMENT_DRAINED) == is(id, DRAINING));
            CHECK((node->fate == PLACEMENT_LEAVES) == is(id, LEAVING));
        }
        members[0][1].is_leaving = true;
        announce();
        CHECK((placement_find(&map, 2)->fate == PLACEMENT_LEAVES_UNUSABLE) == is(2, UNAVAILABLE));
    }
}

static bool accepts(enum cluster_change kind, uint64_t id) {
    struct error error = {0};
    return membership_check(&view, &map, kind, id, &error) == ERROR_NONE;
}

TEST(requests_need_the_remaining_nodes) {
    EACH_COMBINATION {
        CHECK(accepts(CLUSTER_REMOVE, 2) == !is(3, UNAVAILABLE));
        CHECK(accepts(CLUSTER_REPLACE, 2) == !is(3, UNAVAILABLE));
        CHECK(accepts(CLUSTER_DRAIN, 2) == (count(3, 5, LOST | DRAINING | LEAVING) <= 1));
        CHECK(accepts(CLUSTER_ADD, 2) && !accepts(CLUSTER_ADD, 6) && !accepts(CLUSTER_REMOVE, 1));
        view.change = (struct change_request){.kind = CLUSTER_DRAIN, .node = 4};
        CHECK(!accepts(CLUSTER_ADD, 2));
    }
}

TEST(a_failed_one_of_five_voters_needs_only_a_quorum_to_be_replaced) {
    EACH_COMBINATION {
        for (uint64_t id = 4; id <= NODES; id++) {
            members[0][id - 1].is_voter = true;
            add_member(1, id, true);
        }
        announce();
        bool is_safe = is(5, UNAVAILABLE) ? has_quorum(0) : count(2, 4, UNAVAILABLE) == 0;
        CHECK(accepts(CLUSTER_REPLACE, 5) == is_safe && accepts(CLUSTER_REMOVE, 5) == is_safe);
        map.is_enabled = false;
        CHECK(accepts(CLUSTER_REPLACE, 5) == is_safe);
    }
}

TEST(only_a_recognized_directory_is_recorded) {
    EACH_COMBINATION {
        char address[MARKS_ADDRESS_SIZE];
        members[0][1].address = "host:1";
        (void)membership_wanted_marks(&view, 0, NULL, &members[0][1], address);
        CHECK(marks_directory(address) == (is(2, UNAVAILABLE) ? 0 : 2));
    }
}

TEST(a_removal_waits_for_the_archiver) {
    EACH_COMBINATION {
        view.nodes[3].has_unarchived = true;
        const struct membership_action action = membership_decide(&view, 0);
        CHECK(is(5, LEAVING) ? action.step == MEMBERSHIP_REMOVE && action.node == 5
                             : action.step == MEMBERSHIP_NONE);
    }
}

TEST(leadership_goes_only_to_healthy_voters) {
    static struct placement_move moves[LIMIT_SHARDS];
    EACH_COMBINATION {
        unsigned n = placement_transfers(&view, moves);
        CHECK(n == (count(2, 3, HEALTHY) > 0 ? 1 : 0));
        CHECK(n == 0 || (moves[0].to <= 3 && is(moves[0].to, HEALTHY)));
        map.is_enabled = false; /* node 2 is then the preferred leader of shard 1 */
        CHECK(placement_transfers(&view, moves) == (is(2, UNAVAILABLE | FULL) ? 0 : 1));
        view.change.balance_after_ms = NOW_MS + 1;
        CHECK(placement_transfers(&view, moves) == 0);
    }
}

TEST(only_an_unassigned_replica_is_deleted) {
    EACH_COMBINATION {
        view.shards[1].is_remote = true;
        announced[1].members[2].id = 4; /* node 3 is only in the map, and node 4 only a member */
        for (view.self = 1; view.self <= NODES; view.self++) {
            CHECK(placement_may_delete(&view, 1) == (view.self == 5));
        }
        view.self = 5;
        view.has_root_leader_contact = false;
        CHECK(!placement_may_delete(&view, 1));
        view.is_disk_tight = true; /* the leader's announcement is then enough */
        for (view.self = 1; view.self <= NODES; view.self++) {
            CHECK(placement_may_delete(&view, 1) == (view.self == 3 || view.self == 5));
        }
    }
}

/* --- splits ----------------------------------------------------------------------------------- */

TEST(a_split_is_chosen_regardless_of_other_nodes) {
    static struct split_history history;
    enum split_weight weight = SPLIT_BY_LOAD;
    unsigned shard = 0;
    history.busiest_since_ms = NOW_MS;
    EACH_COMBINATION {
        history.split_ms[1] = 0;
        CHECK(!split_choose(&view, &history, &shard, &weight));
        states[1].used_bytes = 2 * MIB;
        view.is_disk_tight = true;
        CHECK(!split_choose(&view, &history, &shard, &weight));
        view.is_disk_tight = false;
        CHECK(split_choose(&view, &history, &shard, &weight));
        CHECK(shard == 1 && weight == SPLIT_BY_BYTES);
        history.split_ms[1] = NOW_MS - 1;
        CHECK(!split_choose(&view, &history, &shard, &weight));
    }
}

TEST(a_split_needs_space_and_freezes_the_members) {
    static struct split split;
    EACH_COMBINATION {
        split = (struct split){.parent = 1};
        slots = (struct slot_map){.n_bootstrap_shards = SHARDS, .n_splits = 1, .splits = &split};
        view.shards[1].quorum_has_space = count(1, 3, FULL) <= 1;
        members[1][1].directory = is(2, WIPED) ? 0 : 2;
        bool may_split = count(1, 3, FULL) <= 1 && !is(2, WIPED);
        CHECK(split_next_step(&view, NOW_MS) == SPLIT_WAIT);
        CHECK(split_next_step(&view, NOW_MS - 500) == (may_split ? SPLIT_PROPOSE : SPLIT_WAIT));
        states[1].unflushed_bytes = 2 * MIB;
        CHECK(split_next_step(&view, NOW_MS - 500) == SPLIT_FLUSH);

        split.index = view.shards[SHARDS].commit = COMMIT;
        (void)store_next_map();
        announce();
        CHECK(membership_decide(&view, 1).step == MEMBERSHIP_NONE);
        CHECK(split_next_step(&view, 0) == SPLIT_WAIT);
        view.shards[SHARDS].commit++;
        CHECK(split_next_step(&view, 0) == SPLIT_SETTLE);
    }
}

/* --- upgrades --------------------------------------------------------------------------------- */

TEST(an_upgrade_waits_for_every_member) {
    EACH_COMBINATION {
        struct upgrade_timer own = view.nodes[0].timer;
        struct error error = {0};
        view.level = states[0].level = states[1].level = LEVEL - 1;
        view.nodes[4].is_reader = true; /* so nothing waits for it once it is lost */
        bool are_connected = count(2, 4, DEAD | LOST) == 0 && !is(5, DEAD);
        int64_t remaining_ms = !are_connected ? -1 : count(2, 5, WIPED) > 0 ? 5000 : 0;
        CHECK(upgrade_remaining_ms(&view, &own) == remaining_ms);
        CHECK((upgrade_target(&view, &own, false, 0) == LEVEL) == (remaining_ms == 0));
        CHECK((upgrade_check(&view, LEVEL, &error) == ERROR_NONE) == are_connected);
        own.ordered = LEVEL;
        CHECK((upgrade_target(&view, &own, false, 0) == LEVEL) == are_connected);
        CHECK(upgrade_target(&view, &own, false, 1) == LEVEL - 1); /* shard 0 goes first */
        states[0].level = LEVEL;
        CHECK((upgrade_target(&view, &own, false, 1) == LEVEL) == are_connected);
        view.nodes[3].handshake.level = LEVEL - 1;
        CHECK(upgrade_target(&view, &own, false, 1) == LEVEL - 1);
    }
}

TEST(a_fenced_member_delays_only_a_finalization) {
    EACH_COMBINATION {
        struct upgrade_timer own = {.ordered = LEVEL};
        for (unsigned i = 0; i < NODES; i++) {
            members[0][i].is_fenced = is(members[0][i].id, LOST | WIPED);
        }
        view.level = states[0].level = states[1].level = LEVEL - 1;
        CHECK((upgrade_target(&view, &own, false, 0) == LEVEL) == (count(2, 5, DEAD | LOST) == 0));
        own.ordered = 0;
        for (unsigned behind = 0; behind < SHARDS; behind++) {
            states[behind].level = LEVEL - 1;
            states[1 - behind].level = LEVEL;
            CHECK((upgrade_target(&view, &own, false, behind) == LEVEL) ==
                  (count(2, 5, DEAD) == 0));
        }
        states[0].level = states[1].level = 1;
        CHECK(upgrade_target(&view, &own, false, 1) == (count(2, 5, DEAD) == 0 ? LEVEL - 1 : 1));
        states[0].level = LEVEL;
        view.nodes[1].handshake.level = LEVEL - 1; /* This counts even for a replacement. */
        CHECK(upgrade_target(&view, &own, false, 1) < LEVEL || is(2, LOST));
    }
}
