#include "tests/sim/faults/held.h"

#include <string.h>

#include "node/server/server_internal.h"
#include "tests/sim/faults/triggers.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/scenario.h"

static struct held {
    struct list_node jobs;
    uint64_t starts; /* the node's start count, to detect jobs of an earlier process */
    bool is_held;
    bool is_releasing; /* The node's event loop has yet to run release(). */
    job_filter_fn selects;
    unsigned failing_job_kinds;
    bool feigns_long_job;
    bool holds_flush;
    struct job *flush;             /* the flush whose completion is delayed */
    void (*done)(struct job *job); /* its original callback */
    uint64_t compacts_after_ns;
    unsigned flushes[SIM_SHARDS]; /* since the delay began */
} all[SIM_NODES + 1];

static message_drop_filter_fn is_lost;
static uint64_t compaction_delay_ns;

void lose_messages(message_drop_filter_fn wanted) {
    is_lost = wanted;
}

bool message_is_lost(unsigned from, unsigned to, const struct peer_message *message) {
    return is_lost != NULL && is_lost(from, to, message);
}

/* --- jobs ------------------------------------------------------------------------------------- */

void __real_workers_submit(struct workers *workers, struct job *job);
void __wrap_workers_submit(struct workers *workers, struct job *job);

static struct held *held_of(const struct node *node) {
    struct held *held = &all[node->id];
    if (held->starts != node->starts) {
        *held = (struct held){.starts = node->starts};
        list_init(&held->jobs);
    }
    return held;
}

static void end_job(void *data) {
    struct job *job = data;
    job->done(job);
}

static void end_flush(struct job *job) {
    struct held *held = held_of(process_current()->node);
    if (held->holds_flush) {
        held->flush = job;
    } else {
        held->done(job);
    }
}

bool hold_flush(struct node *node, bool is_held) {
    struct held *held = held_of(node);
    struct job *job = held->flush;
    held->holds_flush = is_held;
    if (!is_held && job != NULL) {
        job->done = held->done;
        held->flush = NULL;
        uv_loop_signal(node->process, end_job, job);
    }
    return job != NULL;
}

/* A job must not overtake those that await their release, which a paused process can delay. */
static bool is_held(const struct held *held, const struct job *job) {
    return held->is_held || (held->is_releasing && !list_empty(&held->jobs)) ||
           (held->selects != NULL && held->selects(job));
}

void delay_compactions_after_splits(uint64_t ns) {
    compaction_delay_ns = ns;
}

/* The delay ends early for a shard that would otherwise reach its limit of sorted runs. */
static bool is_delayed_compaction(struct held *held, const struct job *job) {
    enum { FLUSHES_MAX = 32 };
    if (job->kind == JOB_MAKE_CHILD && kernel_now() >= held->compacts_after_ns) {
        held->compacts_after_ns = kernel_now() + compaction_delay_ns;
        memset(held->flushes, 0, sizeof held->flushes);
    }
    if (kernel_now() >= held->compacts_after_ns) {
        return false;
    }
    held->flushes[job->shard] += job->kind == JOB_WRITE_FLUSH;
    return job->kind == JOB_COMPACT && held->flushes[job->shard] < FLUSHES_MAX;
}

void feign_long_job(struct node *node, bool is_running) {
    held_of(node)->feigns_long_job = is_running;
}

unsigned __wrap_workers_long_steps(const struct workers *workers, unsigned shard);

/* The linker calls this instead of workers_long_steps(), because simulated jobs take no time. */
unsigned __wrap_workers_long_steps(const struct workers *workers, unsigned shard) {
    const struct node *node = process_current()->node;
    (void)workers;
    (void)shard;
    return node != NULL && held_of(node)->feigns_long_job
               ? (unsigned)(kernel_now() / SIM_MS / WORKER_LONG_STEP_MS)
               : 0;
}

/* The linker calls this instead of workers_submit(). */
void __wrap_workers_submit(struct workers *workers, struct job *job) {
    struct process *process = process_current();
    if (process->node == NULL) {
        __real_workers_submit(workers, job);
        return;
    }
    struct held *held = held_of(process->node);
    triggers_on_job(process->node, job);
    if (job->kind == JOB_WRITE_FLUSH || job->kind == JOB_SAVE_MANIFEST) {
        cover(job->kind == JOB_WRITE_FLUSH ? "commits beside the state machine"
                                           : "steps of merges");
    }
    if (held->holds_flush && job->kind == JOB_WRITE_FLUSH) {
        held->done = job->done;
        job->done = end_flush;
    }
    if ((held->failing_job_kinds >> job->kind & 1) != 0) {
        job->code = error_set(&job->error, ERROR_NOSPACE, "as the scenario wants");
        job->state = shards_get(process->node->server->shards, job->shard)->state;
        uv_loop_signal(process, end_job, job);
    } else if (is_delayed_compaction(held, job)) {
        uv_loop_signal(process, end_job, job); /* It reports that there is nothing to compact. */
    } else if (is_held(held, job)) {
        list_push(&held->jobs, &job->link);
    } else {
        __real_workers_submit(workers, job);
    }
}

static void release(void *data) {
    struct node *node = data;
    struct held *held = held_of(node);
    struct list_node jobs;
    held->is_releasing = false;
    list_init(&jobs);
    list_splice_tail(&jobs, &held->jobs);
    while (!list_empty(&jobs)) {
        struct job *job = LIST_ENTRY(list_first(&jobs), struct job, link);
        list_remove(&job->link);
        __wrap_workers_submit(shards_workers(node->server->shards), job);
    }
}

static void schedule_release(struct node *node) {
    held_of(node)->is_releasing = true;
    uv_loop_signal(node->process, release, node);
}

void hold_jobs(struct node *node, bool held) {
    held_of(node)->is_held = held;
    schedule_release(node);
}

void hold_selected_jobs(struct node *node, job_filter_fn selects) {
    held_of(node)->selects = selects;
    schedule_release(node);
}

static bool applies_entries(const struct job *job) {
    return job->kind == JOB_APPLY;
}

void hold_entries(struct node *node, bool held) {
    hold_selected_jobs(node, held ? applies_entries : NULL);
}

void fail_jobs(struct node *node, unsigned kinds) {
    held_of(node)->failing_job_kinds = kinds;
}

/* --- disks ------------------------------------------------------------------------------------ */

void fill_disks(bool full) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        struct disk *disk = host_get(id)->disk;
        disk->capacity = disk->used + (full ? cluster_node(id)->config.min_free_disk / 4 * 3 : GIB);
    }
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        UNTIL(disk_usage(cluster_node(id)->server->disk)->is_low == full);
    }
    run_for_ms(1000); /* Let the peers learn of it. */
}
