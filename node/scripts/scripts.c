/* Queues, schedules, retries and times out scripts. */
#include "node/scripts/scripts.h"

#include <stdio.h>

#include "base/crc32c.h"
#include "base/fair_share.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/scripts/scripts_internal.h"

static uint64_t now(const struct scripts *scripts) {
    return scripts->options.now_ms(scripts->options.data);
}

/* ---- lanes ---- */

static struct list_node *lines_beside(struct scripts *scripts, struct slice project,
                                      bool is_reads) {
    uint32_t hash = crc32c(is_reads, project.data, project.size);
    return &scripts->lines[hash % SCRIPTS_LINES];
}

static struct line *find_line(struct scripts *scripts, unsigned shard, struct slice project,
                              bool is_reads) {
    struct list_node *list = lines_beside(scripts, project, is_reads);
    LIST_EACH(struct line, line, list, link) {
        if (line->is_reads == is_reads && line->shard == shard &&
            slice_equal(line_name(line), project)) {
            return line;
        }
    }
    return NULL;
}

static struct line *get_line(struct scripts *scripts, unsigned shard, struct slice project,
                             bool is_reads) {
    struct line *line = find_line(scripts, shard, project, is_reads);
    if (line != NULL) {
        return line;
    }
    line = mem_zalloc(1, sizeof *line + project.size);
    line->scripts = scripts;
    line->shard = shard;
    line->is_reads = is_reads;
    line->name_size = project.size;
    memcpy(line->name, project.data, project.size);
    list_init(&line->queued);
    list_init(&line->waiting);
    list_init(&line->batch);
    list_init(&line->over);
    list_push(lines_beside(scripts, project, is_reads), &line->link);
    list_push(&scripts->queue, &line->queued);
    return line;
}

static void release_run(struct run *run) {
    list_remove(&run->link);
    buffer_free(&run->script.command);
    buffer_free(&run->asked);
    mem_free(run);
}

static void release_over(struct line *line) {
    while (!list_empty(&line->over)) {
        release_run(LIST_ENTRY(line->over.next, struct run, link));
    }
}

static void free_line(struct line *line) {
    ASSERT(list_empty(&line->waiting) && list_empty(&line->batch) && line->n_reads == 0);
    release_over(line);
    list_remove(&line->link);
    list_remove(&line->queued);
    result_free(&line->rows_read);
    result_free(&line->texts_read);
    result_free(&line->row_read);
    payload_unref(line->effects);
    mem_free(line->batch_texts);
    mem_free(line->keys);
    mem_free(line);
}

/* A lane that enters LINE_WAITS moves to the back of the queue, where start_lines() frees it if it
 * is empty. */
static void set_state(struct line *line, enum line_state state) {
    struct scripts *scripts = line->scripts;
    scripts->n_reading -= line->state == LINE_READS || line->state == LINE_HOLDS ? 1 : 0;
    scripts->n_reading += state == LINE_READS || state == LINE_HOLDS ? 1 : 0;
    line->state = state;
    list_move(state == LINE_WAITS ? &scripts->queue : &scripts->busy, &line->queued);
}

/* ---- scripts ---- */

/* A run that belongs to a batch stays allocated until the batch ends, because the batch's shared
 * sources and keys point into it. */
static void free_run(struct line *line, struct run *run) {
    uint64_t bytes = SCRIPTS_CALL_BYTES + run->script.command.size;
    line->bytes -= bytes;
    line->scripts->waiting_bytes -= bytes;
    if (run->is_taken && line->state != LINE_WAITS) {
        list_move(&line->over, &run->link);
    } else {
        release_run(run);
    }
}

void run_answer(struct line *line, struct run *run, struct result *result) {
    if (run->op != NULL) {
        run->op->seen_index = line->rows.seen_index;
        run->op->shard = line->rows.seen_index > 0 ? line->rows.shard : run->op->shard;
        run->op->done(run->op, result);
    } else {
        router_answer_script(line->scripts->options.router, &run->script, result);
    }
    result_free(result);
    free_run(line, run);
}

void run_refuse(struct line *line, struct run *run, enum error_code code, const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    run_answer(line, run, &result);
}

static bool is_wanted(const struct line *line, const struct run *run) {
    return run->op != NULL || router_wants_script(line->scripts->options.router, &run->script);
}

static bool kill_running(struct line *line) {
    if (line == NULL || line->state != LINE_RUNS || !line->has_begun) {
        return false;
    }
    sandboxes_kill(line->scripts->options.sandboxes, line, false);
    line->is_killed = true;
    return true;
}

/* Handles SCRIPT KILL. Stops the project's running script on this node, preferring one that may
 * write over a read-only one. */
static void answer_kill(struct line *line, struct run *run) {
    struct result result = {.kind = RESULT_REPLY};
    bool is_told = kill_running(find_line(line->scripts, line->shard, line_name(line), false)) ||
                   kill_running(find_line(line->scripts, line->shard, line_name(line), true));
    buffer_append_slice(
        &result.data,
        slice_of(is_told ? "+OK\r\n" : "-NOTBUSY No scripts in execution right now.\r\n"));
    run_answer(line, run, &result);
}

static void add_run(struct line *line, struct run *run) {
    struct scripts *scripts = line->scripts;
    uint64_t bytes = SCRIPTS_CALL_BYTES + run->script.command.size;
    bool fits = fair_share_allows(SCRIPTS_WAITING_BYTES, scripts->waiting_bytes, line->bytes);
    run->since_ms = now(scripts);
    line->bytes += bytes;
    scripts->waiting_bytes += bytes;
    list_push(&line->waiting, &run->link);
    if ((run->call.flags & SCRIPT_CALL_KILL) != 0) {
        answer_kill(line, run);
    } else if (!fits) {
        run_refuse(
            line, run, ERROR_BUSY,
            "too many scripts of this project are queued at the leader of its shard; try again");
    }
}

/* The gateway node encodes the command, so decoding fails only if that node is faulty. */
static bool decode_run(struct run *run, struct slice command) {
    if (command_decode(command, &run->command, NULL) != ERROR_NONE) {
        return false;
    }
    struct reader args = reader_make(run->command.args);
    return script_call_decode(command_next_arg(&args), &run->call);
}

static void take_calls(struct scripts *scripts) {
    struct router_script script;
    while (router_take_script(scripts->options.router, &script)) {
        struct run *run = mem_zalloc(1, sizeof *run);
        run->script = script;
        list_init(&run->link);
        if (!decode_run(run, buffer_slice(&run->script.command))) {
            struct result result = {0};
            result_set_error(&result, ERROR_INVALID,
                             "internal error: the shard's leader cannot decode the script request");
            router_answer_script(scripts->options.router, &run->script, &result);
            result_free(&result);
            buffer_free(&run->script.command);
            mem_free(run);
            continue;
        }
        add_run(get_line(scripts, script.shard, run->command.project, false), run);
    }
    LIST_DRAIN(struct run, run, &scripts->submitted, link) {
        list_remove(&run->link);
        add_run(get_line(scripts, run->op->shard, run->command.project, true), run);
    }
}

void scripts_submit(struct scripts *scripts, struct op *op) {
    struct run *run = mem_zalloc(1, sizeof *run);
    list_init(&run->link);
    run->op = op;
    bool is_sound = decode_run(run, buffer_slice(&op->command));
    ASSERT(is_sound); /* this node encoded it */
    list_push(&scripts->submitted, &run->link);
}

/* ---- batches ---- */

/* Briefly blocks the shard's other writes. Otherwise a script on frequently written keys could
 * conflict on every attempt. */
static void hold_others(struct line *line, unsigned times) {
    uint64_t ms = SCRIPTS_HOLD_MS * (uint64_t)(times + 1);
    ms = ms < SCRIPTS_HOLD_MAX_MS ? ms : SCRIPTS_HOLD_MAX_MS;
    line->hold_until_ms = now(line->scripts) + ms;
    router_hold(line->scripts->options.router, line->shard, line->hold_until_ms);
}

static void release_others(struct line *line) {
    if (line->hold_until_ms != 0) {
        line->hold_until_ms = 0;
        router_hold(line->scripts->options.router, line->shard, 0);
    }
}

static void begin_batch(struct line *line) {
    unsigned most = line->n_alone > 0 || line->is_reads ? 1 : SCRIPTS_BATCH;
    size_t bytes = 0;
    for (unsigned n = 0; n < most && !list_empty(&line->waiting); n++) {
        struct run *run = LIST_ENTRY(line->waiting.next, struct run, link);
        bytes += run->script.command.size;
        if (n > 0 && bytes > SCRIPTS_BATCH_BYTES) {
            break;
        }
        run->is_lost = false;
        run->asks_anew = false;
        run->is_taken = true;
        list_move(&line->batch, &run->link);
    }
    line->n_alone -= line->n_alone > 0 ? 1 : 0;
    line->is_killed = false;
    const struct run *first = LIST_ENTRY(line->batch.next, struct run, link);
    if (first->op == NULL && first->tries >= SCRIPTS_PATIENCE) {
        hold_others(line, first->tries - SCRIPTS_PATIENCE);
        set_state(line, LINE_HOLDS);
    } else {
        set_state(line, LINE_READS);
        batch_read(line);
    }
}

void run_again(struct line *line, struct list_node *from) {
    struct list_node *others = line->waiting.next;
    while (from != &line->batch) {
        struct list_node *next = from->next;
        list_remove(from);
        list_insert_before(others, from);
        from = next;
    }
}

void run_alone(struct line *line) {
    line->n_alone += list_count(&line->batch);
}

static void end_batch(struct line *line) {
    release_others(line);
    payload_unref(line->effects);
    line->effects = NULL;
    run_again(line, line->batch.next);
    release_over(line);
    set_state(line, LINE_WAITS);
}

/* Returns true if is_wanted() equals `wanted` for any script in the batch. */
static bool has_one(const struct line *line, bool wanted) {
    LIST_EACH(struct run, run, &line->batch, link) {
        if (is_wanted(line, run) == wanted) {
            return true;
        }
    }
    return false;
}

/* Drops scripts that were abandoned or that their gateway will resend. */
static void drop_unwanted(struct line *line, struct list_node *runs) {
    LIST_EACH_SAFE(struct run, run, runs, link) {
        if (!is_wanted(line, run)) {
            free_run(line, run);
        }
    }
}

static void propose(struct line *line) {
    struct scripts *scripts = line->scripts;
    struct router *router = scripts->options.router;
    if (has_one(line, false)) {
        drop_unwanted(line, &line->batch);
        end_batch(line); /* the other effects may depend on the dropped scripts */
        return;
    }
    struct result refusal = {0};
    if (router_refuses_scripts(router, line->shard, &refusal)) {
        batch_refuse(line, &refusal);
        result_free(&refusal);
        end_batch(line);
        return;
    }
    if (router_propose_scripts(router, line->shard, line->effects, &line->index)) {
        payload_unref(line->effects);
        line->effects = NULL;
        release_others(line);
        set_state(line, LINE_PROPOSED);
    }
}

/* Ends a proposed batch and retries the scripts that had a conflict; the router has answered the
 * others. Called when the entry is applied, or when no script is wanted any more, since after a
 * leader change the entry may never be applied. */
static void settle(struct line *line) {
    LIST_EACH_SAFE(struct run, run, &line->batch, link) {
        if (!run->is_lost || !is_wanted(line, run)) {
            free_run(line, run);
        } else {
            run->tries++;
        }
    }
    end_batch(line);
}

static void finish_batch(struct line *line) {
    if (line->effects != NULL) {
        set_state(line, LINE_DONE);
        propose(line);
    } else {
        end_batch(line);
    }
}

static void start_sandbox(struct line *line) {
    struct buffer frame = {0};
    drop_unwanted(line, &line->batch);
    if (list_empty(&line->batch) || !batch_write(line, &frame)) {
        finish_batch(line);
        return;
    }
    set_state(line, LINE_RUNS);
    line->is_told = false;
    line->has_begun = false;
    line->until_ms = now(line->scripts) + LIMIT_SCRIPT_START_MS;
    sandboxes_begin(line->scripts->options.sandboxes, line->shard, line, &frame);
}

static void answer_question(struct line *line) {
    struct sandboxes *sandboxes = line->scripts->options.sandboxes;
    struct buffer frame = {0};
    line->is_asked = false;
    if (batch_answer(line, &frame)) {
        sandboxes_tell(sandboxes, line, &frame);
    } else {
        sandboxes_kill(sandboxes, line, true);
        sandboxes_end(sandboxes, line);
        finish_batch(line);
    }
}

/* Sends SIGTERM at the first timeout. Sends SIGKILL at the second, or if the process never became
 * ready. */
static void end_slow(struct line *line) {
    sandboxes_kill(line->scripts->options.sandboxes, line, line->is_told || !line->has_begun);
    line->is_told = true;
    line->until_ms = now(line->scripts) + LIMIT_SCRIPT_WALL_MS;
}

/* The time limit starts when the sandbox is ready, because starting a process can be slow on a busy
 * machine. */
static void watch_running(struct line *line) {
    uint64_t now_ms = now(line->scripts);
    if (!line->has_begun && sandboxes_has_begun(line->scripts->options.sandboxes, line)) {
        line->has_begun = true;
        line->until_ms = now_ms + LIMIT_SCRIPT_WALL_MS;
    }
    if (now_ms > line->until_ms) {
        end_slow(line); /* checked first, since a script can request keys forever */
    } else if (line->is_asked) {
        answer_question(line);
    }
}

static void advance(struct line *line) {
    struct scripts *scripts = line->scripts;
    if (line->n_reads > 0) {
        return;
    }
    if (line->state == LINE_HOLDS) {
        if (router_is_quiet(scripts->options.router, line->shard) ||
            now(scripts) >= line->hold_until_ms) {
            set_state(line, LINE_READS);
            batch_read(line);
        }
    } else if (line->state == LINE_READS) {
        /* The reserved sandbox may since have been killed for a protocol error. */
        if (sandboxes_free(scripts->options.sandboxes) > 0) {
            start_sandbox(line);
        }
    } else if (line->state == LINE_RUNS) {
        watch_running(line);
    } else if (line->state == LINE_ENDS) {
        finish_batch(line);
    } else if (line->state == LINE_DONE) {
        propose(line);
    } else if (line->state == LINE_PROPOSED) {
        bool is_applied = router_applied(scripts->options.router, line->shard) >= line->index;
        if (is_applied || !has_one(line, true)) {
            settle(line);
        }
    }
}

/* ---- sandbox events ---- */

/* Fails the killed script at position `number`. The batch had no effect, and its other scripts are
 * retried. */
static void blame(struct line *line, uint32_t number) {
    char text[ERROR_MESSAGE_SIZE];
    struct list_node *at = line->batch.next;
    for (uint32_t i = 0; i < number && at != &line->batch; i++) {
        at = at->next;
    }
    if (at == &line->batch) {
        return;
    }
    if (line->is_killed) {
        snprintf(text, sizeof text,
                 "Script killed by user with SCRIPT KILL... Nothing was written");
    } else {
        snprintf(text, sizeof text,
                 "this script was terminated: it took more than %d ms of processor time, or %d ms "
                 "in total; nothing was written",
                 LIMIT_SCRIPT_MS, LIMIT_SCRIPT_WALL_MS);
    }
    line->not_before_ms = now(line->scripts) + LIMIT_SCRIPT_MS;
    run_refuse(line, LIST_ENTRY(at, struct run, link), ERROR_GENERIC, text);
}

/* Fails the script if it was alone in its batch. Otherwise retries the scripts individually to find
 * the cause. */
static void on_died(struct line *line, const char *text) {
    if (line->batch.next->next == &line->batch) {
        line->not_before_ms = now(line->scripts) + LIMIT_SCRIPT_MS;
        run_refuse(line, LIST_ENTRY(line->batch.next, struct run, link), ERROR_GENERIC, text);
    }
    run_alone(line);
}

static void refuse_batch(struct line *line, const char *text) {
    while (!list_empty(&line->batch)) {
        run_refuse(line, LIST_ENTRY(line->batch.next, struct run, link), ERROR_GENERIC, text);
    }
}

/* Returns false if the key is invalid or another request is outstanding. The sandbox is
 * untrusted. */
static bool take_question(struct line *line, struct slice key) {
    if (line->is_asked || key.size == 0 || key.size > LIMIT_KEY_SIZE) {
        return false;
    }
    line->is_asked = true;
    batch_ask(line, key);
    return true;
}

/* Nothing is published yet: the message becomes one of the script's effects. Returns false if the
 * question is malformed. */
static bool answer_publish(struct line *line, struct reader *question) {
    const struct scripts_options *options = &line->scripts->options;
    struct slice channel = reader_bytes(question);
    uint64_t size_bytes = reader_u64(question);
    struct result result = {0};
    struct buffer frame = {0};
    if (line->is_asked || !reader_done(question)) {
        return false;
    }
    options->admit_message(options->data, line_name(line), channel, size_bytes, &result);
    line->may_publish = line->may_publish || result.kind != RESULT_ERROR;
    script_frame_begin(&frame);
    result_encode(&frame, &result);
    script_frame_end(&frame);
    result_free(&result);
    sandboxes_tell(options->sandboxes, line, &frame);
    return true;
}

/* Returns whether the batch has ended. */
static bool take_frame(struct line *line, struct slice frame) {
    struct reader reader = reader_make(frame);
    uint8_t kind = reader_u8(&reader);
    if (kind == SCRIPT_ASKS && take_question(line, reader_bytes(&reader))) {
        return false;
    }
    if (kind == SCRIPT_PUBLISHES && answer_publish(line, &reader)) {
        return false;
    }
    if (kind == SCRIPT_KILLED) {
        sandboxes_kill(line->scripts->options.sandboxes, line, true); /* it is about to end */
        blame(line, reader_u32(&reader));
    } else if (kind != SCRIPT_DONE || !batch_take(line, reader.rest)) {
        sandboxes_kill(line->scripts->options.sandboxes, line, true);
        on_died(line,
                "this script touched more keys than a log entry can hold; nothing was written");
    }
    return true;
}

static void take_event(struct scripts *scripts, struct sandbox_event *event) {
    struct line *line = event->work;
    bool ended = true;
    if (event->kind == SANDBOX_SAYS) {
        ended = take_frame(line, buffer_slice(&event->frame));
    } else if (event->kind == SANDBOX_DIED) {
        on_died(line, "this script was terminated: it took too much memory; nothing was written");
    } else {
        refuse_batch(line, "cannot start a script process: this server was built without Lua 5.1, "
                           "or is not allowed to create processes");
    }
    if (!ended) {
        return;
    }
    line->is_asked = false;
    sandboxes_end(scripts->options.sandboxes, line);
    set_state(line, LINE_ENDS);
}

/* ---- scheduling ---- */

/* Scripts need a feature level at which every node understands their commands. */
static bool knows_scripts(const struct line *line) {
    return router_has_scripts(line->scripts->options.router, line->shard);
}

static void refuse_late(struct line *line, uint64_t now_ms) {
    LIST_DRAIN(struct run, run, &line->waiting, link) {
        if (run->since_ms + SCRIPTS_WAIT_MS > now_ms) {
            return;
        }
        if (!knows_scripts(line)) {
            run_refuse(line, run, ERROR_GENERIC, ROUTER_NO_SCRIPTS);
            continue;
        }
        run_refuse(line, run, ERROR_BUSY,
                   run->tries > 0 ? "concurrent writes changed this script's keys on every "
                                    "attempt; nothing was written; try again"
                                  : "the script timed out behind earlier scripts of this project "
                                    "and did not run; try again");
    }
}

/* Starts a batch for each waiting lane in queue order, while sandboxes are available. */
static void start_lines(struct scripts *scripts) {
    uint64_t now_ms = now(scripts);
    unsigned free = sandboxes_free(scripts->options.sandboxes);
    LIST_EACH_SAFE(struct line, line, &scripts->queue, queued) {
        drop_unwanted(line, &line->waiting);
        refuse_late(line, now_ms);
        if (list_empty(&line->waiting)) {
            free_line(line);
        } else if (scripts->n_reading < free && line->not_before_ms <= now_ms &&
                   knows_scripts(line)) {
            begin_batch(line);
        }
    }
}

static void mark_lost(struct line *line, struct command_origin origin) {
    LIST_EACH(struct run, run, &line->batch, link) {
        const struct command_origin *own = &run->script.origin;
        run->is_lost = run->is_lost || (own->sequence == origin.sequence &&
                                        own->node == origin.node && own->boot == origin.boot);
    }
}

static void note_lost(struct scripts *scripts) {
    struct command_origin origin;
    while (router_take_lost(scripts->options.router, &origin)) {
        LIST_EACH(struct line, line, &scripts->busy, queued) {
            mark_lost(line, origin);
        }
    }
}

void scripts_run(struct scripts *scripts) {
    struct sandbox_event event;
    note_lost(scripts);
    while (sandboxes_take(scripts->options.sandboxes, &event)) {
        take_event(scripts, &event);
        buffer_free(&event.frame);
    }
    LIST_EACH_SAFE(struct line, line, &scripts->busy, queued) {
        advance(line);
    }
    take_calls(scripts);
    start_lines(scripts);
}

/* ---- creation and shutdown ---- */

struct scripts *scripts_new(const struct scripts_options *options) {
    struct scripts *scripts = mem_zalloc(1, sizeof *scripts);
    scripts->options = *options;
    scripts->recent = recent_texts_new(SCRIPTS_RECENT_BYTES);
    list_init(&scripts->queue);
    list_init(&scripts->busy);
    list_init(&scripts->submitted);
    for (unsigned i = 0; i < SCRIPTS_LINES; i++) {
        list_init(&scripts->lines[i]);
    }
    return scripts;
}

static const char closing[] = "this node is shutting down";

/* Fails read-only scripts. The router notifies the gateways of the other scripts. */
static void close_line(struct line *line) {
    run_again(line, line->batch.next);
    LIST_DRAIN(struct run, run, &line->waiting, link) {
        if (run->op != NULL) {
            run_refuse(line, run, ERROR_NOLEADER, closing);
        } else {
            free_run(line, run);
        }
    }
    free_line(line);
}

/* Fails a read-only script that has not been added to a lane yet. */
static void close_submitted(struct run *run) {
    struct result result = {0};
    result_set_error(&result, ERROR_NOLEADER, closing);
    run->op->done(run->op, &result);
    result_free(&result);
    release_run(run);
}

void scripts_free(struct scripts *scripts) {
    while (!list_empty(&scripts->submitted)) {
        close_submitted(LIST_ENTRY(scripts->submitted.next, struct run, link));
    }
    for (unsigned i = 0; i < SCRIPTS_LINES; i++) {
        while (!list_empty(&scripts->lines[i])) {
            close_line(LIST_ENTRY(scripts->lines[i].next, struct line, link));
        }
    }
    recent_texts_free(scripts->recent);
    mem_free(scripts);
}
