#include "tests/sim/faults/liveness_run.h"

#include "tests/sim/faults/held.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"
#include "tests/sim/workloads/counters.h"

#define SERVED_WITHIN (10 * SIM_S)
#define FAULTS_LAST (25 * SIM_S)

#define EACH_NODE(id) for (unsigned id = 1; (id) <= cluster_options()->n_nodes; (id)++)

static bool is_healing;

static void hang_disk(struct node *node) {
    node->host->disk->faults.holds = true;
}

static void slow_down_disk(struct node *node) {
    node->host->disk->faults.stall = 1;
    node->host->disk->faults.stall_ns = (1 + kernel_random(10)) * SIM_S;
}

static void fill_disk(struct node *node) {
    node->host->disk->capacity = node->host->disk->used;
}

static void hang_state_machine(struct node *node) {
    (kernel_random(2) == 0 ? hold_entries : hold_jobs)(node, true);
}

static void kill_process(struct node *node) {
    node_kill(node, kernel_random(2) == 0);
}

static void freeze(struct node *node) {
    process_pause_later(node->process, 1 + kernel_random(1000), FAULTS_LAST);
}

static void pause_and_repeat(void *data) {
    struct node *node = data;
    if (!is_healing && node->state == NODE_UP) {
        process_pause(node->process, SIM_S + kernel_random(SIM_S));
        kernel_at(kernel_now() + (3 + kernel_random(6)) * SIM_S, NULL, pause_and_repeat, node);
    }
}

static void pause_repeatedly(struct node *node) {
    pause_and_repeat(node);
}

static void lose_packets(struct node *node) {
    EACH_NODE(other) {
        net_path(node->id, other)->drop = net_path(other, node->id)->drop = 0.2;
    }
}

static void cut_some_links(struct node *node) {
    EACH_NODE(other) {
        if (other != node->id && kernel_random(2) == 0) {
            uint64_t directions = 1 + kernel_random(3);
            net_path(node->id, other)->cut |= (directions & 1) != 0;
            net_path(other, node->id)->cut |= (directions & 2) != 0;
        }
    }
}

static const struct lasting_fault {
    const char *name;
    void (*begin)(struct node *node);
    /* If two nodes have such a fault, a node outside the quorum can be the best-connected one. */
    bool affects_links;
} faults[] = {{"a hung disk", hang_disk, false},
              {"a slow disk", slow_down_disk, false},
              {"a full disk", fill_disk, false},
              {"a hung state machine", hang_state_machine, false},
              {"a dead process", kill_process, false},
              {"a frozen process", freeze, false},
              {"repeated pauses", pause_repeatedly, false},
              {"packet loss", lose_packets, true},
              {"cut links", cut_some_links, true}};

enum { FAULT_KINDS = sizeof faults / sizeof faults[0] };

static void begin_fault(struct node *node, const struct lasting_fault *fault,
                        unsigned *node_with_bad_links) {
    while (fault->affects_links && *node_with_bad_links != 0 && *node_with_bad_links != node->id) {
        fault = &faults[kernel_random(FAULT_KINDS)];
    }
    if (node->state == NODE_UP) {
        *node_with_bad_links = fault->affects_links ? node->id : *node_with_bad_links;
        sim_log("n%u has %s from now on", node->id, fault->name);
        cover(fault->name);
        fault->begin(node);
    }
}

static void end_faults(void) {
    is_healing = true;
    EACH_NODE(id) {
        struct node *node = cluster_node(id);
        node->host->disk->faults.holds = false;
        node->host->disk->faults.stall = 0;
        node->host->disk->capacity = 8 * GIB;
        EACH_NODE(other) {
            net_path(id, other)->cut = false;
            net_path(id, other)->drop = 0;
        }
        if (node->state == NODE_DOWN) {
            node_start(node);
        } else {
            hold_jobs(node, false);
            hold_entries(node, false);
        }
    }
}

/* Returns the nodes outside the quorum, as a mask. A leader is always among them, and consecutive
 * seeds give it each kind of fault. */
static uint64_t begin_faults(uint64_t seed) {
    const struct cluster_options *options = cluster_options();
    struct node *leader = leader_of((unsigned)kernel_random(options->n_shards));
    struct node *second = leader;
    unsigned node_with_bad_links = 0;
    if (options->n_nodes == 5 && options->replicas == 0) {
        second = cluster_node(cluster_some_member());
    }
    begin_fault(leader, &faults[seed % FAULT_KINDS], &node_with_bad_links);
    for (int n = (second != leader) + (kernel_random(3) == 0); n > 0; n--) {
        begin_fault(n == 1 ? second : leader, &faults[kernel_random(FAULT_KINDS)],
                    &node_with_bad_links);
    }
    return bit(leader) | bit(second);
}

static struct cluster_options choose_cluster(void) {
    struct cluster_options options = {.n_nodes = kernel_random(3) == 0 ? 5 : 3};
    options.n_shards = 1 + (unsigned)kernel_random(3);
    options.replicas = options.n_nodes == 5 && kernel_random(2) == 0 ? 3 : 0;
    options.rebalance = kernel_random(4) != 0;
    options.heartbeat_ms = 100;
    options.shard_cache = 64 * KIB; /* The memtable fills up within seconds. */
    return options;
}

uint64_t liveness_run_random(uint64_t seed) {
    bootstrap_cluster(choose_cluster());
    settle_levels();
    UNTIL((run_for_ms(100), sim_placement_is_optimal()));
    counters_start();
    counters_add_padding();
    counters_await_progress();
    run_for_ms(kernel_random(8000));

    uint64_t faulty = begin_faults(seed);
    for (uint64_t end = kernel_now() + FAULTS_LAST; kernel_now() < end; run_for_ms(100)) {
        counters_require_service(~faulty, SERVED_WITHIN);
    }

    sim_log("no more faults");
    end_faults();
    counters_await_progress();
    uint64_t n_checked = counters_stop();
    /* A sync that has already begun to stall can last longer than a node may take to stop. */
    EACH_NODE(id) {
        uint64_t until_ns = cluster_node(id)->host->disk->stalled_until_ns;
        run_for_ms(until_ns > kernel_now() ? (until_ns - kernel_now()) / SIM_MS : 0);
    }
    settle_cluster();
    return n_checked;
}
