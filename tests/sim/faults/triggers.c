#include "tests/sim/faults/triggers.h"

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "raft/core/messages.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/job_failures.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/platform/uv.h"

enum { KINDS = 256, GAP_MS = 150 };

static uint64_t until_ns;
static uint64_t next_ns;
static uint64_t starved_until_ns[SIM_NODES + 1];
static uint64_t lossy_until_ns[SIM_NODES + 1]; /* The node misses only some replies. */

static struct trigger {
    unsigned node;
    unsigned peer;
    unsigned shard;
} pending;

/* The node's requests still arrive, but it learns nothing of their outcome. A full send queue drops
 * the same messages. */
static bool is_starved(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    if (kernel_now() >= until_ns || to > SIM_NODES) {
        return false;
    }
    if (message->type == PEER_MESSAGE_REPLY && kernel_now() < lossy_until_ns[to]) {
        return kernel_random(8) == 0;
    }
    return kernel_now() < starved_until_ns[to] &&
           (message->type == PEER_MESSAGE_APPEND || message->type == PEER_MESSAGE_REPLY);
}

static void truncate_logs(void *data) {
    const struct server *server = ((struct node *)data)->server;
    for (unsigned k = 0;
         server != NULL && server->local.is_started && k < shards_count(server->shards); k++) {
        shard_flush(shards_get(server->shards, k));
    }
}

/* The starved node will then need a snapshot. */
static void truncate_all_logs(void *data) {
    (void)data;
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        if (cluster_node(id)->server != NULL) {
            uv_loop_signal(cluster_node(id)->process, truncate_logs, cluster_node(id));
        }
    }
}

static void starve(unsigned node) {
    uint64_t ns = kernel_random(3 * cluster_options()->election_ms) * SIM_MS;
    starved_until_ns[node] = kernel_now() + ns;
    kernel_at(kernel_now() + ns * 7 / 8, NULL, truncate_all_logs, NULL);
}

static void inject(void *data) {
    const struct trigger *trigger = data;
    uint64_t choice = kernel_random(13);
    if (kernel_now() >= until_ns) {
        return;
    }
    sim_log("n%u triggers fault %u in shard %u", trigger->node, (unsigned)choice, trigger->shard);
    cover("faults at rare moments");
    if (choice < 2) {
        (void)cluster_transfer(trigger->shard, cluster_some_member());
    } else if (choice < 4) {
        (void)net_reset_some(trigger->node, trigger->peer);
        (void)net_reset_some(trigger->peer, trigger->node);
    } else if (choice < 7) {
        starve(choice == 4 ? trigger->node : choice == 5 ? trigger->peer : cluster_some_member());
    } else if (choice < 9) {
        nemesis_stall_disk(cluster_node(trigger->node), 50 * SIM_MS);
        nemesis_stall_disk(cluster_node(trigger->peer), 50 * SIM_MS);
    } else if (choice < 12) {
        lossy_until_ns[cluster_some_member()] = kernel_now() + kernel_random(2 * SIM_S);
    } else {
        nemesis_keep_down(cluster_node(trigger->node), kernel_random(200 * SIM_MS));
    }
}

/* Each fault lowers the counts of the other kinds, so that faults continue throughout a run. */
static void on_event(unsigned kind, struct trigger trigger) {
    static uint32_t counts[2 * KINDS];
    if (kernel_now() >= until_ns || kernel_random(2 + 8 * counts[kind]++) != 0 ||
        kernel_now() < next_ns) {
        return;
    }
    for (unsigned i = 0; i < 2 * KINDS; i++) {
        counts[i] -= i != kind ? (counts[i] + 7) / 8 : 0;
    }
    pending = trigger;
    pending.peer = trigger.peer != 0 ? trigger.peer : cluster_some_member();
    next_ns = kernel_now() + GAP_MS * SIM_MS;
    kernel_at(kernel_now() + kernel_delay(200 * SIM_US), NULL, inject, &pending);
    if (kernel_random(2) == 0) { /* The second fault meets the recovery from the first. */
        kernel_at(kernel_now() + kernel_random(GAP_MS * SIM_MS), NULL, inject, &pending);
    }
}

/* A slow thread pool stretches snapshots, flushes and reads of the log, so that they overlap. */
static void vary_thread_pools(void *data) {
    bool is_on = kernel_now() < until_ns;
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        uv_faults_of(host_get(id))->work_delay_ns =
            is_on && kernel_random(3) == 0 ? SIM_MS << kernel_random(8) : 0;
    }
    if (is_on) {
        kernel_at(kernel_now() + SIM_S, NULL, vary_thread_pools, data);
    }
}

void triggers_start(uint64_t duration_ns) {
    until_ns = kernel_now() + duration_ns;
    lose_messages(is_starved);
    vary_thread_pools(NULL);
}

void triggers_on_job(const struct node *node, const struct job *job) {
    static uint32_t counts[KINDS];
    if (kernel_now() < until_ns && job_may_fail_with(job->kind, ERROR_NOSPACE) &&
        kernel_random(4 + 4 * counts[job->kind]++) == 0) {
        job_failure_plan(node->id, job->shard, job->kind, ERROR_NOSPACE);
    }
    on_event(KINDS + job->kind, (struct trigger){.node = node->id, .shard = job->shard});
}

void triggers_on_message(unsigned from, unsigned to, const struct peer_message *message) {
    on_event(message->type, (struct trigger){from, to, message->group});
}
