/* Takes a batch through its sandbox: answers its requests, and enforces the time limits. */
#include <stdio.h>

#include "node/scripts/scripts_internal.h"

static void fill_batch(struct script_queue *queue, const struct run *first) {
    unsigned most = queue->n_unbatched > 0 || queue->is_read_only ? 1 : SCRIPTS_PER_BATCH;
    size_t bytes = 0;
    for (unsigned n = 0; n < most && !list_empty(&queue->waiting); n++) {
        struct run *run = LIST_ENTRY(queue->waiting.next, struct run, link);
        bytes += run->script.command.size;
        if (n > 0 && (bytes > SCRIPTS_BATCH_BYTES ||
                      !slice_equal(run->command.project, first->command.project))) {
            break;
        }
        /* Its gateway has checked the level, and may have learned of it before this replica. */
        if (run_is_nested(run)) {
            queue->has_level_5 = true;
            script_queue_admit_level(queue, command_level(buffer_slice(&run->script.command)));
        }
        run->was_batched = true;
        list_move(&queue->batch, &run->link);
    }
    queue->n_unbatched -= queue->n_unbatched > 0 ? 1 : 0;
}

void execution_begin(struct script_queue *queue) {
    const struct router *router = queue->scripts->options.router;
    struct run *first = LIST_ENTRY(queue->waiting.next, struct run, link);
    first->n_attempts++;
    queue->is_long = queue->expects_long;
    queue->scripts->n_long += queue->is_long;
    queue->is_retry = first->was_batched;
    queue->ahead_ms = queue->is_retry ? queue->ahead_ms : 0;
    queue->is_killed = false;
    queue->n_stored = 0;
    fill_batch(queue, first);
    if (queue->has_level_5 || queue->admitted_level >= MACHINE_LEVEL_5 ||
        router_level(router, queue->shard) >= MACHINE_LEVEL_5) {
        queue->has_level_5 = true;
        script_queue_admit_level(queue, MACHINE_LEVEL_5);
    }
    commit_hold_if_contended(queue, first);
    queue->began_held = queue->hold.route != NULL;
    queue->min_index = router_committed(router, queue->shard);
    if (queue->hold.route != NULL && queue->hold.index > queue->min_index) {
        queue->min_index = queue->hold.index;
    }
    script_queue_set_state(queue, SCRIPT_QUEUE_READING);
    queue->until_ms = scripts_now(queue->scripts) + SCRIPTS_RESERVED_MS;
    /* In this order, the sources cannot belong to a later project than the one whose ID is read. */
    sources_read(queue);
    reads_begin(queue);
    if (queue->index > queue->min_index) {
        queue->min_index = queue->index; /* Rows must include the effects of the proposed batch. */
    }
}

static void answer_delegated(struct script_queue *queue) {
    queue->is_delegated = false;
    if (queue->is_replaced) {
        return; /* The next batch checks the token against the new project. */
    }
    if (queue->rows_read.code == ERROR_UNCERTAIN) {
        result_set_error(&queue->rows_read, ERROR_NOLEADER,
                         "the leader did not answer this read-only script in time; try again");
    }
    script_queue_first(queue)->op->run.script_cpu_ms = queue->rows.run.script_cpu_ms;
    run_answer(queue, script_queue_first(queue), &queue->rows_read);
}

static void pause_queue(struct script_queue *queue) {
    queue->not_before_ms = scripts_now(queue->scripts) + SCRIPTS_PAUSE_MS;
}

/* The scripts run again one at a time, so that small ones do not wait for memory as a group. */
static void discard_effects(struct script_queue *queue) {
    queue->n_discards++;
    queue->n_unbatched += list_count(&queue->batch);
    pause_queue(queue);
    script_queue_end_batch(queue);
}

static void finish_batch(struct script_queue *queue) {
    if (queue->is_delegated) {
        answer_delegated(queue);
    }
    if (queue->effects != NULL && !commit_has_memory(queue)) {
        discard_effects(queue);
        return;
    }
    queue->n_discards = 0;
    if (queue->effects != NULL) {
        queue->duration_ms = scripts_now(queue->scripts) - queue->started_ms;
        /* Applying the effects may take as long as computing them. */
        queue->progress_ms = scripts_now(queue->scripts) + queue->ahead_ms + queue->duration_ms;
        script_queue_set_state(queue, SCRIPT_QUEUE_READY_TO_PROPOSE);
        commit_propose(queue);
    } else {
        script_queue_end_batch(queue);
    }
}

static void start_sandbox(struct script_queue *queue) {
    struct buffer frame = {0};
    queue->started_ms = scripts_now(queue->scripts);
    script_queue_drop_unwanted(queue, &queue->batch);
    if (list_empty(&queue->batch) || batch_skip_decided(queue) || !batch_encode(queue, &frame)) {
        finish_batch(queue);
        return;
    }
    script_queue_set_state(queue, SCRIPT_QUEUE_RUNNING);
    queue->is_signaled = false;
    queue->has_begun = false;
    queue->until_ms = queue->started_ms + LIMIT_SCRIPT_START_MS;
    struct buffer tenant = {0};
    if (!queue->scripts->options.shares_sandboxes) {
        tenant = script_queue_identity(queue);
    }
    sandboxes_begin_batch(queue->scripts->options.sandboxes, buffer_slice(&tenant), queue, &frame);
    buffer_free(&tenant);
}

static void stop_sandbox(struct script_queue *queue) {
    queue->request = 0;
    sandboxes_kill(queue->scripts->options.sandboxes, queue, true);
    sandboxes_end_batch(queue->scripts->options.sandboxes, queue);
}

static void abort_batch(struct script_queue *queue) {
    stop_sandbox(queue);
    finish_batch(queue);
}

/* A script gets the error of a scan that is too large. Any other error fails the batch. If the
 * project was created or deleted meanwhile, the batch runs again in another sandbox. */
static void answer_request(struct script_queue *queue) {
    const struct result *result = &queue->rows_read;
    struct buffer frame = {0};
    bool is_scan = queue->request == SCRIPT_REQUEST_SCAN;
    queue->request = 0;
    if (result->kind == RESULT_ERROR && !(is_scan && result->code == ERROR_TOOBIG)) {
        batch_read_failed(queue, result);
        abort_batch(queue);
        return;
    }
    script_frame_begin(&frame);
    if (is_scan) {
        result_encode(&frame, result);
    } else {
        reads_put_rows(queue, &frame);
    }
    script_frame_end(&frame);
    if (queue->is_replaced) {
        buffer_free(&frame);
        abort_batch(queue);
    } else {
        sandboxes_reply(queue->scripts->options.sandboxes, queue, &frame);
    }
}

/* Sends SIGTERM at the first timeout. Sends SIGKILL at the second, or if the process never became
 * ready. */
static void kill_timed_out(struct script_queue *queue) {
    sandboxes_kill(queue->scripts->options.sandboxes, queue,
                   queue->is_signaled || !queue->has_begun);
    queue->is_signaled = true;
    queue->until_ms = scripts_now(queue->scripts) + LIMIT_SCRIPT_WALL_MS;
}

/* A script that asks for rows is not stuck, however long it has waited for the CPU or for its
 * project's share of the shard. It occupies a process meanwhile, so the extensions are limited. */
static void extend_deadline(struct script_queue *queue, uint64_t now_ms) {
    enum { EXTENSIONS_MAX = 5 };
    uint64_t limit_ms = script_queue_wall_limit_ms(queue);
    if (!queue->is_signaled && script_queue_has_level_6(queue) &&
        now_ms <= queue->started_ms + EXTENSIONS_MAX * limit_ms) {
        queue->until_ms = now_ms + limit_ms;
    }
}

/* Returns true if the batch has become long, has no slot, and blocks another project. */
static bool must_yield(struct script_queue *queue, uint64_t now_ms) {
    struct scripts *scripts = queue->scripts;
    if (queue->is_long || !queue->has_begun || queue->is_signaled || queue->is_killed ||
        now_ms < queue->started_ms + SCRIPTS_LONG_MS) {
        return false;
    }
    queue->expects_long = true;
    queue->is_long = scripts_have_long_slot(scripts) && !scripts->has_long_waiter;
    scripts->n_long += queue->is_long;
    return !queue->is_long && scripts->has_waiter && script_queue_has_level_6(queue);
}

/* A read-only script whose reads have seen different states has to run again. If it is long, then
 * finishing this run and retrying here would use its time limit several times over. */
static bool is_running_in_vain(const struct script_queue *queue, uint64_t now_ms) {
    return queue->is_read_only && queue->is_torn && queue->rows_read.kind != RESULT_ERROR &&
           !queue->is_replaced && !queue->is_signaled && !queue->is_killed &&
           now_ms >= queue->started_ms + SCRIPTS_LONG_MS;
}

/* The time limit starts when the sandbox is ready, because starting a process can be slow on a busy
 * machine. */
static void start_clock_if_ready(struct script_queue *queue, uint64_t now_ms) {
    if (!queue->has_begun && sandboxes_is_ready(queue->scripts->options.sandboxes, queue)) {
        queue->has_begun = true;
        queue->started_ms = now_ms;
        queue->until_ms = now_ms + script_queue_wall_limit_ms(queue);
    }
}

/* A script that waits for a busy shard occupies its process just as a long one does. */
static void watch_waiting(struct script_queue *queue) {
    uint64_t now_ms = scripts_now(queue->scripts);
    start_clock_if_ready(queue, now_ms);
    if (must_yield(queue, now_ms)) {
        queue->scripts->has_waiter = false;
        stop_sandbox(queue);
        script_queue_set_state(queue, SCRIPT_QUEUE_FINISHING);
    }
}

static void watch_running(struct script_queue *queue) {
    uint64_t now_ms = scripts_now(queue->scripts);
    start_clock_if_ready(queue, now_ms);
    queue->progress_ms = queue->index == 0 ? now_ms : queue->progress_ms;
    if (queue->request != 0) {
        extend_deadline(queue, now_ms);
    }
    if (queue->request != 0 && queue->index != 0 && queue->rows_read.kind == RESULT_ERROR) {
        abort_batch(queue); /* The read has timed out behind the proposed batch. */
    } else if (now_ms > queue->until_ms) {
        kill_timed_out(queue); /* checked first, since a script can request keys forever */
    } else if (is_running_in_vain(queue, now_ms)) {
        stop_sandbox(queue);
        batch_delegate(queue);
        script_queue_set_state(queue, SCRIPT_QUEUE_FINISHING);
    } else if (must_yield(queue, now_ms)) {
        queue->scripts->has_waiter = false;
        abort_batch(queue);
    } else if (queue->request != 0) {
        answer_request(queue);
    }
}

void execution_advance(struct script_queue *queue) {
    struct scripts *scripts = queue->scripts;
    commit_settle(queue);
    if (!reads_are_done(queue)) {
        if (queue->state == SCRIPT_QUEUE_RUNNING) {
            watch_waiting(queue);
        }
        return;
    }
    if (queue->state == SCRIPT_QUEUE_READING) {
        /* The reservation may have expired, or its sandbox been killed for a protocol error. */
        if (sandboxes_available(scripts->options.sandboxes) > 0) {
            start_sandbox(queue);
        }
    } else if (queue->state == SCRIPT_QUEUE_RUNNING) {
        watch_running(queue);
    } else if (queue->state == SCRIPT_QUEUE_FINISHING) {
        finish_batch(queue);
    } else if (queue->state == SCRIPT_QUEUE_READY_TO_PROPOSE) {
        commit_propose(queue);
    }
}

static void describe_stop(const struct script_queue *queue, char text[ERROR_MESSAGE_SIZE]) {
    if (queue->is_killed) {
        snprintf(text, ERROR_MESSAGE_SIZE,
                 "Script killed by user with SCRIPT KILL... Nothing was written");
    } else {
        snprintf(
            text, ERROR_MESSAGE_SIZE,
            "this script was terminated: it took more than %u ms of processor time, or too long "
            "in total (script_time_ms); nothing was written",
            queue->cpu_limit_ms);
    }
}

/* Returns NULL if the batch has no such position. */
static struct run *run_at(struct script_queue *queue, uint32_t position) {
    LIST_EACH(struct run, run, &queue->batch, link) {
        if (position-- == 0) {
            return run;
        }
    }
    return NULL;
}

/* Passes a run's CPU time to its gateway, for the slow log. Returns false if the report is invalid.
 */
static bool take_run_time(struct script_queue *queue, struct reader *report) {
    struct run *run = run_at(queue, reader_u32(report));
    uint32_t cpu_ms = reader_u32(report);
    if (run == NULL || !reader_done(report)) {
        return false;
    }
    if (run->op != NULL) {
        run->op->run.script_cpu_ms = cpu_ms;
    } else if (script_queue_has_level_6(queue)) {
        router_report_script_time(queue->scripts->options.router, &run->script, cpu_ms);
    }
    return true;
}

/* Fails the killed script that the report names. The batch had no effect, and its other scripts are
 * retried. So is the script itself, once, if wrong rows may have caused its timeout. */
static void fail_killed_script(struct script_queue *queue, struct reader *report) {
    struct run *run = run_at(queue, reader_u32(report));
    bool has_doubt = reader_u8(report) != 0;
    char text[ERROR_MESSAGE_SIZE];
    if (run == NULL ||
        (has_doubt && !queue->is_killed && script_queue_first(queue)->tries++ == 0)) {
        return;
    }
    describe_stop(queue, text);
    pause_queue(queue);
    queue->n_timeouts += !queue->is_killed;
    run_fail(queue, run, ERROR_GENERIC, text);
}

/* Fails the script if it was alone in its batch. Otherwise retries the scripts individually to find
 * the cause. A wrong guess could also have crashed the process, and a retry does not guess. */
static void on_died(struct script_queue *queue, const char *text) {
    bool may_have_guessed = queue->has_level_5 && !queue->is_read_only && !queue->is_retry;
    if (queue->batch.next->next == &queue->batch &&
        (!may_have_guessed || queue->is_signaled || queue->is_killed)) {
        pause_queue(queue);
        run_fail(queue, script_queue_first(queue), ERROR_GENERIC, text);
    }
    queue->n_unbatched += list_count(&queue->batch);
}

static void refuse_batch(struct script_queue *queue, const char *text) {
    LIST_EACH_SAFE(struct run, run, &queue->batch, link) {
        run_fail(queue, run, ERROR_GENERIC, text);
    }
}

/* Nothing is published yet: a message becomes one of the script's effects. Returns false if the
 * question is malformed. */
static bool answer_admission(struct script_queue *queue, struct reader *question) {
    const struct scripts_options *options = &queue->scripts->options;
    const struct command_rule *rule = command_rule_of(reader_u8(question));
    struct slice name = reader_bytes(question);
    uint64_t size_bytes = reader_u64(question);
    struct result result = {0};
    struct buffer frame = {0};
    if (rule == NULL || !reader_done(question)) {
        return false;
    }
    options->admit(options->data, rule->kind, script_queue_project(queue), name, size_bytes,
                   &result);
    if (result.kind != RESULT_ERROR) {
        script_queue_admit_level(queue, rule->level);
    }
    script_frame_begin(&frame);
    result_encode(&frame, &result);
    script_frame_end(&frame);
    result_free(&result);
    sandboxes_reply(options->sandboxes, queue, &frame);
    return true;
}

/* Returns whether the batch has ended. */
static bool take_frame(struct script_queue *queue, struct buffer *frame) {
    struct reader reader = reader_make(buffer_slice(frame));
    uint8_t kind = reader_u8(&reader);
    if (kind == SCRIPT_TIME && take_run_time(queue, &reader)) {
        return false;
    }
    if (queue->request != 0 && kind != SCRIPT_KILLED) {
        kind = 0; /* A sandbox must wait for the answer to its request. */
    }
    if ((kind == SCRIPT_REQUEST_ROWS && reads_fetch(queue, reader.rest)) ||
        (kind == SCRIPT_REQUEST_SCAN && reads_scan(queue, reader.rest))) {
        queue->request = kind;
        return false;
    }
    if (kind == SCRIPT_REQUEST_ADMISSION && answer_admission(queue, &reader)) {
        return false;
    }
    if (kind == SCRIPT_KILLED) {
        sandboxes_kill(queue->scripts->options.sandboxes, queue, true); /* it is about to end */
        fail_killed_script(queue, &reader);
    } else if (kind != SCRIPT_DONE || !batch_handle_results(queue, frame, reader.rest)) {
        sandboxes_kill(queue->scripts->options.sandboxes, queue, true);
        on_died(queue,
                "this script touched more keys than a log entry can hold; nothing was written");
    } else {
        queue->n_timeouts = 0;
        queue->expects_long = false;
    }
    return true;
}

void execution_take_event(struct scripts *scripts, struct sandbox_event *event) {
    struct script_queue *queue = event->work;
    bool ended = true;
    if (event->cpu_us > 0) {
        scripts->options.count_time(scripts->options.data, script_queue_project(queue),
                                    queue->read_index, event->cpu_us);
    }
    if (event->kind == SANDBOX_FRAME_RECEIVED) {
        ended = take_frame(queue, &event->frame);
    } else if (event->kind == SANDBOX_DIED) {
        char text[ERROR_MESSAGE_SIZE] =
            "this script was terminated: its process crashed or was killed; nothing was written";
        if (queue->is_signaled || queue->is_killed) {
            describe_stop(queue, text);
        }
        on_died(queue, text);
    } else if (event->kind == SANDBOX_TOO_LARGE) {
        on_died(queue, "this script was terminated: it took too much memory (script_memory); "
                       "nothing was written");
    } else if (event->kind == SANDBOX_EVICTED) {
        pause_queue(queue);
    } else {
        refuse_batch(queue, "cannot start a script process: this server was built without Lua 5.1, "
                            "or is not allowed to create processes");
    }
    if (!ended) {
        return;
    }
    queue->request = 0;
    sandboxes_end_batch(scripts->options.sandboxes, queue);
    script_queue_set_state(queue, SCRIPT_QUEUE_FINISHING);
}
