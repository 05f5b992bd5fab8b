#include "tests/sim/faults/reset_run.h"

#include "node/server/server_internal.h"
#include "tests/sim/checks/idle.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/faults/quorum_loss.h"
#include "tests/sim/faults/reset_steps.h"
#include "tests/sim/workloads/counters.h"
#include "tests/sim/workloads/journal.h"

static void settle(void) {
    loss_write_everywhere();
    UNTIL(sim_placement_is_optimal());
    counters_start();
    counters_await_progress();
}

/* A read replica is rebuilt after the voters, and the cluster settles without it. */
static bool are_all_rebuilt(void) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        const struct server *server = cluster_node(id)->server;
        for (unsigned k = 0; server != NULL && k < shards_count(server->shards); k++) {
            if (shard_is_quarantined(shards_get(server->shards, k))) {
                return false;
            }
        }
    }
    return true;
}

static void run_step(const struct reset_step *step) {
    reset_step_run(step);
    settle();
    UNTIL((run_for_ms(50), !resets_elect()));
    loss_check_counters();
    counters_allow_loss(false);
    journal_audit(cluster_some_member(), journal_length());
    journal_run(cluster_some_member(), 20);
    settle();
    UNTIL(are_all_rebuilt());
    idle_await();
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        cluster_node(id)->may_have_bit_rot = false;
    }
}

/* Timing decides whether a step leads to its reset, so the step is repeated until it has. */
static void run_until_elected(const struct reset_step *step) {
    enum { ATTEMPTS_MAX = 12 };
    uint64_t before = resets_count_elections(step->kind);
    for (unsigned i = 0; resets_count_elections(step->kind) == before; i++) {
        EXPECT(i < ATTEMPTS_MAX);
        run_step(step);
    }
}

uint64_t reset_run_random(void) {
    /* The fifth node is a read replica, whose state can be the base of a replay. */
    struct cluster_options options = {
        .n_nodes = 5, .n_initial_members = 4, .n_shards = 2, .replicas = 3, .heartbeat_ms = 100};
    options.request_timeout_ms = kernel_random(2) == 0 ? 1500 : 20000;
    options.trailing_entries = 4 + kernel_random(8);
    options.snapshot_log_bytes = 64 * KIB;
    loss_start(options);
    settle();
    for (unsigned left = (1U << RESET_STEPS) - 1; left != 0;) {
        unsigned i = (unsigned)kernel_random(RESET_STEPS);
        if ((left >> i & 1) != 0) {
            (reset_steps[i].kind == RESET_KINDS ? run_step : run_until_elected)(&reset_steps[i]);
            left &= ~(1U << i);
        }
    }
    return counters_stop();
}
