/* Queues, schedules, retries and times out scripts. */
#include "node/scripts/scripts.h"

#include <stdio.h>

#include "base/crc32c.h"
#include "base/fair_share.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/scripts/scripts_internal.h"
#include "protocol/resp.h"

static uint64_t now(const struct scripts *scripts) {
    return scripts->options.now_ms(scripts->options.data);
}

/* ---- lanes ---- */

static uint32_t lane_hash(struct slice project, bool is_read_only) {
    return crc32c(is_read_only, project.data, project.size);
}

static struct lane *find_lane(struct scripts *scripts, unsigned shard, struct slice project,
                              bool is_read_only) {
    uint32_t hash = lane_hash(project, is_read_only);
    HASH_EACH_MATCH(struct lane, lane, &scripts->lanes, link, hash) {
        if (lane->is_read_only == is_read_only && lane->shard == shard &&
            slice_equal(lane_project(lane), project)) {
            return lane;
        }
    }
    return NULL;
}

static struct lane *get_lane(struct scripts *scripts, unsigned shard, struct slice project,
                             bool is_read_only) {
    struct lane *lane = find_lane(scripts, shard, project, is_read_only);
    if (lane != NULL) {
        return lane;
    }
    lane = mem_zalloc(1, sizeof *lane + project.size);
    lane->scripts = scripts;
    lane->shard = shard;
    lane->is_read_only = is_read_only;
    lane->name_size = project.size;
    memcpy(lane->name, project.data, project.size);
    list_init(&lane->queued);
    list_init(&lane->waiting);
    list_init(&lane->proposed);
    list_init(&lane->batch);
    list_init(&lane->finished);
    hash_table_insert(&scripts->lanes, &lane->link, lane_hash(project, is_read_only));
    list_push(&scripts->queue, &lane->queued);
    return lane;
}

static void release_run(struct run *run) {
    list_remove(&run->link);
    buffer_free(&run->script.command);
    buffer_free(&run->requested);
    buffer_free(&run->failure);
    mem_free(run->calls);
    mem_free(run);
}

static void release_finished(struct lane *lane) {
    while (!list_empty(&lane->finished)) {
        release_run(LIST_ENTRY(lane->finished.next, struct run, link));
    }
}

static void free_lane(struct lane *lane) {
    ASSERT(list_empty(&lane->waiting) && list_empty(&lane->proposed) && list_empty(&lane->batch) &&
           lane->n_reads == 0);
    release_finished(lane);
    router_release_hold(&lane->hold);
    hash_table_remove(&lane->scripts->lanes, &lane->link);
    list_remove(&lane->queued);
    result_free(&lane->rows_read);
    result_free(&lane->sources_result);
    payload_unref(lane->effects);
    mem_free(lane->batch_sources);
    buffer_free(&lane->names);
    mem_free(lane);
}

/* A lane that enters LANE_WAITING moves to the back of the queue, where start_lanes() frees it if
 * it is empty. */
static void set_state(struct lane *lane, enum lane_state state) {
    struct scripts *scripts = lane->scripts;
    scripts->n_reading -= lane->state == LANE_READING;
    scripts->n_reading += state == LANE_READING;
    lane->state = state;
    list_move(state == LANE_WAITING ? &scripts->queue : &scripts->busy, &lane->queued);
}

/* ---- scripts ---- */

static uint64_t run_bytes(const struct run *run) {
    return SCRIPTS_CALL_OVERHEAD_BYTES + run->script.command.size;
}

/* A run that belongs to a batch stays allocated until the batch ends, because the batch's shared
 * sources point into it. */
static void free_run(struct lane *lane, struct run *run) {
    uint64_t bytes = run_bytes(run);
    lane->bytes -= bytes;
    lane->scripts->waiting_bytes -= bytes;
    if (run->was_batched && lane->state != LANE_WAITING) {
        list_move(&lane->finished, &run->link);
    } else {
        release_run(run);
    }
}

static void send_result(struct scripts *scripts, const struct run *run, struct result *result) {
    if (run->op != NULL) {
        run->op->done(run->op, result);
    } else {
        router_answer_script(scripts->options.router, &run->script, result);
    }
    result_free(result);
}

static void refuse_unqueued(struct scripts *scripts, struct run *run, enum error_code code,
                            const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    send_result(scripts, run, &result);
    release_run(run);
}

void run_answer(struct lane *lane, struct run *run, struct result *result) {
    if (run->op != NULL) {
        run->op->seen_index = lane->read_index;
        run->op->shard = lane->read_index > 0 ? lane->read_shard : run->op->shard;
    }
    send_result(lane->scripts, run, result);
    free_run(lane, run);
}

void run_refuse(struct lane *lane, struct run *run, enum error_code code, const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    run_answer(lane, run, &result);
}

void run_fail(struct lane *lane, struct run *run, enum error_code code, const char *text) {
    if (run->once.size > 0) {
        resp_write_error(&run->failure, error_prefix(code), text);
    } else {
        run_refuse(lane, run, code, text);
    }
}

static bool is_wanted(const struct lane *lane, const struct run *run) {
    return run->op != NULL || router_wants_script(lane->scripts->options.router, &run->script);
}

static bool kill_running(struct lane *lane) {
    if (lane == NULL || lane->state != LANE_RUNNING || !lane->has_begun) {
        return false;
    }
    sandboxes_kill(lane->scripts->options.sandboxes, lane, false);
    lane->is_killed = true;
    return true;
}

/* Handles SCRIPT KILL. Stops the project's running script on this node, preferring one that may
 * write over a read-only one. */
static void answer_kill(struct lane *lane, struct run *run) {
    struct result result = {.kind = RESULT_REPLY};
    bool is_signaled =
        kill_running(find_lane(lane->scripts, lane->shard, lane_project(lane), false)) ||
        kill_running(find_lane(lane->scripts, lane->shard, lane_project(lane), true));
    buffer_append_slice(
        &result.data,
        slice_of(is_signaled ? "+OK\r\n" : "-NOTBUSY No scripts in execution right now.\r\n"));
    run_answer(lane, run, &result);
}

static void add_run(struct lane *lane, struct run *run) {
    struct scripts *scripts = lane->scripts;
    uint64_t bytes = run_bytes(run);
    bool fits = fair_share_allows(SCRIPTS_WAITING_BYTES, scripts->waiting_bytes, lane->bytes);
    run->since_ms = now(scripts);
    lane->bytes += bytes;
    scripts->waiting_bytes += bytes;
    list_push(&lane->waiting, &run->link);
    if ((run->calls[0].flags & SCRIPT_CALL_KILL) != 0) {
        answer_kill(lane, run);
    } else if (!fits) {
        run_refuse(
            lane, run, ERROR_BUSY,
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
        refuse_unqueued(scripts, run, ERROR_INVALID,
                        "the script request is malformed or too large; it was not executed");
        return;
    }
    unsigned shard = op != NULL ? op->shard : run->script.shard;
    add_run(get_lane(scripts, shard, project_owner(run->command.project), op != NULL), run);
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

/* ---- batches ---- */

/* Holds the project's other writes if the batch that starts with `first` is likely to conflict with
 * them. Below feature level 5, a hold delays other projects too, so it is a last resort. */
static void hold_if_contended(struct lane *lane, const struct run *first) {
    struct router *router = lane->scripts->options.router;
    bool is_contended = router_level(router, lane->shard) >= MACHINE_LEVEL_5
                            ? first->tries > 0 || now(lane->scripts) < lane->contended_until_ms
                            : first->tries > 1;
    if (is_contended && !lane->is_read_only) {
        router_hold(router, lane->shard, lane_project(lane), &lane->hold);
    }
}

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
        lane->has_level_5 = lane->has_level_5 || run_is_nested(run);
        run->was_batched = true;
        list_move(&lane->batch, &run->link);
    }
    lane->n_unbatched -= lane->n_unbatched > 0 ? 1 : 0;
}

static void begin_batch(struct lane *lane) {
    const struct router *router = lane->scripts->options.router;
    const struct run *first = LIST_ENTRY(lane->waiting.next, struct run, link);
    lane->is_retry = first->was_batched;
    lane->ahead_ms = lane->is_retry ? lane->ahead_ms : 0;
    lane->is_killed = false;
    lane->n_stored = 0;
    fill_batch(lane, first);
    if (lane->has_level_5 || lane->admitted_level >= MACHINE_LEVEL_5 ||
        router_level(router, lane->shard) >= MACHINE_LEVEL_5) {
        lane->has_level_5 = true;
        lane->admitted_level = MACHINE_LEVEL_5;
    }
    hold_if_contended(lane, first);
    lane->min_index = router_committed(router, lane->shard);
    if (lane->hold.route != NULL && lane->hold.index > lane->min_index) {
        lane->min_index = lane->hold.index;
    }
    set_state(lane, LANE_READING);
    /* In this order, the sources cannot belong to a later project than the one whose ID is read. */
    sources_read(lane);
    reads_begin(lane);
    if (lane->index > lane->min_index) {
        lane->min_index = lane->index; /* Rows must include the effects of the proposed batch. */
    }
}

void requeue_runs(struct lane *lane, struct list_node *from) {
    struct list_node *others = lane->waiting.next;
    while (from != &lane->batch) {
        struct list_node *next = from->next;
        list_remove(from);
        list_insert_before(others, from);
        from = next;
    }
}

static void end_batch(struct lane *lane) {
    router_release_hold(&lane->hold);
    payload_unref(lane->effects);
    lane->effects = NULL;
    requeue_runs(lane, lane->batch.next);
    release_finished(lane);
    set_state(lane, LANE_WAITING);
}

/* Returns true if is_wanted() equals `wanted` for any of the runs. */
static bool has_run_with_status(const struct lane *lane, const struct list_node *runs,
                                bool wanted) {
    LIST_EACH(const struct run, run, runs, link) {
        if (is_wanted(lane, run) == wanted) {
            return true;
        }
    }
    return false;
}

/* Drops scripts that were abandoned or that their gateway will resend. */
static void drop_unwanted(struct lane *lane, struct list_node *runs) {
    LIST_EACH_SAFE(struct run, run, runs, link) {
        if (!is_wanted(lane, run)) {
            free_run(lane, run);
        }
    }
}

static void note_conflict(struct lane *lane, struct run *run) {
    run->tries++;
    lane->contended_until_ms = now(lane->scripts) + SCRIPTS_CONTENDED_MS;
}

/* The held writes directly follow the batch. Holding later ones right away lets the next batch
 * begin as soon as these entries are applied. */
static void let_writes_pass(struct lane *lane) {
    router_release_hold(&lane->hold);
    if (!list_empty(&lane->waiting)) {
        hold_if_contended(lane, LIST_ENTRY(lane->waiting.next, struct run, link));
    }
}

/* Clears lane->effects once they are in the log. */
static void append_if_due(struct lane *lane) {
    struct router *router = lane->scripts->options.router;
    bool is_ahead = lane->ahead_ms > 0;
    if (is_ahead && router_time_ms(router, lane->shard) < lane->time_ms) {
        return;
    }
    uint64_t index;
    if (!router_propose_scripts(router, lane->shard, lane->effects,
                                is_ahead ? lane->time_ms : UINT64_MAX, &index)) {
        return;
    }
    /* A resent script has the request ID of its earlier attempt, whose conflict may have marked
     * it. */
    LIST_EACH(struct run, run, &lane->batch, link) {
        run->has_conflict = false;
    }
    lane->index = index;
    lane->was_held = lane->hold.route != NULL;
    payload_unref(lane->effects);
    lane->effects = NULL;
}

/* Any other entry would move the shard's clock past the time of a batch that ran ahead. */
static void before_other_entry(struct router_hold *hold) {
    struct lane *lane = LIST_ENTRY(hold, struct lane, hold);
    if (lane->effects != NULL && !has_run_with_status(lane, &lane->batch, false)) {
        append_if_due(lane);
    }
}

static void check_and_append(struct lane *lane) {
    struct scripts *scripts = lane->scripts;
    struct router *router = scripts->options.router;
    if (has_run_with_status(lane, &lane->batch, false)) {
        drop_unwanted(lane, &lane->batch);
        end_batch(lane); /* the other effects may depend on the dropped scripts */
        return;
    }
    /* No version reveals a key that was created after a scan, so there must not be any. */
    if (lane->has_scanned && lane->hold.route == NULL) {
        note_conflict(lane, lane_first(lane));
        end_batch(lane);
        return;
    }
    struct result refusal = {0};
    if (router_refuses_script(router, lane->shard, lane->grows, &refusal)) {
        batch_refuse(lane, &refusal);
        result_free(&refusal);
        end_batch(lane);
        return;
    }
    append_if_due(lane);
    lane->hold.before_proposal = lane->ahead_ms > 0 ? before_other_entry : NULL;
}

/* The next batch can run while this one commits, because its sandbox still has the rows that this
 * one wrote, and verifies them later. That pays only if the next batch is about as large. It is not
 * possible if the next batch needs new sources or a new sandbox, or if other writes come between.
 */
static uint64_t overlap_threshold(const struct lane *lane) {
    uint64_t bytes = 0;
    if (lane->project_id == 0 || lane->n_stored > 0 || lane->was_held || lane->hold.route != NULL ||
        lane->ahead_ms > 0) {
        return UINT64_MAX;
    }
    LIST_EACH(const struct run, run, &lane->proposed, link) {
        bytes += run_bytes(run);
    }
    return bytes + bytes / 4 * 3; /* lane->bytes includes the proposed batch. */
}

/* Scripts take effect in order, so a batch waits for the outcome of the previous one, and runs
 * again if part of that has to. */
static void propose(struct lane *lane) {
    if (!list_empty(&lane->proposed)) {
        if (lane->index == 0) {
            end_batch(lane);
        }
        return;
    }
    if (lane->effects != NULL) {
        check_and_append(lane);
    }
    if (lane->state == LANE_READY_TO_PROPOSE && lane->effects == NULL) {
        let_writes_pass(lane);
        list_splice_tail(&lane->proposed, &lane->batch);
        lane->overlap_bytes = overlap_threshold(lane);
        release_finished(lane);
        set_state(lane, LANE_WAITING);
    }
}

/* If the first script has a conflict despite a hold, one of its keys has expired during the run.
 * The shard's clock cannot wait for one project. The retry therefore runs as of a time by which it
 * should have finished, and its entry waits for that time and carries it. */
static uint64_t next_ahead_ms(const struct lane *lane) {
    enum { MARGIN_MS = 5, AHEAD_MAX_MS = 1500 };
    const struct run *first = LIST_ENTRY(lane->proposed.next, const struct run, link);
    if (!lane->has_level_5 || !lane->was_held || !first->has_conflict) {
        return 0;
    }
    uint64_t ahead_ms = lane->duration_ms + lane->duration_ms / 2 + MARGIN_MS;
    return ahead_ms < AHEAD_MAX_MS ? ahead_ms : AHEAD_MAX_MS;
}

/* Keeps the proposed scripts that had a conflict; the router has answered the others. The outcome
 * is known when the entry is applied, or when no script is wanted any more, since after a leader
 * change the entry may never be applied. */
static void settle_proposal(struct lane *lane) {
    if (list_empty(&lane->proposed) || lane->index == 0 ||
        (router_applied(lane->scripts->options.router, lane->shard) < lane->index &&
         has_run_with_status(lane, &lane->proposed, true))) {
        return;
    }
    lane->index = 0;
    lane->ahead_ms = next_ahead_ms(lane);
    if (lane->state == LANE_RUNNING && lane->request != 0 && !lane->is_signaled) {
        lane->until_ms = now(lane->scripts) + LIMIT_SCRIPT_WALL_MS; /* It has waited for this. */
    }
    LIST_EACH_SAFE(struct run, run, &lane->proposed, link) {
        if (!run->has_conflict || !is_wanted(lane, run)) {
            free_run(lane, run);
        } else {
            note_conflict(lane, run);
        }
    }
}

static void requeue_proposed(struct lane *lane) {
    list_splice_tail(&lane->proposed, &lane->waiting);
    list_splice_tail(&lane->waiting, &lane->proposed);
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
    run_answer(lane, lane_first(lane), &lane->rows_read);
}

static void finish_batch(struct lane *lane) {
    if (lane->is_delegated) {
        answer_delegated(lane);
    }
    if (lane->effects != NULL) {
        lane->duration_ms = now(lane->scripts) - lane->started_ms;
        set_state(lane, LANE_READY_TO_PROPOSE);
        propose(lane);
    } else {
        end_batch(lane);
    }
}

static void start_sandbox(struct lane *lane) {
    struct buffer frame = {0};
    lane->started_ms = now(lane->scripts);
    drop_unwanted(lane, &lane->batch);
    if (list_empty(&lane->batch) || batch_skip_decided(lane) || !batch_encode(lane, &frame)) {
        finish_batch(lane);
        return;
    }
    set_state(lane, LANE_RUNNING);
    lane->is_signaled = false;
    lane->has_begun = false;
    lane->until_ms = lane->started_ms + LIMIT_SCRIPT_START_MS;
    struct buffer tenant =
        lane->scripts->options.shares_sandboxes ? (struct buffer){0} : lane_identity(lane);
    sandboxes_begin_batch(lane->scripts->options.sandboxes, buffer_slice(&tenant), lane, &frame);
    buffer_free(&tenant);
}

static void abort_batch(struct lane *lane) {
    lane->request = 0;
    sandboxes_kill(lane->scripts->options.sandboxes, lane, true);
    sandboxes_end_batch(lane->scripts->options.sandboxes, lane);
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
    lane->until_ms = now(lane->scripts) + LIMIT_SCRIPT_WALL_MS;
}

/* The time limit starts when the sandbox is ready, because starting a process can be slow on a busy
 * machine. */
static void watch_running(struct lane *lane) {
    uint64_t now_ms = now(lane->scripts);
    if (!lane->has_begun && sandboxes_is_ready(lane->scripts->options.sandboxes, lane)) {
        lane->has_begun = true;
        lane->until_ms = now_ms + LIMIT_SCRIPT_WALL_MS;
    }
    if (lane->request != 0 && lane->index != 0 && lane->rows_read.kind == RESULT_ERROR) {
        abort_batch(lane); /* The read has timed out behind the proposed batch. */
    } else if (now_ms > lane->until_ms) {
        kill_timed_out(lane); /* checked first, since a script can request keys forever */
    } else if (lane->request != 0) {
        answer_request(lane);
    }
}

static void advance(struct lane *lane) {
    struct scripts *scripts = lane->scripts;
    settle_proposal(lane);
    if (!reads_are_done(lane)) {
        return;
    }
    if (lane->state == LANE_READING) {
        /* The reserved sandbox may since have been killed for a protocol error. */
        if (sandboxes_available(scripts->options.sandboxes) > 0) {
            start_sandbox(lane);
        }
    } else if (lane->state == LANE_RUNNING) {
        watch_running(lane);
    } else if (lane->state == LANE_FINISHING) {
        finish_batch(lane);
    } else if (lane->state == LANE_READY_TO_PROPOSE) {
        propose(lane);
    }
}

/* ---- sandbox events ---- */

/* Fails the killed script at position `number`. The batch had no effect, and its other scripts are
 * retried. So is the script itself, once, if wrong rows may have caused its timeout. */
static void fail_killed_script(struct lane *lane, struct reader *report) {
    uint32_t number = reader_u32(report);
    bool has_doubt = reader_u8(report) != 0;
    char text[ERROR_MESSAGE_SIZE];
    struct list_node *at = lane->batch.next;
    for (uint32_t i = 0; i < number && at != &lane->batch; i++) {
        at = at->next;
    }
    if (at == &lane->batch || (has_doubt && !lane->is_killed && lane_first(lane)->tries++ == 0)) {
        return;
    }
    if (lane->is_killed) {
        snprintf(text, sizeof text,
                 "Script killed by user with SCRIPT KILL... Nothing was written");
    } else {
        snprintf(text, sizeof text,
                 "this script was terminated: it took more than %d ms of processor time, or %d ms "
                 "in total; nothing was written",
                 LIMIT_SCRIPT_CPU_MS, LIMIT_SCRIPT_WALL_MS);
    }
    lane->not_before_ms = now(lane->scripts) + LIMIT_SCRIPT_CPU_MS;
    run_fail(lane, LIST_ENTRY(at, struct run, link), ERROR_GENERIC, text);
}

/* Fails the script if it was alone in its batch. Otherwise retries the scripts individually to find
 * the cause. A wrong guess could also have crashed the process, and a retry does not guess. */
static void on_died(struct lane *lane, const char *text) {
    bool may_have_guessed = lane->has_level_5 && !lane->is_read_only && !lane->is_retry;
    if (lane->batch.next->next == &lane->batch &&
        (!may_have_guessed || lane->is_signaled || lane->is_killed)) {
        lane->not_before_ms = now(lane->scripts) + LIMIT_SCRIPT_CPU_MS;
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
    if (result.kind != RESULT_ERROR && rule->level > lane->admitted_level) {
        lane->admitted_level = rule->level;
    }
    script_frame_begin(&frame);
    result_encode(&frame, &result);
    script_frame_end(&frame);
    result_free(&result);
    sandboxes_reply(options->sandboxes, lane, &frame);
    return true;
}

/* Returns whether the batch has ended. */
static bool take_frame(struct lane *lane, struct slice frame) {
    struct reader reader = reader_make(frame);
    uint8_t kind = reader_u8(&reader);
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
    } else if (kind != SCRIPT_DONE || !batch_handle_results(lane, reader.rest)) {
        sandboxes_kill(lane->scripts->options.sandboxes, lane, true);
        on_died(lane,
                "this script touched more keys than a log entry can hold; nothing was written");
    }
    return true;
}

static void take_event(struct scripts *scripts, struct sandbox_event *event) {
    struct lane *lane = event->work;
    bool ended = true;
    if (event->cpu_us > 0) {
        scripts->options.count_time(scripts->options.data, lane_project(lane), lane->read_index,
                                    event->cpu_us);
    }
    if (event->kind == SANDBOX_FRAME_RECEIVED) {
        ended = take_frame(lane, buffer_slice(&event->frame));
    } else if (event->kind == SANDBOX_DIED) {
        on_died(lane, "this script was terminated: it took too much memory; nothing was written");
    } else {
        refuse_batch(lane, "cannot start a script process: this server was built without Lua 5.1, "
                           "or is not allowed to create processes");
    }
    if (!ended) {
        return;
    }
    lane->request = 0;
    sandboxes_end_batch(scripts->options.sandboxes, lane);
    set_state(lane, LANE_FINISHING);
}

/* ---- scheduling ---- */

/* Scripts need a feature level at which every node understands their commands. */
static bool cluster_supports_scripts(const struct lane *lane) {
    return router_supports_scripts(lane->scripts->options.router, lane->shard);
}

static void reject_timed_out(struct lane *lane, uint64_t now_ms) {
    LIST_DRAIN(struct run, run, &lane->waiting, link) {
        if (run->since_ms + SCRIPTS_WAIT_MS > now_ms) {
            return;
        }
        if (!cluster_supports_scripts(lane)) {
            /* That level needs no finalization, so it follows once all nodes are connected. */
            run_refuse(lane, run, ERROR_NOLEADER,
                       "this shard has not reached the feature level for scripts yet; try again");
            continue;
        }
        run_refuse(lane, run, ERROR_BUSY,
                   run->tries > 0 ? "concurrent writes changed this script's keys on every run; "
                                    "this attempt had no effect; try again"
                                  : "the script timed out behind earlier scripts of this project; "
                                    "this attempt had no effect; try again");
    }
}

/* A batch that overlaps another occupies its sandbox while it waits, so it takes only a spare one.
 */
static bool may_overlap(const struct lane *lane, unsigned free) {
    return lane->bytes >= lane->overlap_bytes &&
           free > lane->scripts->n_reading + LIMIT_SCRIPTS_RUNNING / 2;
}

/* Starts a batch for each waiting lane in queue order, while sandboxes are available. */
static void start_lanes(struct scripts *scripts) {
    uint64_t now_ms = now(scripts);
    unsigned free = sandboxes_available(scripts->options.sandboxes);
    LIST_EACH_SAFE(struct lane, lane, &scripts->queue, queued) {
        settle_proposal(lane);
        if (lane->index == 0) {
            requeue_proposed(lane);
        } else if (!may_overlap(lane, free)) {
            continue;
        }
        drop_unwanted(lane, &lane->waiting);
        reject_timed_out(lane, now_ms);
        if (lane->bytes == 0 && lane->contended_until_ms <= now_ms) {
            free_lane(lane);
        } else if (!list_empty(&lane->waiting) && scripts->n_reading < free &&
                   lane->not_before_ms <= now_ms && cluster_supports_scripts(lane)) {
            begin_batch(lane);
        } else {
            router_release_hold(&lane->hold);
        }
    }
}

static void mark_conflict(struct list_node *runs, struct gateway_request_id request_id) {
    LIST_EACH(struct run, run, runs, link) {
        const struct gateway_request_id *own = &run->script.request_id;
        run->has_conflict =
            run->has_conflict || (own->sequence == request_id.sequence &&
                                  own->node == request_id.node && own->boot == request_id.boot);
    }
}

static void collect_conflicts(struct scripts *scripts) {
    struct gateway_request_id request_id;
    while (router_take_lost_script(scripts->options.router, &request_id)) {
        HASH_EACH(struct lane, lane, &scripts->lanes, link) {
            mark_conflict(&lane->proposed, request_id);
            mark_conflict(&lane->batch, request_id); /* See before_other_entry(). */
        }
    }
}

void scripts_run(struct scripts *scripts) {
    struct sandbox_event event;
    collect_conflicts(scripts);
    while (sandboxes_take_event(scripts->options.sandboxes, &event)) {
        take_event(scripts, &event);
        buffer_free(&event.frame);
    }
    LIST_EACH_SAFE(struct lane, lane, &scripts->busy, queued) {
        advance(lane);
    }
    take_calls(scripts);
    start_lanes(scripts);
}

/* ---- creation and shutdown ---- */

struct scripts *scripts_new(const struct scripts_options *options) {
    struct scripts *scripts = mem_zalloc(1, sizeof *scripts);
    scripts->options = *options;
    scripts->recent = recent_texts_new(SCRIPTS_SOURCE_CACHE_BYTES);
    list_init(&scripts->queue);
    list_init(&scripts->busy);
    list_init(&scripts->submitted);
    return scripts;
}

static const char closing[] = "this node is shutting down";

/* Fails read-only scripts. The router notifies the gateways of the other scripts. */
static void close_lane(struct lane *lane) {
    requeue_runs(lane, lane->batch.next);
    requeue_proposed(lane);
    LIST_DRAIN(struct run, run, &lane->waiting, link) {
        if (run->op != NULL) {
            run_refuse(lane, run, ERROR_NOLEADER, closing);
        } else {
            free_run(lane, run);
        }
    }
    free_lane(lane);
}

void scripts_free(struct scripts *scripts) {
    while (!list_empty(&scripts->submitted)) {
        refuse_unqueued(scripts, LIST_ENTRY(scripts->submitted.next, struct run, link),
                        ERROR_NOLEADER, closing);
    }
    HASH_EACH(struct lane, lane, &scripts->lanes, link) {
        close_lane(lane);
    }
    hash_table_free(&scripts->lanes);
    recent_texts_free(scripts->recent);
    mem_free(scripts);
}
