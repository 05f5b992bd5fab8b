#include "tests/sim/run.h"

#include <stdio.h>

#include "base/assert.h"
#include "chaos/check/history.h"
#include "node/replica/cluster_time.h"
#include "tests/sim/checks/idle.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/disaster.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/liveness_run.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/faults/pressure.h"
#include "tests/sim/faults/quorum_loss.h"
#include "tests/sim/faults/reset_run.h"
#include "tests/sim/faults/rot.h"
#include "tests/sim/faults/shard_flips.h"
#include "tests/sim/faults/triggers.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/platform/vfs.h"
#include "tests/sim/thresholds.h"
#include "tests/sim/workloads/abandoned_sessions.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/workloads/workloads.h"

/* Liveness deadlines, which apply after all faults have ended. */
#define HEALTHY_WITHIN (180 * SIM_S)
#define CONVERGED_WITHIN (60 * SIM_S)
#define ANSWERED_WITHIN (40 * SIM_S)
#define PROGRESS_WITHIN (60 * SIM_S)
#define PROGRESS_STEP (3 * SIM_S)
#define PATIENT_TIMEOUT (15 * SIM_S)
#define STOPPED_WITHIN (30 * SIM_S)

static uint64_t pick(struct prng *prng, const uint64_t *choices, unsigned n) {
    return choices[prng_below(prng, n)];
}

#define PICK(prng, ...)                                                                            \
    pick((prng), (const uint64_t[]){__VA_ARGS__},                                                  \
         sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

/* Sets each bit with a probability of 1/4. */
static uint64_t random_sparse_mask(struct prng *prng) {
    uint64_t bits = prng_next(prng);
    return bits & prng_next(prng);
}

struct plan {
    struct cluster_options cluster;
    struct client_options clients;
    struct workload_options workloads;
    uint64_t faults;
    uint64_t fault_mean_ns;
    uint64_t chaos_ns;
    unsigned n_splits;
    double drift;
};

static struct workload_options plan_workloads(uint64_t seed, const struct client_options *clients) {
    struct prng prng;
    prng_seed(&prng, seed ^ 0x776f726b);
    struct workload_options options = {.bank = prng_below(&prng, 3) == 0,
                                       .quota = prng_below(&prng, 3) == 0,
                                       .scan = prng_below(&prng, 4) == 0,
                                       .feed = prng_below(&prng, 3) == 0,
                                       .think_ns = clients->think_ns,
                                       .reply_timeout_ns = clients->reply_timeout_ns};
    options.tokens = prng_below(&prng, 4) == 0;
    options.collections = prng_below(&prng, 2) == 0;
    options.waiters = prng_below(&prng, 4) == 0;
    options.caches = prng_below(&prng, 4) == 0;
    options.generated = prng_below(&prng, 3) == 0;
    options.ordered = prng_below(&prng, 3) == 0;
    return options;
}

/* In some seeds the membership changes, and some nodes join later. */
static void plan_members(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    const uint64_t bit = (uint64_t)1 << FAULT_MEMBERS;
    struct prng prng;
    prng_seed(&prng, seed ^ 0x6d656d62);
    plan->cluster.n_initial_members = plan->cluster.n_nodes;
    plan->faults &= ~bit;
    if (prng_below(&prng, 3) != 0 || (limits->faults_off & bit) != 0) {
        return;
    }
    if (plan->cluster.n_nodes == 1 && limits->nodes == 0) {
        plan->cluster.n_nodes = 2;
    }
    plan->faults |= bit;
    plan->cluster.n_initial_members = 1 + (unsigned)prng_below(&prng, plan->cluster.n_nodes);
}

/* In some seeds the cluster is upgraded. */
static void plan_upgrades(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    const uint64_t bit = (uint64_t)1 << FAULT_UPGRADE;
    struct prng prng;
    prng_seed(&prng, seed ^ 0x75706772);
    plan->cluster.upgrades = prng_below(&prng, 3) == 0 && (limits->faults_off & bit) == 0;
    plan->faults = plan->cluster.upgrades ? plan->faults | bit : plan->faults & ~bit;
}

/* Some seeds use `replicas = 3`. Moves take seconds, so those runs are longer. */
static void plan_placement(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    const uint64_t bit = (uint64_t)1 << FAULT_PLACES;
    struct prng prng;
    prng_seed(&prng, seed ^ 0x706c6163);
    plan->faults &= ~bit;
    if ((prng_below(&prng, 5) != 0 && !limits->is_placed) || (limits->faults_off & bit) != 0) {
        return;
    }
    plan->faults |= bit;
    plan->cluster.replicas = 3;
    plan->cluster.n_nodes =
        limits->nodes > 0 ? limits->nodes : (unsigned)PICK(&prng, 4, 4, 5, 5, 6, 7);
    plan->cluster.n_shards =
        limits->shards > 0 ? limits->shards : (unsigned)PICK(&prng, 2, 3, 3, 4);
    plan->cluster.n_zones = (unsigned)PICK(&prng, 0, 0, 2, 3, 3);
    plan->cluster.repair_after_ms = PICK(&prng, 1000, 3000, 3000);
    plan->clients.think_ns = PICK(&prng, 20 * SIM_MS, 40 * SIM_MS, 80 * SIM_MS);
    plan->clients.n_projects = plan->clients.n_projects < 3 ? 3 : plan->clients.n_projects;
    plan->chaos_ns = PICK(&prng, 10, 20, 30) * SIM_S;
    plan->fault_mean_ns = PICK(&prng, 300 * SIM_MS, SIM_S, SIM_S, 2 * SIM_S);
}

/* In some seeds an operator splits shards. Half of these also have automatic splits. */
static void plan_splits(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    const uint64_t bit = (uint64_t)1 << FAULT_SPLITS;
    struct prng prng;
    prng_seed(&prng, seed ^ 0x73706c69);
    plan->faults &= ~bit;
    if ((prng_below(&prng, 3) != 0 && !limits->has_splits) || (limits->faults_off & bit) != 0) {
        return;
    }
    plan->faults |= bit;
    plan->n_splits = (unsigned)PICK(&prng, 1, 2, 3, 4);
    plan->clients.keeps_sessions = true;
    /* On the previous release, most of the run would pass without a split. */
    if (prng_below(&prng, 4) != 0) {
        plan->cluster.upgrades = false;
        plan->faults &= ~((uint64_t)1 << FAULT_UPGRADE);
    }
    if (prng_below(&prng, 2) == 0) {
        plan->cluster.split_size = PICK(&prng, 0, 100, 100, 2000);
        plan->cluster.split_load = PICK(&prng, 0, 20);
        plan->cluster.split_after_ms = PICK(&prng, 500, 2000);
    }
}

static bool has_fault(const struct plan *plan, enum fault fault) {
    return (plan->faults >> fault & 1) != 0;
}

static void plan_storage(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    struct prng prng;
    prng_seed(&prng, seed ^ 0x73746f72);
    plan->faults |= (PICK(&prng, 0, 1, 1, 1) | limits->has_pressure) << FAULT_THRESHOLDS;
    plan->faults |= (uint64_t)1 << FAULT_FILE_SYSTEM | (uint64_t)1 << FAULT_SHARD_FLIP |
                    (uint64_t)1 << FAULT_DISASTER;
    plan->faults |= (uint64_t)(prng_below(&prng, 4) == 0 || limits->has_rot) << FAULT_ROT;
    plan->faults |= (uint64_t)(seed % 3 != 0) << FAULT_ELECT_RESET;
    plan->faults &= ~limits->faults_off;
    if (has_fault(plan, FAULT_ROT)) {
        plan->cluster.scrub_interval_ms = PICK(&prng, 1000, 4000);
    }
    /* Without trailing entries every entry is flushed alone, and no flush reaches a threshold. */
    if (has_fault(plan, FAULT_THRESHOLDS) && plan->cluster.trailing_entries == 0) {
        plan->cluster.trailing_entries = 2;
    }
}

/* In some seeds resources run short, and additional clients compete for them. */
static void plan_pressure(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    struct prng prng;
    prng_seed(&prng, seed ^ 0x70726573);
    if (prng_below(&prng, 4) == 0 || limits->has_pressure) {
        plan->faults |= (uint64_t)1 << FAULT_PRESSURE & ~limits->faults_off;
    }
    plan->workloads.bulk = plan->workloads.full_queues = has_fault(plan, FAULT_PRESSURE);
}

/* Each of these faults delays some requests by seconds, so the run needs time and a short log. */
static void plan_triggers(uint64_t seed, struct plan *plan, const struct run_limits *limits) {
    struct prng prng;
    prng_seed(&prng, seed ^ 0x74726967);
    if (prng_below(&prng, 4) == 0 || limits->has_triggers) {
        plan->faults |= (uint64_t)1 << FAULT_TRIGGERS & ~limits->faults_off;
    }
    if (has_fault(plan, FAULT_TRIGGERS)) {
        plan->workloads.pipelines = true;
        plan->cluster.request_timeout_ms = 5000;
        plan->cluster.trailing_entries = 8;
        plan->workloads.think_ns = plan->clients.think_ns = 20 * SIM_MS;
    }
}

static void vary_file_systems(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        host_get(i)->disk->can_punch_holes = kernel_random(4) != 0;
        host_get(i)->disk->lacks_links = kernel_random(8) == 0;
    }
}

/* Picks a cache that holds no rows, evicts constantly, or is large enough. */
static uint64_t pick_cache(uint64_t seed) {
    struct prng prng;
    prng_seed(&prng, seed ^ 0x726f7773);
    return PICK(&prng, 64 * KIB, 128 * KIB, 128 * KIB, 256 * KIB, 4 * MIB);
}

static struct plan make_plan(uint64_t seed, const struct run_limits *limits) {
    struct prng prng;
    struct plan plan = {0};
    prng_seed(&prng, seed ^ 0x706c616e);
    plan.cluster =
        (struct cluster_options){.n_nodes = (unsigned)PICK(&prng, 1, 3, 3, 3, 3, 3, 2, 4, 5, 5, 7),
                                 .n_shards = (unsigned)PICK(&prng, 1, 1, 2, 3),
                                 .heartbeat_ms = PICK(&prng, 20, 50, 50, 100),
                                 .snapshot_log_bytes = PICK(&prng, 65536, 65536, 262144, 1048576),
                                 .trailing_entries = PICK(&prng, 0, 0, 8, 64, 4096),
                                 .log_cache = PICK(&prng, 65536, 65536, 1048576),
                                 .shard_window = PICK(&prng, 64, 256, 1024, 65536),
                                 .workers = (unsigned)PICK(&prng, 1, 2),
                                 .rebalance = prng_below(&prng, 2) == 0,
                                 .request_timeout_ms = PICK(&prng, 1000, 5000, 5000),
                                 .default_quota = PICK(&prng, 1 << 30, 1 << 30, 300000)};
    plan.cluster.shard_cache = pick_cache(seed);
    plan.cluster.election_ms = plan.cluster.heartbeat_ms * PICK(&prng, 5, 10);
    plan.drift = (double)PICK(&prng, 0, 1, 10) / 10000;
    plan.clients = (struct client_options){
        .n_model_clients = (unsigned)PICK(&prng, 2, 4, 6, 10),
        .n_key_owner_clients = (unsigned)PICK(&prng, 1, 2, 4),
        .n_projects = (unsigned)PICK(&prng, 1, 2, 3),
        .think_ns = PICK(&prng, 2 * SIM_MS, 10 * SIM_MS, 10 * SIM_MS, 40 * SIM_MS),
        .reply_timeout_ns = PICK(&prng, 300 * SIM_MS, SIM_S, 4 * SIM_S, PATIENT_TIMEOUT),
        .depth = (unsigned)PICK(&prng, 1, 1, 2, 4),
        .ops_per_history_check = (unsigned)PICK(&prng, 60, 150, 300),
        .large_bytes = (uint32_t)PICK(&prng, 100, 5000, 60000, 200000),
        .multi_key = (double)PICK(&prng, 0, 1, 2) / 2,
        .idempotent_share = (double)PICK(&prng, 0, 1, 2) / 2,
        .expiry = (double)PICK(&prng, 0, 1, 5) / 10,
        .drift = plan.drift + 0.0001 + 1.0 / CLUSTER_TIME_SLEW,
        .kinds = ~random_sparse_mask(&prng) | (uint64_t)1 << OP_SET | (uint64_t)1 << OP_GET};
    /* Large runs cost much and find few additional bugs, so they get less load. */
    if (plan.cluster.n_nodes > 3 || plan.clients.n_model_clients > 4) {
        plan.clients.think_ns =
            plan.clients.think_ns < 10 * SIM_MS ? 10 * SIM_MS : plan.clients.think_ns;
    }
    /* A history with many concurrent operations on one project is too expensive to check. */
    while (plan.clients.n_model_clients * plan.clients.depth > 8 * plan.clients.n_projects) {
        if (plan.clients.depth > 1) {
            plan.clients.depth /= 2;
        } else {
            plan.clients.n_projects++;
        }
    }
    plan.faults = random_sparse_mask(&prng);
    if (prng_below(&prng, 8) == 0) {
        plan.faults |= prng_next(&prng);
    }
    plan.faults &= NEMESIS_FAULTS & ~limits->faults_off;
    plan.fault_mean_ns = PICK(&prng, 100 * SIM_MS, 300 * SIM_MS, SIM_S, 2 * SIM_S);
    plan.chaos_ns =
        PICK(&prng, 3, 6, 6, 10, 10, 20, 40) * SIM_S / (plan.cluster.n_nodes > 3 ? 2 : 1);
    /* A paused leader briefly acts as the leader when it resumes. */
    uint64_t holds_back = (uint64_t)1 << FAULT_PAUSE;
    if (prng_below(&prng, 4) == 0) {
        plan.faults &= ~holds_back;
    }
    plan.faults |= limits->has_pauses ? holds_back & ~limits->faults_off : 0;
    plan.clients.stale_slack_ns = (plan.faults & holds_back) != 0
                                      ? 3600 * SIM_S
                                      : 2 * plan.cluster.election_ms * SIM_MS + 50 * SIM_MS;
    if (limits->nodes > 0) {
        plan.cluster.n_nodes = limits->nodes;
    }
    if (limits->shards > 0) {
        plan.cluster.n_shards = limits->shards;
    }
    if (limits->clients > 0) {
        plan.clients.n_model_clients = limits->clients;
        plan.clients.n_key_owner_clients = 1;
    }
    plan_placement(seed, &plan, limits);
    plan_members(seed, &plan, limits);
    plan_upgrades(seed, &plan, limits);
    plan_splits(seed, &plan, limits);
    plan_storage(seed, &plan, limits);
    plan.workloads = plan_workloads(seed, &plan.clients);
    plan_pressure(seed, &plan, limits);
    plan_triggers(seed, &plan, limits);
    plan.clients.collections = plan.workloads.collections ? 0.5 : 0;
    plan.cluster.auth = plan.workloads.tokens;
    if (limits->seconds > 0) {
        plan.chaos_ns = limits->seconds * SIM_S;
    }
    return plan;
}

static void describe(uint64_t seed, const struct plan *plan) {
    char faults[400] = "";
    size_t n = 0;
    for (unsigned i = 0; i < FAULTS; i++) {
        if ((plan->faults >> i & 1) != 0 && n < sizeof faults) {
            n += (size_t)snprintf(faults + n, sizeof faults - n, " %s", fault_name((enum fault)i));
        }
    }
    sim_log("seed %llu: %u of %u nodes, %u shards, %u+%u clients, %llu s, faults every %llu ms:%s",
            (unsigned long long)seed, plan->cluster.n_initial_members, plan->cluster.n_nodes,
            plan->cluster.n_shards, plan->clients.n_model_clients,
            plan->clients.n_key_owner_clients, (unsigned long long)(plan->chaos_ns / SIM_S),
            (unsigned long long)(plan->fault_mean_ns / SIM_MS), faults);
}

static void run_for(uint64_t ns) {
    kernel_run_until(kernel_now() + ns);
}

/* Runs until `condition` holds; false when it does not within `ns`. */
static bool run_until(bool (*condition)(void), uint64_t ns) {
    uint64_t until = kernel_now() + ns;
    while (!condition()) {
        if (kernel_now() >= until) {
            return false;
        }
        run_for(20 * SIM_MS);
    }
    return true;
}

static char reason[200];

static bool is_healthy(void) {
    if (nemesis_is_replacing()) {
        snprintf(reason, sizeof reason, "a node is being replaced, added or removed");
        return false;
    }
    if (!upgrades_are_done()) {
        snprintf(reason, sizeof reason, "the new feature level is not used");
        return false;
    }
    return cluster_is_healthy(reason, sizeof reason);
}

static bool is_healed(void) {
    if (is_healthy() && rot_is_present()) {
        snprintf(reason, sizeof reason, "a corrupt replica is not rebuilt");
        return false;
    }
    if (is_healthy() && !splits_are_done()) {
        snprintf(reason, sizeof reason, "a split does not end");
        return false;
    }
    if (is_healthy() && !sim_placement_is_optimal()) {
        snprintf(reason, sizeof reason, "shards are not where they should be");
        return false;
    }
    return is_healthy();
}

static bool all_down(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (cluster_node(i)->state != NODE_DOWN) {
            return false;
        }
    }
    return true;
}

/* Names a client without progress, or returns NULL. */
static const char *find_stalled(bool resets) {
    const char *project = workloads_find_stalled(resets);
    return clients_min_progress(resets) == 0 ? "the linearizability model" : project;
}

static bool all_idle(void) {
    return clients_are_idle() && workloads_are_idle();
}

/* All clients must complete an operation within the same step. If all requests count as costly,
 * they can be throttled for longer than a step, so each client may do so in a different one.
 * Clients must also wait for their replies then, because the writes that they abandon still run,
 * and would keep their project throttled. */
static void expect_progress(void) {
    bool needs_same_step = !thresholds_throttle_all();
    if (thresholds_throttle_all()) {
        clients_set_reply_timeout(PATIENT_TIMEOUT);
        workloads_set_reply_timeout(PATIENT_TIMEOUT);
    }
    uint64_t until = kernel_now() + PROGRESS_WITHIN;
    (void)find_stalled(true);
    run_for(PROGRESS_STEP);
    const char *stalled = find_stalled(needs_same_step);
    while (stalled != NULL) {
        if (kernel_now() >= until) {
            sim_fail("LIVENESS a client of %s makes no progress although nothing is broken",
                     stalled);
        }
        run_for(PROGRESS_STEP);
        stalled = find_stalled(needs_same_step);
    }
}

static void stop_and_verify(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        node_stop(cluster_node(i));
    }
    if (!run_until(all_down, STOPPED_WITHIN)) {
        sim_fail("LIVENESS a node does not stop");
    }
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (!cluster_node(i)->member) {
            continue;
        }
        if (!cluster_node(i)->clean_stop) {
            sim_fail("STOP node %u did not end in order", i);
        }
        cluster_verify_files(cluster_node(i));
    }
    run_for(20 * SIM_S);
}

static struct run_result finish_special_run(uint64_t operations) {
    idle_await();
    stop_and_verify();
    return (struct run_result){.simulated_ns = kernel_now(),
                               .events = kernel_events(),
                               .operations = operations,
                               .checked = operations,
                               .digest = kernel_digest()};
}

struct run_result run_seed(uint64_t seed, const struct run_limits *limits) {
    struct plan plan = make_plan(seed, limits);
    memory_install();
    kernel_start(seed);
    vfs_install();
    net_start();
    if (limits->checks_liveness) {
        return finish_special_run(liveness_run_random(seed));
    }
    if (limits->loses_quorums || limits->resets_replicas) {
        return finish_special_run(limits->loses_quorums ? loss_run_random() : reset_run_random());
    }
    describe(seed, &plan);
    for (unsigned i = 1; i < SIM_HOSTS; i++) {
        host_get(i)->drift = plan.drift * ((double)kernel_random(2001) - 1000) / 1000;
        host_get(i)->wall_offset_ms = kernel_random(1000);
    }
    if (has_fault(&plan, FAULT_THRESHOLDS)) {
        if (limits->has_pressure) {
            thresholds_minimize_sizes();
        } else {
            thresholds_randomize(seed);
        }
        delay_compactions_after_splits(kernel_random(4) * 10 * SIM_S);
    }
    cluster_start(&plan.cluster);
    if (has_fault(&plan, FAULT_FILE_SYSTEM)) {
        vary_file_systems();
    }
    if (!run_until(is_healthy, 60 * SIM_S)) {
        sim_fail("LIVENESS the cluster does not start: %s", reason);
    }
    sim_log("the cluster is up");
    clients_start(&plan.clients);
    workloads_start(&plan.workloads);
    nemesis_start(plan.faults, plan.fault_mean_ns);
    if (plan.n_splits > 0) {
        splitter_start(plan.n_splits, plan.chaos_ns / (2 * plan.n_splits + 4));
    }
    if (has_fault(&plan, FAULT_DISASTER)) {
        disaster_prepare(plan.chaos_ns);
    }
    if (has_fault(&plan, FAULT_ROT)) {
        rot_start(plan.chaos_ns);
    }
    if (has_fault(&plan, FAULT_PRESSURE)) {
        pressure_start(plan.chaos_ns);
    }
    if (has_fault(&plan, FAULT_TRIGGERS)) {
        triggers_start(plan.chaos_ns);
    }
    run_for(plan.chaos_ns);
    splitter_stop();
    nemesis_heal();
    abandoned_sessions_end_faults();
    sim_log("no more faults");
    if (!run_until(is_healed, HEALTHY_WITHIN)) {
        sim_fail("LIVENESS the cluster does not recover: %s", reason);
    }
    sim_log("the cluster is healthy");
    expect_progress();
    run_for(3 * SIM_S); /* longer than any time to live */
    clients_expect_expiry();
    run_for(2 * SIM_S);
    clients_stop();
    workloads_stop();
    if (!run_until(all_idle, ANSWERED_WITHIN)) {
        sim_fail("LIVENESS operations stay without an answer");
    }
    clients_finish();
    workloads_finish();
    if (!run_until(cluster_has_converged, CONVERGED_WITHIN)) {
        sim_fail("LIVENESS replicas do not catch up");
    }
    idle_await();
    nemesis_end();
    disaster_note_versions();
    stop_and_verify();
    if (has_fault(&plan, FAULT_SHARD_FLIP)) {
        shard_flips_check(cluster_node(cluster_some_member()));
    }
    if (disaster_rebuild()) {
        stop_and_verify();
    }
    return (struct run_result){.simulated_ns = kernel_now(),
                               .events = kernel_events(),
                               .operations = clients_operations() + workloads_operations(),
                               .checked = clients_checked(),
                               .unchecked = clients_unchecked(),
                               .invariants = invariants_checked(),
                               .digest = kernel_digest()};
}
