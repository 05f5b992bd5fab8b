#include "node/cluster/recovery/executor.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/checked.h"
#include "base/mem.h"
#include "node/cluster/heal/healer.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/process/release.h"
#include "os/files.h"

enum { REQUEST_INTERVAL_MS = 500, BUILD_CACHE_BYTES = 16 << 20 };

enum task_state { TASK_WAITING, TASK_BUILDING, TASK_BUILT, TASK_RUNNING, TASK_DONE, TASK_FAILED };

struct task {
    struct executor *executor;
    struct recovery_step step;
    enum task_state state;
    struct recovery_point point;
    uint64_t requested_ms;
    bool needs_base;           /* The replica has yet to replay its log on top of an intact copy. */
    struct machine_state base; /* of the staged copy that serves as that base */
    char *path;                /* of the snapshot that is built from a staged copy */
    struct error error;        /* of that build */
};

struct executor {
    struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct log_scanner *scanner;
    bool is_building; /* one snapshot at a time, because flushes need the thread pool too */
    struct error failure;
    unsigned n_tasks;
    struct task *tasks;
};

struct executor *executor_new(struct local_node *local, struct shards *shards,
                              struct registry *registry, const struct log_scanner *scanner) {
    struct executor *executor = mem_zalloc(1, sizeof *executor);
    executor->local = local;
    executor->shards = shards;
    executor->registry = registry;
    executor->scanner = scanner;
    return executor;
}

static void free_tasks(struct executor *executor) {
    for (unsigned i = 0; i < executor->n_tasks; i++) {
        buffer_free(&executor->tasks[i].point.config);
        slot_map_free(&executor->tasks[i].point.slots);
        mem_free(executor->tasks[i].path);
    }
    mem_free(executor->tasks);
    executor->tasks = NULL;
    executor->n_tasks = 0;
}

void executor_free(struct executor *executor) {
    free_tasks(executor);
    mem_free(executor);
}

bool executor_is_working(const struct executor *executor) {
    return executor->n_tasks > 0;
}

const char *executor_failure(const struct executor *executor) {
    return executor->failure.message;
}

static void set_state(struct task *task, enum task_state state) {
    static const unsigned successors[] = {
        [TASK_WAITING] = 1 << TASK_BUILDING | 1 << TASK_RUNNING | 1 << TASK_FAILED,
        [TASK_BUILDING] = 1 << TASK_BUILT | 1 << TASK_FAILED,
        [TASK_BUILT] = 1 << TASK_RUNNING,
        /* A replica that has replayed its log runs again, as the source of the recovery. */
        [TASK_RUNNING] = 1 << TASK_RUNNING | 1 << TASK_DONE | 1 << TASK_FAILED,
        [TASK_DONE] = 0,
        [TASK_FAILED] = 0};
    CHECKED_ASSERT((successors[task->state] & 1U << state) != 0);
    task->state = state;
}

static void fail(struct task *task, const char *reason) {
    say_error("cannot recover a shard", "shard=%u reason=%s", task->step.shard, reason);
    (void)error_set(&task->executor->failure, ERROR_GENERIC, "shard %u: %s", task->step.shard,
                    reason);
    set_state(task, TASK_FAILED);
}

static struct shard *replica_of(const struct task *task) {
    return shards_get(task->executor->shards, task->step.shard);
}

static void fail_halted(struct task *task, const char *otherwise) {
    const struct bad_entry *bad = &replica_of(task)->bad_entry;
    char reason[ERROR_MESSAGE_SIZE];
    snprintf(reason, sizeof reason,
             "the replica has halted at log entry %" PRIu64 "; see docs/bad-entries.md",
             bad->index);
    fail(task, bad->cause != BAD_ENTRY_NONE ? reason : otherwise);
}

/* --- preparing -------------------------------------------------------------------------------- */

/* The leader becomes the only voter, and the membership controller promotes the others again. Shard
 * 0 keeps its lost members as learners, because it also holds the member list and the placement
 * map. Returns false if this node does not know the leader as a member. */
static bool write_members(struct task *task) {
    const struct executor *executor = task->executor;
    const struct recovery_step *step = &task->step;
    struct marks marks = member_marks(shards_group(executor->shards, 0), step->leader);
    char address[MARKS_ADDRESS_SIZE];
    struct group_server old[LIMIT_NODES];
    struct group_server servers[LIMIT_NODES] = {{step->leader, address, true}};
    unsigned n = 1;
    if (marks.head.size == 0) {
        return false;
    }
    marks = (struct marks){.head = marks.head};
    for (unsigned i = 0, n_old = group_servers(replica_of(task)->group, old); i < n_old; i++) {
        bool stays = step->shard == 0 || old[i].id == executor->local->id ||
                     registry_is_connected(executor->registry, old[i].id);
        if (old[i].id == step->leader && step->shard == 0) {
            marks = marks_read(old[i].address);
        } else if (old[i].id != step->leader && stays && n < LIMIT_NODES) {
            servers[n++] = (struct group_server){old[i].id, old[i].address, false};
        }
    }
    marks.is_reader = false;
    marks.directory = step->leader == executor->local->id
                          ? executor->local->identity.incarnation
                          : registry_get(executor->registry, step->leader)->handshake.incarnation;
    marks_write(&marks, address);
    struct payload *config = group_encode_config(servers, n);
    buffer_assign(&task->point.config, payload_slice(config));
    payload_unref(config);
    return true;
}

static struct task *parent_task(const struct task *task) {
    const struct executor *executor = task->executor;
    const struct split *split = slot_map_find_split(&task->point.slots, task->step.shard);
    for (unsigned i = 0; i < executor->n_tasks && split != NULL; i++) {
        if (executor->tasks[i].step.shard == split->parent) {
            return &executor->tasks[i];
        }
    }
    return NULL;
}

unsigned executor_known_level(const struct shards *shards) {
    unsigned level = 0;
    for (unsigned i = 0; i < shards_count(shards); i++) {
        unsigned own = shards_get(shards, i)->state.level;
        level = own > level ? own : level;
    }
    return level;
}

static void add_task(struct executor *executor, struct recovery_step step,
                     struct log_position point) {
    const struct config *config = executor->local->config;
    struct task *task = &executor->tasks[executor->n_tasks++];
    *task = (struct task){.executor = executor,
                          .step = step,
                          .needs_base = step.source == SOURCE_REPLICA && step.base_node != 0 &&
                                        step.node == executor->local->id,
                          .point = {.data_dir = config->data_dir,
                                    .cluster = config->cluster,
                                    .index = point.index,
                                    .term = point.term,
                                    .level = executor_known_level(executor->shards),
                                    .only_stages = step.leader == 0,
                                    .slots.n_bootstrap_shards = config->shards}};
    (void)slot_map_merge(&task->point.slots, shards_slots(executor->shards));
    struct task *parent = parent_task(task);
    if (step.source == SOURCE_PARENT && parent != NULL) {
        shard_set_add(&parent->point.orphans, step.shard);
    }
    if (step.shard >= shards_count(executor->shards)) {
        fail(task, "this node does not know the shard");
        return;
    }
    struct log_position last;
    if (!task->needs_base && log_scanner_find_damage(executor->scanner, step.shard, &last)) {
        task->point.readable_index = last.index;
    }
}

/* A quorum of corrupt replicas would keep acknowledging writes that the recovered shard lacks. */
static void halt_superseded(const struct executor *executor, unsigned shard) {
    if (shard < shards_count(executor->shards) &&
        shard_is_quarantined(shards_get(executor->shards, shard))) {
        shard_quarantine(shards_get(executor->shards, shard), GROUP_HALTED, "recovering the shard",
                         "an intact copy replaces this replica");
    }
}

/* A replica that restarted with more memory would otherwise apply the discarded operation. */
static void prevent_retry(const struct executor *executor, unsigned shard, uint64_t index) {
    struct error error = {0};
    if (shard < shards_count(executor->shards) &&
        shard_prepare_discard(shards_get(executor->shards, shard), index, &error) != ERROR_NONE) {
        say_warn("cannot save the record of a bad entry", "shard=%u reason=%s", shard,
                 error.message);
    }
}

void executor_start(struct executor *executor, const struct survey *order) {
    ASSERT(!executor->is_building); /* The thread pool would still be using a task. */
    free_tasks(executor);
    executor->failure = (struct error){0};
    executor->tasks = mem_zalloc(order->n_steps + 1U, sizeof *executor->tasks);
    for (unsigned i = 0; i < order->n_steps; i++) {
        const struct recovery_step step = order->steps[i];
        if (step.mode == MODE_SUPERSEDE) {
            halt_superseded(executor, step.shard);
            prevent_retry(executor, step.shard, order->point.index);
        }
        if (step.leader == 0 && executor->n_tasks > 0) {
            shard_set_add(&executor->tasks[0].point.orphans, step.shard);
        } else if (step.node == executor->local->id || step.leader == executor->local->id) {
            add_task(executor, step, order->point);
        }
    }
}

/* --- snapshots from staged copies ------------------------------------------------------------- */

static void build_on_pool(void *data) {
    struct task *task = data;
    const struct machine_options options = {.path = task->path,
                                            .cluster = task->point.cluster,
                                            .shard = task->step.shard,
                                            .filter_bytes = BUILD_CACHE_BYTES,
                                            .rows_bytes = BUILD_CACHE_BYTES,
                                            .level_max = release_level()};
    task->error.code = task->needs_base
                           ? machine_copy_staged(&options, task->point.data_dir, &task->base,
                                                 &task->point.config, &task->error)
                           : machine_build_recovered(&options, task->step.source == SOURCE_EMPTY,
                                                     &task->point, &task->error);
}

static void on_built(void *data) {
    struct task *task = data;
    task->executor->is_building = false;
    if (task->error.code != ERROR_NONE) {
        fail(task, task->error.message);
    } else if (task->needs_base) {
        set_state(task, TASK_BUILT);
        shard_begin_replay(replica_of(task));
    } else {
        set_state(task, TASK_BUILT);
        shard_begin_recovery(replica_of(task), &task->point, true);
    }
}

static void build(struct task *task) {
    struct executor *executor = task->executor;
    if (!executor->is_building) {
        executor->is_building = true;
        set_state(task, TASK_BUILDING);
        task->path = files_path_with_suffix(shards_path(executor->shards, task->step.shard).text,
                                            ".incoming-recovery");
        local_offload(executor->local, build_on_pool, on_built, task);
    }
}

static void install_built(struct task *task) {
    struct shard *replica = replica_of(task);
    struct snapshot_info info = {.index = task->point.index,
                                 .term = task->point.term,
                                 .config_index = task->point.index,
                                 .config = buffer_slice(&task->point.config)};
    if (task->needs_base) {
        info.index = task->base.applied_index;
        info.term = task->base.applied_term;
        info.config_index = task->base.config_index;
    }
    /* The replica discards a base that has become useless, and run_replay() finds out why. */
    if (shard_accepts_snapshot(replica, &info) ||
        (task->needs_base && !shard_awaits_base(replica, &info))) {
        shard_on_snapshot_received(replica, task->step.node, &info, task->path);
        set_state(task, TASK_RUNNING);
    }
}

/* --- running ---------------------------------------------------------------------------------- */

static void begin_at_source(struct task *task) {
    struct shard *replica = replica_of(task);
    enum recovery_source source = task->step.source;
    /* The parent's log may have contained the split, in which case the child has just appeared. */
    bool is_created =
        source == SOURCE_PARENT && replica->state.applied_index > 0 && !shard_is_halted(replica);
    if (source == SOURCE_REPLICA && shard_is_quarantined(replica)) {
        fail(task, "the replica is corrupt");
    } else if (!task->point.only_stages && !write_members(task)) {
        fail(task, "this node's replica of shard 0 does not list the new leader");
    } else if (source == SOURCE_REPLICA || source == SOURCE_CORRUPT_REPLICA || is_created) {
        set_state(task, TASK_RUNNING);
        shard_begin_recovery(replica, &task->point, false);
    } else {
        build(task);
    }
}

static void begin_replay(struct task *task) {
    if (task->step.base_node == task->step.node) {
        build(task);
    } else {
        set_state(task, TASK_RUNNING);
        shard_begin_replay(replica_of(task));
    }
}

static void begin_discard(struct task *task) {
    struct shard *replica = replica_of(task);
    struct error error = {0};
    bool repairs = task->step.mode == MODE_REPAIR;
    if (replica->is_replacing || shard_is_applying(replica) || shard_is_reopening(replica)) {
        return;
    }
    if (!repairs && !write_members(task)) {
        fail(task, "this node's replica of shard 0 does not list the new leader");
    } else if (shard_begin_discard(replica, repairs ? NULL : &task->point, &error) != ERROR_NONE) {
        fail(task, error.message);
    } else {
        set_state(task, TASK_RUNNING);
    }
}

static void begin(struct task *task) {
    const struct executor *executor = task->executor;
    const struct task *parent = task->step.source == SOURCE_PARENT ? parent_task(task) : NULL;
    if (task->step.node != executor->local->id) {
        set_state(task, TASK_RUNNING);
        shard_begin_recovery(replica_of(task), &task->point, true);
    } else if (task->step.source == SOURCE_HALTED_REPLICA) {
        begin_discard(task);
    } else if (task->needs_base) {
        begin_replay(task);
    } else if (parent != NULL && parent->state == TASK_FAILED) {
        set_state(task, TASK_FAILED);
    } else if ((parent == NULL || parent->state == TASK_DONE) && !replica_of(task)->is_replacing) {
        begin_at_source(task);
    }
}

/* A joining replica does not campaign, but the new configuration certainly means this directory. */
static enum error_code end_joining(struct local_node *local, unsigned shard, struct error *error) {
    struct shard_set arrived = {0};
    if (local->identity.membership_state != IDENTITY_JOINING || shard >= local->config->shards ||
        local->config->role == CONFIG_ROLE_READER) {
        return ERROR_NONE;
    }
    shard_set_add(&arrived, shard);
    return identity_mark_joined(local->config->data_dir, &local->identity, &arrived, error);
}

static void finish(struct task *task) {
    struct error error = {0};
    if (task->point.only_stages) {
        if (shard_finish_recovery(replica_of(task))) {
            set_state(task, TASK_DONE);
        }
    } else if (end_joining(task->executor->local, task->step.shard, &error) != ERROR_NONE) {
        if (local_log_is_due(&task->requested_ms, REQUEST_INTERVAL_MS)) {
            say_warn("cannot recover a shard; retrying", "shard=%u reason=%s", task->step.shard,
                     error.message);
        }
    } else if (shard_finish_recovery(replica_of(task))) {
        set_state(task, TASK_DONE);
        CHECKED_ASSERT(replica_of(task)->durable.applied_index >= task->point.index);
        say_warn("shard recovered", "shard=%u leader=%u versions_above=%" PRIu64, task->step.shard,
                 task->step.leader, task->point.index);
    }
}

static void await_snapshot(struct task *task, uint32_t from, uint64_t min_index,
                           bool has_coordinator) {
    const struct executor *executor = task->executor;
    bool is_local = from == executor->local->id;
    if (is_local || !has_coordinator) {
        if (shard_cancel_recovery(replica_of(task))) {
            fail(task, is_local ? "the copy could not be installed"
                                : "no snapshot has arrived from the node with the surviving copy");
        }
    } else if (!replica_of(task)->is_replacing &&
               local_log_is_due(&task->requested_ms, REQUEST_INTERVAL_MS)) {
        healer_request_snapshot(executor->registry, task->step.shard, from,
                                (struct log_position){.index = min_index});
    }
}

static void run_replay(struct task *task, bool has_coordinator) {
    const struct shard *replica = replica_of(task);
    if (replica->recovery.step == RECOVERY_AWAITING_BASE) {
        uint64_t first = log_scanner_replay_start(task->executor->scanner, task->step.shard);
        await_snapshot(task, task->step.base_node, first - 1, has_coordinator);
    } else if (replica->recovery.step == RECOVERY_NONE && shard_is_quarantined(replica)) {
        fail_halted(task, "the log could not be replayed on top of the copy");
    } else if (replica->recovery.step == RECOVERY_NONE) {
        task->needs_base = false;
        if (task->step.mode == MODE_REPAIR) {
            set_state(task, TASK_DONE);
        } else {
            /* This must not wait for the next tick, or rebuilt peers might elect a leader first. */
            begin_at_source(task);
        }
    }
}

static void run(struct task *task, bool has_coordinator) {
    struct shard *replica = replica_of(task);
    shards_set_active(task->executor->shards, task->step.shard, true);
    shard_advance_recovery(replica);
    if (task->needs_base || task->step.mode == MODE_REPAIR) {
        run_replay(task, has_coordinator);
    } else if (replica->recovery.step == RECOVERY_DURABLE) {
        finish(task);
    } else if (replica->recovery.step == RECOVERY_RECEIVING) {
        await_snapshot(task, task->step.node, task->point.index, has_coordinator);
    } else if (replica->recovery.step == RECOVERY_NONE) {
        fail_halted(task, shard_is_halted(replica) ? "the replica is corrupt"
                                                   : "the shard has a leader again");
    }
}

void executor_update(struct executor *executor, bool has_coordinator) {
    bool has_ended = true;
    for (unsigned i = 0; i < executor->n_tasks; i++) {
        struct task *task = &executor->tasks[i];
        if (task->state == TASK_WAITING) {
            begin(task);
        } else if (task->state == TASK_BUILT) {
            install_built(task);
        } else if (task->state == TASK_RUNNING) {
            run(task, has_coordinator);
        }
        has_ended &= task->state >= TASK_DONE;
    }
    if (has_ended) {
        free_tasks(executor);
    }
}
