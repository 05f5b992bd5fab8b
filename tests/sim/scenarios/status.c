/* Status and plan must agree with the real state of the cluster, in the combinations of node
 * conditions that test_controllers.c enumerates. The seed selects the combination. The merge gate
 * runs a sample, which IKV_TEST_SEED shifts; STATUS_COMBINATIONS=2401 runs them all.
 *
 * The cluster reacts to the conditions and may refuse a drain or a removal, so the expectations
 * come from the simulated processes, disks and Raft groups rather than from the combination. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/cluster/state/registry.h"
#include "protocol/health/cluster_health.h"
#include "protocol/slot.h"
#include "tests/sim/checks/reports.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

enum { NODES = 5, SHARDS = 2, REPAIR_MS = 12000 };
enum { COMBINATIONS = 7 * 7 * 7 * 7, STRIDE = 1017 /* coprime to 7 */, SAMPLE = 4 };
enum condition { HEALTHY, DEAD, LOST, WIPED, FULL, DRAINING, LEAVING, CONDITIONS };

#define EACH_NODE(id) for (unsigned id = 1; (id) <= NODES; (id)++)
#define AGREE(claim, subject) agree(claim, #claim, subject)

static enum condition conditions[NODES + 1];
static unsigned observer; /* a healthy node */
static uint64_t killed_at[NODES + 1];
static bool is_writable[SHARDS];
static char mismatch[300];
static struct buffer shown;

static void agree(bool holds, const char *claim, unsigned subject) {
    if (!holds && mismatch[0] == '\0') {
        snprintf(mismatch, sizeof mismatch, "%s, for %u", claim, subject);
    }
}

/* --- the real state --------------------------------------------------------------------------- */

static bool is_placed(void) {
    return cluster_options()->replicas > 0;
}

static bool is_running(unsigned id) {
    return cluster_node(id)->server != NULL;
}

static bool is_usable(unsigned id) {
    return is_running(id) && conditions[id] != WIPED;
}

static bool is_lost(unsigned id) {
    return !is_usable(id) && kernel_now() >= killed_at[id] + REPAIR_MS * SIM_MS;
}

/* The observer starts with a replica of both shards, and nothing makes it give them up. */
static const struct group *real_group(unsigned shard) {
    unsigned leader = cluster_leader(shard);
    return group_of(cluster_node(leader != 0 ? leader : observer), shard);
}

static bool votes(unsigned shard, unsigned id) {
    return member_presence(real_group(shard), id) == VOTER;
}

static bool is_member(unsigned id) {
    return member_presence(real_group(0), id) != ABSENT;
}

static bool is_draining(unsigned id) {
    const struct marks marks = member_marks(real_group(0), id);
    return is_placed() && (marks.is_drained || marks.is_leaving) && (votes(0, id) || votes(1, id));
}

static bool causes_outage(unsigned id) {
    return !is_usable(id) &&
           ((cluster_leader(0) == 0 && votes(0, id)) || (cluster_leader(1) == 0 && votes(1, id)));
}

/* --- status ----------------------------------------------------------------------------------- */

struct findings {
    bool nodes[REASON_COUNT][NODES + 1];
    bool shards[REASON_COUNT][SHARDS];
};

static void note_problem(void *data, const struct health_problem *problem) {
    struct findings *found = data;
    const struct reason *reason = problem->reason;
    buffer_printf(&shown, "  %s\n", problem->text);
    found->nodes[reason->code][reason->code == REASON_PEER_REFUSED ? reason->peer : reason->node] =
        true;
    for (unsigned i = 0; i < reason->nodes.n; i++) {
        found->nodes[reason->code][reason->nodes.ids[i]] = true;
    }
    for (unsigned i = 0; i < reason->shards.n; i++) {
        found->shards[reason->code][reason->shards.ids[i]] = true;
    }
}

static void compare_shard(const struct cluster_info *cluster, const struct findings *found,
                          unsigned shard) {
    const struct shard_info *best = cluster_best_replica(cluster, shard);
    bool is_quorum_lost =
        found->shards[REASON_QUORUM_LOST][shard] || found->shards[REASON_QUORUM_REFUSED][shard];
    AGREE(is_quorum_lost == (cluster_leader(shard) == 0), shard);
    AGREE(best != NULL && best->keys == 1 && best->bytes > 0, shard);
    AGREE(best != NULL && (best->leads ? best->leader : 0) == cluster_leader(shard), shard);
    EACH_NODE(id) {
        const struct member_info *member = cluster_known_member(cluster, shard, id);
        AGREE((member != NULL && member->votes) == votes(shard, id), id);
    }
    if (cluster_leader(shard) != 0) {
        AGREE(found->shards[REASON_SHARDS_READ_ONLY][shard] == !is_writable[shard], shard);
    }
}

static void compare_member(const struct cluster_info *cluster, const struct findings *found,
                           unsigned id) {
    const char *state = cluster_node_state(cluster, &cluster->nodes[id - 1]);
    bool is_blamed =
        found->nodes[REASON_QUORUM_LOST][id] || found->nodes[REASON_QUORUM_REFUSED][id];
    AGREE(is_blamed == causes_outage(id), id);
    AGREE(!found->nodes[REASON_NODE_NOT_MEMBER][id], id);
    AGREE(found->nodes[REASON_PEER_REFUSED][id] == (conditions[id] == WIPED), id);
    AGREE(found->nodes[REASON_NODE_DRAINING][id] == is_draining(id), id);
    AGREE((strcmp(state, "down") == 0) == !is_running(id), id);
    AGREE(found->nodes[REASON_NODE_DOWN][id] == (!is_running(id) && !is_blamed), id);
    if (conditions[id] == FULL) {
        AGREE(found->nodes[REASON_NODE_NOT_READY][id] || found->nodes[REASON_SHARDS_READ_ONLY][id],
              id);
    }
    if (conditions[id] == FULL || conditions[id] == WIPED) {
        AGREE(strcmp(state, "up") != 0, id);
    } else if (is_running(id) && conditions[id] != LEAVING && cluster_leader(0) != 0 &&
               cluster_leader(1) != 0) {
        AGREE(strcmp(state, "up") == 0, id);
    }
}

static void compare_status(bool asks_all) {
    struct cluster_info cluster = reports_gather(asks_all ? 0 : observer);
    struct findings found = {0};
    buffer_printf(&shown, "%s:\n", asks_all ? "status" : "console");
    enum health health = cluster_health(&cluster, &health_for_status, note_problem, &found);
    bool is_faulty = false;
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        compare_shard(&cluster, &found, shard);
    }
    EACH_NODE(id) {
        is_faulty = is_faulty || !is_usable(id) || !is_member(id) || conditions[id] == FULL;
        if (is_member(id)) {
            compare_member(&cluster, &found, id);
        } else {
            AGREE(found.nodes[REASON_NODE_NOT_MEMBER][id], id);
        }
    }
    bool is_down = cluster_leader(0) == 0 || cluster_leader(1) == 0;
    AGREE(health == (is_down ? HEALTH_DOWN : is_faulty ? HEALTH_DEGRADED : HEALTH_GOOD), health);
    cluster_free(&cluster);
}

/* --- the plan --------------------------------------------------------------------------------- */

static const char *real_state(unsigned id) {
    const struct marks marks = member_marks(real_group(0), id);
    return marks.is_leaving   ? "leaving"
           : marks.is_drained ? "draining"
           : is_lost(id)      ? "lost"
           : is_usable(id)    ? "up"
                              : "away";
}

static void compare_planned_node(const char *plan, unsigned id) {
    static const char *const lists[] = {"votes, []", "votes, [0]", "votes, [1]", "votes, [0, 1]"};
    char text[64];
    snprintf(text, sizeof text, "[id, %u, zone, , state, ", id);
    const char *row = strstr(plan, text);
    AGREE((row != NULL) == is_member(id), id);
    if (row == NULL) {
        return;
    }
    AGREE(text_starts_with(row + strlen(text), real_state(id)), id);
    AGREE(text_starts_with(strstr(row, "votes, "), lists[votes(0, id) + 2 * votes(1, id)]), id);
    snprintf(text, sizeof text, "node %u is down", id);
    AGREE(strstr(plan, text) == NULL || !is_running(id), id);
    bool must_move = is_draining(id) || (is_lost(id) && (votes(0, id) || votes(1, id)));
    bool is_idle = strstr(plan, "waits, ,") != NULL && strstr(plan, "moves, []") != NULL;
    AGREE(!must_move || !is_idle, id);
}

static void compare_plan(void) {
    const char *plan = call_node(observer, "CLUSTER PLAN");
    buffer_printf(&shown, "%s\n", plan);
    if (!is_placed()) {
        AGREE(strcmp(plan, "[replicas, 0, waits, , nodes, [], moves, []]") == 0, 0);
        return;
    }
    AGREE((strstr(plan, "[plan_stale") != NULL) == (cluster_leader(0) == 0), 0);
    if (cluster_leader(0) != 0) {
        AGREE((strstr(plan, "[plan_needs_leader") != NULL) == (cluster_leader(1) == 0), 1);
    }
    EACH_NODE(id) {
        compare_planned_node(plan, id);
    }
}

/* --- setting up a combination ----------------------------------------------------------------- */

static bool try_write(unsigned shard) {
    char project[] = "a";
    while (slot_shard(slot_of(slice_of(project)), SHARDS) != shard) {
        project[0]++;
    }
    struct conn *conn = conn_open(observer);
    conn_send(conn, "AUTH %s x", project);
    conn_send(conn, "SET k v");
    run_for_ms(500);
    return conn_unread_replies(conn) == 2 && text_starts_with(conn_next_reply(conn), "OK") &&
           text_starts_with(conn_next_reply(conn), "OK");
}

static void request(const char *change, unsigned id) {
    for (unsigned i = 0;
         i < 10 && text_starts_with(call_node(observer, "CLUSTER %s %u", change, id), "BUSY");
         i++) {
        run_for_ms(200);
    }
}

static void apply_condition(struct node *node) {
    enum condition condition = conditions[node->id];
    if (condition == LEAVING || condition == WIPED) {
        sim_placement_note_removal(node);
    }
    if (condition == DRAINING || condition == LEAVING) {
        request(condition == DRAINING ? "DRAIN" : "REMOVE", node->id);
    } else if (condition == FULL) {
        /* Below half of min_free_disk, a node also stops storing entries as a follower. */
        uint64_t free_bytes =
            node->config.min_free_disk / 16 * (node->id == 1 || node->id == 4 ? 7 : 15);
        node->host->disk->capacity = node->host->disk->used + free_bytes;
    } else {
        node_kill(node, false);
        killed_at[node->id] = kernel_now();
    }
    if (condition == WIPED) {
        disk_wipe(node->host->disk);
        invariants_forget_node(node);
        node->blank = node->joins = true;
        node_start(node);
    }
}

static void apply_all_conditions(enum condition condition) {
    EACH_NODE(id) {
        if (conditions[id] == condition) {
            apply_condition(cluster_node(id));
        }
    }
}

static unsigned read_setting(const char *name, unsigned fallback) {
    const char *text = getenv(name);
    return text != NULL ? (unsigned)strtoul(text, NULL, 10) : fallback;
}

static void run_combination(unsigned replicas) {
    char label[NODES + 1] = "";
    unsigned first = read_setting("IKV_TEST_SEED", 1) % COMBINATIONS;
    unsigned combination = (first + scenario_seed() - 1) * STRIDE % COMBINATIONS;
    bootstrap_cluster((struct cluster_options){.n_nodes = NODES,
                                               .n_shards = SHARDS,
                                               .heartbeat_ms = 100,
                                               .replicas = replicas,
                                               .repair_after_ms = REPAIR_MS});
    UNTIL(sim_placement_is_optimal());
    settle_levels();
    observer = leader_of(1)->id;
    EXPECT(try_write(0) && try_write(1));
    EACH_NODE(id) {
        if (id != observer) {
            conditions[id] = (enum condition)(combination % CONDITIONS);
            combination /= CONDITIONS;
        }
        label[id - 1] = "HDLWFdl"[conditions[id]];
    }
    apply_all_conditions(FULL);
    run_for_ms(1500);
    apply_all_conditions(DRAINING);
    apply_all_conditions(LEAVING);
    run_for_ms(600);
    apply_all_conditions(LOST);
    run_for_ms(strchr(label, 'L') != NULL ? REPAIR_MS - REPORT_OLD_MS : 0);
    apply_all_conditions(DEAD);
    apply_all_conditions(WIPED);
    run_for_ms(REPORT_OLD_MS);
    /* Reports trail the state by a second, and replicas may still be moving. */
    for (unsigned i = 0; i < 6; i++) {
        is_writable[0] = try_write(0);
        is_writable[1] = try_write(1);
        mismatch[0] = '\0';
        shown.size = 0;
        compare_plan();
        compare_status(true);
        compare_status(false);
        if (mismatch[0] == '\0') {
            return;
        }
    }
    printf("%.*s", (int)shown.size, (const char *)shown.data);
    sim_fail("EXPECTED with nodes %s, seen by node %u: %s", label, observer, mismatch);
}

SCENARIO_SEEDS(status_and_plan_match_the_cluster_with_placement,
               read_setting("STATUS_COMBINATIONS", SAMPLE)) {
    run_combination(3);
}

SCENARIO_SEEDS(status_and_plan_match_the_cluster_without_placement,
               read_setting("STATUS_COMBINATIONS", SAMPLE)) {
    run_combination(0);
}
