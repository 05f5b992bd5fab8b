/* Accepts script calls, and decides which project's scripts run next and how long the others wait.
 */
#include "node/scripts/scripts.h"

#include "base/fair_share.h"
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/scripts/scripts_internal.h"

/* ---- accepting calls ---- */

static bool kill_running(struct script_queue *queue) {
    if (queue == NULL || queue->state != SCRIPT_QUEUE_RUNNING || !queue->has_begun) {
        return false;
    }
    sandboxes_kill(queue->scripts->options.sandboxes, queue, false);
    queue->is_killed = true;
    return true;
}

/* Handles SCRIPT KILL. Stops the project's running script on this node, preferring one that may
 * write over a read-only one. */
static void answer_kill(struct script_queue *queue, struct run *run) {
    struct result result = {.kind = RESULT_REPLY};
    bool is_signaled = kill_running(script_queue_find(queue->scripts, queue->shard,
                                                      script_queue_project(queue), false)) ||
                       kill_running(script_queue_find(queue->scripts, queue->shard,
                                                      script_queue_project(queue), true));
    buffer_append_slice(
        &result.data,
        slice_of(is_signaled ? "+OK\r\n" : "-NOTBUSY No scripts in execution right now.\r\n"));
    run_answer(queue, run, &result);
}

/* A few large calls can fill the whole limit, so a project that stays far below an equal part is
 * always admitted. */
static bool has_room(const struct script_queue *queue, uint64_t bytes) {
    const struct scripts *scripts = queue->scripts;
    uint64_t limit = scripts->options.queue_bytes;
    return fair_share_allows(limit, scripts->waiting_bytes, queue->bytes) ||
           queue->bytes + bytes <= limit / SCRIPTS_EQUAL_PART_DIVISOR / scripts->queues.count;
}

static void add_run(struct script_queue *queue, struct run *run) {
    struct scripts *scripts = queue->scripts;
    uint64_t bytes = run_bytes(run);
    bool fits = has_room(queue, bytes);
    run->since_ms = scripts_now(scripts);
    script_queue_charge(queue, (int64_t)bytes);
    list_push(&queue->waiting, &run->link);
    if ((run->calls[0].flags & SCRIPT_CALL_KILL) != 0) {
        answer_kill(queue, run);
    } else if (!fits) {
        run_refuse(
            queue, run, ERROR_BUSY,
            "too many scripts of this project are queued at the leader of its shard; try again");
    }
}

static bool add_call(struct run *run, const struct command *eval, uint32_t *capacity) {
    struct reader args = reader_make(eval->args);
    ARRAY_GROW(run->calls, run->n_calls, *capacity, 1);
    return script_call_decode(command_next_arg(&args), &run->calls[run->n_calls++]);
}

static bool decode_run(struct run *run, struct slice bytes) {
    uint32_t capacity = 0;
    if (command_decode(bytes, &run->command, NULL) != ERROR_NONE) {
        return false;
    }
    if (run->command.kind == COMMAND_ONCE) {
        struct slice nested = command_unwrap_once(&run->command);
        run->once = slice_make(bytes.data, bytes.size - nested.size - sizeof(uint32_t));
        run->command = command_view(nested);
    }
    if (run->command.kind != COMMAND_TRANSACTION) {
        return add_call(run, &run->command, &capacity);
    }
    struct reader args = reader_make(run->command.args);
    for (uint64_t n = 2 * bytes_get_u64(command_next_arg(&args).data); n > 0; n--) {
        (void)command_next_arg(&args);
    }
    while (args.rest.size > 0) {
        const struct command nested = command_view(command_next_arg(&args));
        if (nested.kind == COMMAND_EVAL && !add_call(run, &nested, &capacity)) {
            return false;
        }
    }
    return run->n_calls > 0;
}

static void accept_run(struct scripts *scripts, struct run *run) {
    const struct op *op = run->op;
    if (!decode_run(run, buffer_slice(op != NULL ? &op->command : &run->script.command))) {
        run_refuse_unqueued(scripts, run, ERROR_INVALID,
                            "the script request is malformed or too large; it was not executed");
        return;
    }
    unsigned shard = op != NULL ? op->shard : run->script.shard;
    add_run(script_queue_get(scripts, shard, project_owner(run->command.project), op != NULL), run);
}

static void take_calls(struct scripts *scripts) {
    struct router_script script;
    while (router_take_script(scripts->options.router, &script)) {
        struct run *run = mem_zalloc(1, sizeof *run);
        run->script = script;
        list_init(&run->link);
        accept_run(scripts, run);
    }
    LIST_DRAIN(struct run, run, &scripts->submitted, link) {
        list_remove(&run->link);
        accept_run(scripts, run);
    }
}

void scripts_submit(struct scripts *scripts, struct op *op) {
    struct run *run = mem_zalloc(1, sizeof *run);
    list_init(&run->link);
    run->op = op;
    list_push(&scripts->submitted, &run->link);
}

/* ---- scheduling ---- */

/* Scripts need a feature level at which every node understands their commands. */
static bool cluster_supports_scripts(const struct script_queue *queue) {
    return router_supports_scripts(queue->scripts->options.router, queue->shard);
}

/* Returns why a script should not wait any longer, or NULL. Scripts wait for as long as those
 * before them make progress, except below feature level 6, whose gateways would time out. */
static const char *reason_to_give_up(const struct script_queue *queue, const struct run *run,
                                     uint64_t now_ms) {
    if (run->since_ms + SCRIPTS_WAIT_MS > now_ms) {
        return NULL;
    }
    bool may_wait = script_queue_has_level_6(queue);
    if (queue->n_discards >= SCRIPTS_ATTEMPTS) {
        return "the leader has no memory for the writes of this project's scripts (max_memory); "
               "this attempt had no effect; try again";
    }
    if (may_wait ? run->n_attempts >= SCRIPTS_ATTEMPTS : run->tries > 0) {
        return "concurrent writes or other large scripts interrupted this script on every run; "
               "this attempt had no effect; try again";
    }
    bool keeps_timing_out = queue->n_timeouts > 1 && run->failure.size == 0;
    if (!may_wait || keeps_timing_out || queue->progress_ms + SCRIPTS_WAIT_MS <= now_ms) {
        return "the script timed out behind earlier scripts of this project; this attempt had no "
               "effect; try again";
    }
    return NULL;
}

static void reject_timed_out(struct script_queue *queue, uint64_t now_ms) {
    LIST_DRAIN(struct run, run, &queue->waiting, link) {
        const char *reason = reason_to_give_up(queue, run, now_ms);
        if (reason == NULL) {
            return;
        }
        if (cluster_supports_scripts(queue)) {
            run_refuse(queue, run, ERROR_BUSY, reason);
        } else {
            /* That level needs no finalization, so it follows once all nodes are connected. */
            run_refuse(queue, run, ERROR_NOLEADER,
                       "this shard has not reached the feature level for scripts yet; try again");
        }
    }
}

static void renew_runs(struct router *router, const struct list_node *runs, uint64_t before_ms) {
    LIST_EACH(const struct run, run, runs, link) {
        if (run->since_ms <= before_ms) {
            router_renew_script(router, &run->script);
        }
    }
}

/* Keeps the gateways of working queues from timing out. */
static void renew_queues(struct scripts *scripts) {
    struct router *router = scripts->options.router;
    uint64_t now_ms = scripts_now(scripts), previous_ms = scripts->renewed_ms;
    if (now_ms < previous_ms + router_renewal_ms(router)) {
        return;
    }
    scripts->renewed_ms = now_ms;
    HASH_EACH(struct script_queue, queue, &scripts->queues, link) {
        /* A read may be throttled, and has a timeout of its own. */
        bool awaits_reads =
            queue->index == 0 && (queue->n_reads > 0 || queue->state == SCRIPT_QUEUE_READING);
        if (awaits_reads || router_runs_long_request(router, queue->shard)) {
            queue->progress_ms = now_ms > queue->progress_ms ? now_ms : queue->progress_ms;
        }
        if (!queue->is_read_only && queue->progress_ms >= previous_ms &&
            script_queue_has_level_6(queue)) {
            renew_runs(router, &queue->proposed, previous_ms);
            renew_runs(router, &queue->batch, previous_ms);
            renew_runs(router, &queue->waiting, previous_ms);
            router_renew_hold(&queue->hold);
        }
    }
}

/* A batch that overlaps another occupies its sandbox while it waits, so it takes only a spare one.
 */
static bool may_overlap(const struct script_queue *queue, unsigned free) {
    return queue->bytes >= queue->overlap_bytes &&
           free > sandboxes_capacity(queue->scripts->options.sandboxes) / 2;
}

/* Returns the number of sandboxes that are neither running nor reserved. A reservation expires,
 * so that a shard that is slow to answer does not stop the scripts of other shards. */
static unsigned count_free_sandboxes(struct scripts *scripts, uint64_t now_ms) {
    unsigned free = sandboxes_available(scripts->options.sandboxes);
    LIST_EACH(const struct script_queue, queue, &scripts->busy, state_link) {
        if (queue->state == SCRIPT_QUEUE_READING &&
            (queue->n_reads == 0 || now_ms < queue->until_ms)) {
            scripts->has_waiter |= free == 0;
            free -= free > 0;
        }
    }
    return free;
}

/* If the queue has to wait for other projects, this also records what it waits for. */
static bool may_begin(struct script_queue *queue, unsigned free, uint64_t now_ms) {
    struct scripts *scripts = queue->scripts;
    if (list_empty(&queue->waiting) || queue->not_before_ms > now_ms ||
        scripts->n_reading >= SCRIPTS_READING_MAX ||
        scripts->n_reading_in_shard[queue->shard] >= SCRIPTS_READING_PER_SHARD ||
        !cluster_supports_scripts(queue)) {
        return false;
    }
    bool has_slot = !queue->expects_long || scripts_have_long_slot(scripts);
    if (has_slot && free > 0) {
        return queue->is_read_only ||
               router_take_script_turn(scripts->options.router, queue->shard,
                                       project_owner(script_queue_project(queue)));
    }
    scripts->has_long_waiter |= queue->expects_long;
    scripts->has_waiter |= has_slot;
    return false;
}

/* Starts a batch for each waiting queue in turn, while sandboxes are available. */
static void start_queues(struct scripts *scripts) {
    uint64_t now_ms = scripts_now(scripts);
    scripts->has_waiter = false;
    scripts->has_long_waiter = false;
    unsigned free = count_free_sandboxes(scripts, now_ms);
    LIST_EACH_SAFE(struct script_queue, queue, &scripts->waiting, state_link) {
        commit_settle(queue);
        if (queue->index == 0) {
            script_queue_requeue_proposed(queue);
            queue->progress_ms = now_ms; /* Its turn is certain to come. */
        } else if (!may_overlap(queue, free)) {
            reject_timed_out(queue, now_ms);
            continue;
        }
        script_queue_drop_unwanted(queue, &queue->waiting);
        reject_timed_out(queue, now_ms);
        if (queue->bytes == 0 && queue->contended_until_ms <= now_ms) {
            script_queue_free(queue);
        } else if (may_begin(queue, free, now_ms)) {
            execution_begin(queue);
            free--;
        } else {
            router_release_hold(&queue->hold);
        }
    }
}

void scripts_run(struct scripts *scripts) {
    struct sandbox_event event;
    commit_collect_conflicts(scripts);
    while (sandboxes_take_event(scripts->options.sandboxes, &event)) {
        execution_take_event(scripts, &event);
        buffer_free(&event.frame);
    }
    LIST_EACH_SAFE(struct script_queue, queue, &scripts->busy, state_link) {
        execution_advance(queue);
    }
    take_calls(scripts);
    start_queues(scripts);
    if (scripts->queues.count > 0) {
        renew_queues(scripts);
    }
}

/* ---- creation and shutdown ---- */

struct scripts *scripts_new(const struct scripts_options *options) {
    struct scripts *scripts = mem_zalloc(1, sizeof *scripts);
    scripts->options = *options;
    scripts->recent = recent_texts_new(SCRIPTS_SOURCE_CACHE_BYTES);
    list_init(&scripts->waiting);
    list_init(&scripts->busy);
    list_init(&scripts->submitted);
    return scripts;
}

static const char closing[] = "this node is shutting down";

/* Fails read-only scripts. The router notifies the gateways of the other scripts. */
static void close_queue(struct script_queue *queue) {
    requeue_runs(queue, queue->batch.next);
    script_queue_requeue_proposed(queue);
    LIST_DRAIN(struct run, run, &queue->waiting, link) {
        if (run->op != NULL) {
            run_refuse(queue, run, ERROR_NOLEADER, closing);
        } else {
            run_free(queue, run);
        }
    }
    script_queue_free(queue);
}

void scripts_free(struct scripts *scripts) {
    while (!list_empty(&scripts->submitted)) {
        run_refuse_unqueued(scripts, LIST_ENTRY(scripts->submitted.next, struct run, link),
                            ERROR_NOLEADER, closing);
    }
    HASH_EACH(struct script_queue, queue, &scripts->queues, link) {
        close_queue(queue);
    }
    hash_table_free(&scripts->queues);
    recent_texts_free(scripts->recent);
    mem_free(scripts);
}

void scripts_set_budget(struct scripts *scripts, uint64_t bytes) {
    scripts->options.budget_bytes = bytes;
}
