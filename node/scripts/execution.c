/* Takes a batch through its sandbox: answers its requests, and enforces the time limits. */
#include <stdio.h>

#include "node/scripts/scripts_internal.h"

static void fill_batch(struct lane *lane, const struct run *first) {
    unsigned most = lane->n_unbatched > 0 || lane->is_read_only ? 1 : SCRIPTS_PER_BATCH;
    size_t bytes = 0;
    for (unsigned n = 0; n < most && !list_empty(&lane->waiting); n++) {
        struct run *run = LIST_ENTRY(lane->waiting.next, struct run, link);
        bytes += run->script.command.size;
        if (n > 0 && (bytes > SCRIPTS_BATCH_BYTES ||
                      !slice_equal(run->command.project, first->command.project))) {
            break;
        }
        /* Its gateway has checked the level, and may have learned of it before this replica. */
        if (run_is_nested(run)) {
            lane->has_level_5 = true;
            lane_admit_level(lane, command_level(buffer_slice(&run->script.command)));
        }
        run->was_batched = true;
        list_move(&lane->batch, &run->link);
    }
    lane->n_unbatched -= lane->n_unbatched > 0 ? 1 : 0;
}

void execution_begin(struct lane *lane) {
    const struct router *router = lane->scripts->options.router;
    struct run *first = LIST_ENTRY(lane->waiting.next, struct run, link);
    first->n_attempts++;
    lane->is_long = lane->expects_long;
    lane->scripts->n_long += lane->is_long;
    lane->is_retry = first->was_batched;
    lane->ahead_ms = lane->is_retry ? lane->ahead_ms : 0;
    lane->is_killed = false;
    lane->n_stored = 0;
    fill_batch(lane, first);
    if (lane->has_level_5 || lane->admitted_level >= MACHINE_LEVEL_5 ||
        router_level(router, lane->shard) >= MACHINE_LEVEL_5) {
        lane->has_level_5 = true;
        lane_admit_level(lane, MACHINE_LEVEL_5);
    }
    commit_hold_if_contended(lane, first);
    lane->began_held = lane->hold.route != NULL;
    lane->min_index = router_committed(router, lane->shard);
    if (lane->hold.route != NULL && lane->hold.index > lane->min_index) {
        lane->min_index = lane->hold.index;
    }
    lane_set_state(lane, LANE_READING);
    lane->until_ms = scripts_now(lane->scripts) + SCRIPTS_RESERVED_MS;
    /* In this order, the sources cannot belong to a later project than the one whose ID is read. */
    sources_read(lane);
    reads_begin(lane);
    if (lane->index > lane->min_index) {
        lane->min_index = lane->index; /* Rows must include the effects of the proposed batch. */
    }
}

static void answer_delegated(struct lane *lane) {
    lane->is_delegated = false;
    if (lane->is_replaced) {
        return; /* The next batch checks the token against the new project. */
    }
    if (lane->rows_read.code == ERROR_UNCERTAIN) {
        result_set_error(&lane->rows_read, ERROR_NOLEADER,
                         "the leader did not answer this read-only script in time; try again");
    }
    lane_first(lane)->op->script_cpu_ms = lane->rows.script_cpu_ms;
    run_answer(lane, lane_first(lane), &lane->rows_read);
}

static void finish_batch(struct lane *lane) {
    if (lane->is_delegated) {
        answer_delegated(lane);
    }
    if (lane->effects != NULL) {
        lane->duration_ms = scripts_now(lane->scripts) - lane->started_ms;
        /* Applying the effects may take as long as computing them. */
        lane->progress_ms = scripts_now(lane->scripts) + lane->ahead_ms + lane->duration_ms;
        lane_set_state(lane, LANE_READY_TO_PROPOSE);
        commit_propose(lane);
    } else {
        lane_end_batch(lane);
    }
}

static void start_sandbox(struct lane *lane) {
    struct buffer frame = {0};
    lane->started_ms = scripts_now(lane->scripts);
    lane_drop_unwanted(lane, &lane->batch);
    if (list_empty(&lane->batch) || batch_skip_decided(lane) || !batch_encode(lane, &frame)) {
        finish_batch(lane);
        return;
    }
    lane_set_state(lane, LANE_RUNNING);
    lane->is_signaled = false;
    lane->has_begun = false;
    lane->until_ms = lane->started_ms + LIMIT_SCRIPT_START_MS;
    struct buffer tenant = {0};
    if (!lane->scripts->options.shares_sandboxes) {
        tenant = lane_identity(lane);
    }
    sandboxes_begin_batch(lane->scripts->options.sandboxes, buffer_slice(&tenant), lane, &frame);
    buffer_free(&tenant);
}

static void stop_sandbox(struct lane *lane) {
    lane->request = 0;
    sandboxes_kill(lane->scripts->options.sandboxes, lane, true);
    sandboxes_end_batch(lane->scripts->options.sandboxes, lane);
}

static void abort_batch(struct lane *lane) {
    stop_sandbox(lane);
    finish_batch(lane);
}

/* A script gets the error of a scan that is too large. Any other error fails the batch. If the
 * project was created or deleted meanwhile, the batch runs again in another sandbox. */
static void answer_request(struct lane *lane) {
    const struct result *result = &lane->rows_read;
    struct buffer frame = {0};
    bool is_scan = lane->request == SCRIPT_REQUEST_SCAN;
    lane->request = 0;
    if (result->kind == RESULT_ERROR && !(is_scan && result->code == ERROR_TOOBIG)) {
        batch_read_failed(lane, result);
        abort_batch(lane);
        return;
    }
    script_frame_begin(&frame);
    if (is_scan) {
        result_encode(&frame, result);
    } else {
        reads_put_rows(lane, &frame);
    }
    script_frame_end(&frame);
    if (lane->is_replaced) {
        buffer_free(&frame);
        abort_batch(lane);
    } else {
        sandboxes_reply(lane->scripts->options.sandboxes, lane, &frame);
    }
}

/* Sends SIGTERM at the first timeout. Sends SIGKILL at the second, or if the process never became
 * ready. */
static void kill_timed_out(struct lane *lane) {
    sandboxes_kill(lane->scripts->options.sandboxes, lane, lane->is_signaled || !lane->has_begun);
    lane->is_signaled = true;
    lane->until_ms = scripts_now(lane->scripts) + LIMIT_SCRIPT_WALL_MS;
}

/* A script that asks for rows is not stuck, however long it has waited for the CPU or for its
 * project's share of the shard. It occupies a process meanwhile, so the extensions are limited. */
static void extend_deadline(struct lane *lane, uint64_t now_ms) {
    enum { EXTENSIONS_MAX = 5 };
    uint64_t limit_ms = lane_wall_limit_ms(lane);
    if (!lane->is_signaled && lane_has_level_6(lane) &&
        now_ms <= lane->started_ms + EXTENSIONS_MAX * limit_ms) {
        lane->until_ms = now_ms + limit_ms;
    }
}

/* Returns true if the batch has become long, has no slot, and blocks another project. */
static bool must_yield(struct lane *lane, uint64_t now_ms) {
    struct scripts *scripts = lane->scripts;
    if (lane->is_long || !lane->has_begun || lane->is_signaled || lane->is_killed ||
        now_ms < lane->started_ms + SCRIPTS_LONG_MS) {
        return false;
    }
    lane->expects_long = true;
    lane->is_long = scripts_have_long_slot(scripts) && !scripts->has_long_waiter;
    scripts->n_long += lane->is_long;
    return !lane->is_long && scripts->has_waiter && lane_has_level_6(lane);
}

/* A read-only script whose reads have seen different states has to run again. If it is long, then
 * finishing this run and retrying here would use its time limit several times over. */
static bool is_running_in_vain(const struct lane *lane, uint64_t now_ms) {
    return lane->is_read_only && lane->is_torn && lane->rows_read.kind != RESULT_ERROR &&
           !lane->is_replaced && !lane->is_signaled && !lane->is_killed &&
           now_ms >= lane->started_ms + SCRIPTS_LONG_MS;
}

/* The time limit starts when the sandbox is ready, because starting a process can be slow on a busy
 * machine. */
static void start_clock_if_ready(struct lane *lane, uint64_t now_ms) {
    if (!lane->has_begun && sandboxes_is_ready(lane->scripts->options.sandboxes, lane)) {
        lane->has_begun = true;
        lane->started_ms = now_ms;
        lane->until_ms = now_ms + lane_wall_limit_ms(lane);
    }
}

/* A script that waits for a busy shard occupies its process just as a long one does. */
static void watch_waiting(struct lane *lane) {
    uint64_t now_ms = scripts_now(lane->scripts);
    start_clock_if_ready(lane, now_ms);
    if (must_yield(lane, now_ms)) {
        lane->scripts->has_waiter = false;
        stop_sandbox(lane);
        lane_set_state(lane, LANE_FINISHING);
    }
}

static void watch_running(struct lane *lane) {
    uint64_t now_ms = scripts_now(lane->scripts);
    start_clock_if_ready(lane, now_ms);
    lane->progress_ms = lane->index == 0 ? now_ms : lane->progress_ms;
    if (lane->request != 0) {
        extend_deadline(lane, now_ms);
    }
    if (lane->request != 0 && lane->index != 0 && lane->rows_read.kind == RESULT_ERROR) {
        abort_batch(lane); /* The read has timed out behind the proposed batch. */
    } else if (now_ms > lane->until_ms) {
        kill_timed_out(lane); /* checked first, since a script can request keys forever */
    } else if (is_running_in_vain(lane, now_ms)) {
        stop_sandbox(lane);
        batch_delegate(lane);
        lane_set_state(lane, LANE_FINISHING);
    } else if (must_yield(lane, now_ms)) {
        lane->scripts->has_waiter = false;
        abort_batch(lane);
    } else if (lane->request != 0) {
        answer_request(lane);
    }
}

void execution_advance(struct lane *lane) {
    struct scripts *scripts = lane->scripts;
    commit_settle(lane);
    if (!reads_are_done(lane)) {
        if (lane->state == LANE_RUNNING) {
            watch_waiting(lane);
        }
        return;
    }
    if (lane->state == LANE_READING) {
        /* The reservation may have expired, or its sandbox been killed for a protocol error. */
        if (sandboxes_available(scripts->options.sandboxes) > 0) {
            start_sandbox(lane);
        }
    } else if (lane->state == LANE_RUNNING) {
        watch_running(lane);
    } else if (lane->state == LANE_FINISHING) {
        finish_batch(lane);
    } else if (lane->state == LANE_READY_TO_PROPOSE) {
        commit_propose(lane);
    }
}

static void describe_stop(const struct lane *lane, char text[ERROR_MESSAGE_SIZE]) {
    if (lane->is_killed) {
        snprintf(text, ERROR_MESSAGE_SIZE,
                 "Script killed by user with SCRIPT KILL... Nothing was written");
    } else {
        snprintf(
            text, ERROR_MESSAGE_SIZE,
            "this script was terminated: it took more than %u ms of processor time, or too long "
            "in total (script_time_ms); nothing was written",
            lane->cpu_limit_ms);
    }
}

static void pause_lane(struct lane *lane) {
    lane->not_before_ms = scripts_now(lane->scripts) + SCRIPTS_PAUSE_MS;
}

/* Returns NULL if the batch has no such position. */
static struct run *run_at(struct lane *lane, uint32_t position) {
    LIST_EACH(struct run, run, &lane->batch, link) {
        if (position-- == 0) {
            return run;
        }
    }
    return NULL;
}

/* Passes a run's CPU time to its gateway, for the slow log. Returns false if the report is invalid.
 */
static bool take_run_time(struct lane *lane, struct reader *report) {
    struct run *run = run_at(lane, reader_u32(report));
    uint32_t cpu_ms = reader_u32(report);
    if (run == NULL || !reader_done(report)) {
        return false;
    }
    if (run->op != NULL) {
        run->op->script_cpu_ms = cpu_ms;
    } else if (lane_has_level_6(lane)) {
        router_report_script_time(lane->scripts->options.router, &run->script, cpu_ms);
    }
    return true;
}

/* Fails the killed script that the report names. The batch had no effect, and its other scripts are
 * retried. So is the script itself, once, if wrong rows may have caused its timeout. */
static void fail_killed_script(struct lane *lane, struct reader *report) {
    struct run *run = run_at(lane, reader_u32(report));
    bool has_doubt = reader_u8(report) != 0;
    char text[ERROR_MESSAGE_SIZE];
    if (run == NULL || (has_doubt && !lane->is_killed && lane_first(lane)->tries++ == 0)) {
        return;
    }
    describe_stop(lane, text);
    pause_lane(lane);
    lane->n_timeouts += !lane->is_killed;
    run_fail(lane, run, ERROR_GENERIC, text);
}

/* Fails the script if it was alone in its batch. Otherwise retries the scripts individually to find
 * the cause. A wrong guess could also have crashed the process, and a retry does not guess. */
static void on_died(struct lane *lane, const char *text) {
    bool may_have_guessed = lane->has_level_5 && !lane->is_read_only && !lane->is_retry;
    if (lane->batch.next->next == &lane->batch &&
        (!may_have_guessed || lane->is_signaled || lane->is_killed)) {
        pause_lane(lane);
        run_fail(lane, lane_first(lane), ERROR_GENERIC, text);
    }
    lane->n_unbatched += list_count(&lane->batch);
}

static void refuse_batch(struct lane *lane, const char *text) {
    LIST_EACH_SAFE(struct run, run, &lane->batch, link) {
        run_fail(lane, run, ERROR_GENERIC, text);
    }
}

/* Nothing is published yet: a message becomes one of the script's effects. Returns false if the
 * question is malformed. */
static bool answer_admission(struct lane *lane, struct reader *question) {
    const struct scripts_options *options = &lane->scripts->options;
    const struct command_rule *rule = command_rule_of(reader_u8(question));
    struct slice name = reader_bytes(question);
    uint64_t size_bytes = reader_u64(question);
    struct result result = {0};
    struct buffer frame = {0};
    if (rule == NULL || !reader_done(question)) {
        return false;
    }
    options->admit(options->data, rule->kind, lane_project(lane), name, size_bytes, &result);
    if (result.kind != RESULT_ERROR) {
        lane_admit_level(lane, rule->level);
    }
    script_frame_begin(&frame);
    result_encode(&frame, &result);
    script_frame_end(&frame);
    result_free(&result);
    sandboxes_reply(options->sandboxes, lane, &frame);
    return true;
}

/* Returns whether the batch has ended. */
static bool take_frame(struct lane *lane, struct buffer *frame) {
    struct reader reader = reader_make(buffer_slice(frame));
    uint8_t kind = reader_u8(&reader);
    if (kind == SCRIPT_TIME && take_run_time(lane, &reader)) {
        return false;
    }
    if (lane->request != 0 && kind != SCRIPT_KILLED) {
        kind = 0; /* A sandbox must wait for the answer to its request. */
    }
    if ((kind == SCRIPT_REQUEST_ROWS && reads_fetch(lane, reader.rest)) ||
        (kind == SCRIPT_REQUEST_SCAN && reads_scan(lane, reader.rest))) {
        lane->request = kind;
        return false;
    }
    if (kind == SCRIPT_REQUEST_ADMISSION && answer_admission(lane, &reader)) {
        return false;
    }
    if (kind == SCRIPT_KILLED) {
        sandboxes_kill(lane->scripts->options.sandboxes, lane, true); /* it is about to end */
        fail_killed_script(lane, &reader);
    } else if (kind != SCRIPT_DONE || !batch_handle_results(lane, frame, reader.rest)) {
        sandboxes_kill(lane->scripts->options.sandboxes, lane, true);
        on_died(lane,
                "this script touched more keys than a log entry can hold; nothing was written");
    } else {
        lane->n_timeouts = 0;
        lane->expects_long = false;
    }
    return true;
}

void execution_take_event(struct scripts *scripts, struct sandbox_event *event) {
    struct lane *lane = event->work;
    bool ended = true;
    if (event->cpu_us > 0) {
        scripts->options.count_time(scripts->options.data, lane_project(lane), lane->read_index,
                                    event->cpu_us);
    }
    if (event->kind == SANDBOX_FRAME_RECEIVED) {
        ended = take_frame(lane, &event->frame);
    } else if (event->kind == SANDBOX_DIED) {
        char text[ERROR_MESSAGE_SIZE] =
            "this script was terminated: its process crashed or was killed; nothing was written";
        if (lane->is_signaled || lane->is_killed) {
            describe_stop(lane, text);
        }
        on_died(lane, text);
    } else if (event->kind == SANDBOX_TOO_LARGE) {
        on_died(lane, "this script was terminated: it took too much memory (script_memory); "
                      "nothing was written");
    } else if (event->kind == SANDBOX_EVICTED) {
        pause_lane(lane);
    } else {
        refuse_batch(lane, "cannot start a script process: this server was built without Lua 5.1, "
                           "or is not allowed to create processes");
    }
    if (!ended) {
        return;
    }
    lane->request = 0;
    sandboxes_end_batch(scripts->options.sandboxes, lane);
    lane_set_state(lane, LANE_FINISHING);
}
