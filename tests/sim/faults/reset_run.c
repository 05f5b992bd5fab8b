#include "tests/sim/faults/reset_run.h"

#include <string.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/faults/quorum_loss.h"
#include "tests/sim/faults/resets.h"
#include "tests/sim/workloads/counters.h"
#include "tests/sim/workloads/journal.h"

/* The replica that the current step resets. It has led before, so it has state to forget. */
static struct node *victim;
static unsigned shard;

static struct shard *replica_of(const struct node *node) {
    return shards_get(node->server->shards, shard);
}

static bool votes(const struct node *node) {
    return member_presence(group_of(leader_of(shard), shard), node->id) == VOTER;
}

static struct node *other_voter(void) {
    for (;;) {
        struct node *node = cluster_node(cluster_some_member());
        if (node != victim && votes(node)) {
            return node;
        }
    }
}

static void hand_over(void) {
    UNTIL((cluster_transfer(shard, other_voter()->id), run_for_ms(50), leader_of(shard) != victim));
}

/* Repeats a CLUSTER command until a node accepts it. */
static void order(const char *change, const struct node *node) {
    UNTIL((run_for_ms(50),
           text_starts_with(call_node(cluster_some_member(), "CLUSTER %s %u", change, node->id),
                            "OK")));
}

/* ---- resets that keep the quorum ---- */

static void remove_and_return(void) {
    order("DRAIN", victim);
    UNTIL(!votes(victim) && sim_placement_is_optimal());
    order("ADD", victim);
    const struct node *other = other_voter();
    order("DRAIN", other);
    UNTIL(votes(victim) && sim_placement_is_optimal());
    UNTIL((run_for_ms(50), !resets_elect()));
    order("ADD", other);
}

static void split(void) {
    unsigned before = shards_count(victim->server->shards);
    UNTIL((run_for_ms(50), call_node(victim->id, "CLUSTER SPLIT %u", shard)[0] <= '9'));
    UNTIL(shards_count(victim->server->shards) > before);
}

static void truncate_log(void *node) {
    shard_flush(replica_of(node));
    shard_request_truncation(replica_of(node));
}

static void fall_behind(void) {
    partition_network(bit(victim));
    /* A connection that survives the partition would deliver the missed entries afterwards. */
    UNTIL(leader_of(shard) != victim && !peers_is_up(leader_of(shard)->server->peers, victim->id));
    uint64_t last = group_last_index(group_of(leader_of(shard), shard));
    UNTIL((run_for_ms(300), run_in_node(leader_of(shard), truncate_log, leader_of(shard)),
           log_state(shards_log(leader_of(shard)->server->shards), shard).first > last + 1));
    partition_network(0);
}

static void quarantine(void *node) {
    shard_quarantine(replica_of(node), kernel_random(2) == 0 ? GROUP_CORRUPT : GROUP_HALTED,
                     "testing", "injected");
}

static void rebuild(void) {
    victim->may_have_bit_rot = true;
    run_in_node(victim, quarantine, victim);
    UNTIL(!shard_is_quarantined(replica_of(victim)));
}

/* ---- resets by an operator's recovery ---- */

/* No gateway admits a SET with an empty key, and no replica applies it. */
static void propose_invalid(void *is_proposed) {
    struct shard *replica = replica_of(process_current()->node);
    const struct slice args[] = {slice_of(""), slice_of("1")};
    struct buffer command = {0};
    uint64_t index;
    command_encode(&command, &(struct command){.kind = COMMAND_SET, .project = slice_of("p0")},
                   args, 2);
    struct payload *batch = command_batch_of_one(
        LIMIT_QUOTA_DEFAULT, (struct gateway_request_id){0}, buffer_slice(&command), NULL);
    *(bool *)is_proposed =
        shard_is_ready(replica) && shard_propose(replica, &batch, 1, UINT64_MAX, &index);
    payload_unref(batch);
    buffer_free(&command);
}

static void discard_invalid_entry(void) {
    bool is_proposed = false;
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        cluster_node(id)->may_have_bit_rot = true;
    }
    UNTIL((run_in_node(leader_of(shard), propose_invalid, &is_proposed), is_proposed));
    unsigned node = cluster_some_member();
    const char *plan;
    UNTIL((run_for_ms(500),
           text_starts_with(plan = call_node(node, "CLUSTER RECOVER PLAN DISCARD"), "[plan, ")));
    EXPECT_ANSWER("OK", node, "CLUSTER RECOVER DISCARD %.16s", plan + strlen("[plan, "));
    EXPECT(text_starts_with(loss_outcome(node), "[state, done"));
}

static uint64_t pick_two_other_voters(void) {
    uint64_t nodes = 0;
    while (__builtin_popcountll(nodes) < 2) {
        nodes |= bit(other_voter());
    }
    return nodes;
}

static void recover_and_replace(void) {
    counters_allow_loss(true);
    loss_recover(0);
    lose_messages(NULL);
    loss_replace();
}

static void lose_quorum(void) {
    loss_kill(pick_two_other_voters());
    recover_and_replace();
}

static uint64_t lagging_nodes;

/* Keeps the ordinary rebuild from repairing the victim before the recovery does. */
static bool is_lost_before_replay(unsigned from, unsigned to, const struct peer_message *message) {
    if (message->type == PEER_MESSAGE_REBUILD) {
        return from == victim->id && replica_of(victim)->recovery.step == RECOVERY_NONE;
    }
    return message->type == PEER_MESSAGE_APPEND && message->group == shard &&
           (lagging_nodes >> to & 1) != 0;
}

static void halt(void *node) {
    shard_quarantine(replica_of(node), GROUP_HALTED, "testing", "injected");
}

/* The victim has the longest surviving log but a corrupt state, which may be older or newer than
 * the intact one of another survivor. */
static void replay(void) {
    victim->may_have_bit_rot = true;
    lose_messages(is_lost_before_replay);
    if (kernel_random(2) == 0) {
        run_in_node(victim, quarantine, victim);
        run_for_ms(kernel_random(1000));
    }
    uint64_t lost_nodes = pick_two_other_voters();
    lagging_nodes = ~(lost_nodes | bit(victim));
    uint64_t last = group_last_index(group_of(leader_of(shard), shard));
    UNTIL(group_commit_index(group_of(victim, shard)) > last);
    run_for_ms(kernel_random(50));
    loss_kill(lost_nodes);
    run_in_node(victim, halt, victim);
    run_for_ms(1000); /* If the victim leads, it would still pass on its entries. */
    lagging_nodes = 0;
    recover_and_replace();
}

/* ---- the run ---- */

static const struct step {
    const char *name;
    void (*run)(void);
    enum reset_kind kind;
} steps[] = {{"removal", remove_and_return, RESET_REMOVAL},
             {"split", split, RESET_SPLIT},
             {"snapshot", fall_behind, RESET_SNAPSHOT},
             {"rebuild", rebuild, RESET_REBUILD},
             {"discard", discard_invalid_entry, RESET_DISCARD},
             {"recovery", lose_quorum, RESET_RECOVERY},
             {"replay", replay, RESET_REPLAY}};

enum { STEPS = sizeof steps / sizeof steps[0] };

static void settle(void) {
    loss_write_everywhere();
    UNTIL(sim_placement_is_optimal());
    counters_start();
    counters_await_progress();
}

static void run_step(const struct step *step) {
    /* Every node keeps shard 0. */
    unsigned first = step->kind == RESET_REMOVAL ? 1 : 0;
    shard = first + (unsigned)kernel_random(cluster_shards() - first);
    victim = leader_of(shard);
    run_for_ms(kernel_random(1000));
    if (kernel_random(2) == 0) {
        hand_over();
    }
    sim_log("reset of shard %u on n%u: %s", shard, victim->id, step->name);
    step->run();
    settle();
    UNTIL((run_for_ms(50), !resets_elect()));
    loss_check_counters();
    counters_allow_loss(false);
    journal_audit(cluster_some_member(), journal_length());
    journal_run(cluster_some_member(), 20);
    settle();
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        cluster_node(id)->may_have_bit_rot = false;
    }
}

uint64_t reset_run_random(void) {
    enum { STEPS_MAX = 4 * STEPS };
    /* The fifth node is a read replica, whose state can be the base of a replay. */
    struct cluster_options options = {
        .n_nodes = 5, .n_initial_members = 4, .n_shards = 2, .replicas = 3, .heartbeat_ms = 100};
    options.request_timeout_ms = kernel_random(2) == 0 ? 1500 : 20000;
    options.trailing_entries = 4 + kernel_random(8);
    loss_start(options);
    settle();
    /* Timing decides whether a step leads to its reset, so it is repeated until it has. */
    unsigned n_steps = 0;
    for (unsigned left = (1U << STEPS) - 1; left != 0;) {
        unsigned i = (unsigned)kernel_random(STEPS);
        uint64_t before = resets_count_elections(steps[i].kind);
        if ((left >> i & 1) != 0) {
            EXPECT(++n_steps <= STEPS_MAX);
            run_step(&steps[i]);
            left &= ~((unsigned)(resets_count_elections(steps[i].kind) > before) << i);
        }
    }
    return counters_stop();
}
