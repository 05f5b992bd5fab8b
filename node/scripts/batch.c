/* Encodes a batch for its sandbox, and turns the sandbox's results into replies and a log entry. */
#include "base/threshold.h"
#include "node/machine/codec/reserve.h"
#include "node/scripts/scripts_internal.h"

/* The size limit for one script's effects. It leaves space in the entry for new sources. */
enum { EFFECTS_MAX = LIMIT_ENTRY_SIZE - 2 * SCRIPTS_BATCH_BYTES };
static_assert(RESULT_HEADER_SIZE + EFFECTS_MAX <= LIMIT_ENTRY_SIZE,
              "a script's reply, which is a part of its effects, fits in an attachment");

static void refuse_with(struct script_queue *queue, struct run *run, const struct result *why) {
    struct result result = {.kind = RESULT_ERROR, .code = why->code, .integer = why->integer};
    buffer_append_slice(&result.data, buffer_slice(&why->data));
    run_answer(queue, run, &result);
}

void batch_refuse(struct script_queue *queue, const struct result *why) {
    while (!list_empty(&queue->batch)) {
        refuse_with(queue, script_queue_first(queue), why);
    }
}

void batch_read_failed(struct script_queue *queue, const struct result *why) {
    if (why->code == ERROR_WRONGTYPE && !queue->has_level_5) {
        queue->has_level_5 = true; /* This node lags behind the shard, which has collections. */
    } else {
        batch_refuse(queue, why);
    }
}

/* ---- input ---- */

static void put_runs(const struct script_queue *queue, struct buffer *frame) {
    buffer_put_u32(frame, list_count(&queue->batch));
    LIST_EACH(const struct run, run, &queue->batch, link) {
        buffer_put_u8(frame, run->once.size > 0);
        command_put_nested(frame, &run->command);
    }
}

bool batch_encode(struct script_queue *queue, struct buffer *frame) {
    const struct scripts_options *options = &queue->scripts->options;
    /* Values that are too large together are fetched on demand. */
    bool lacks_rows =
        queue->rows_read.kind == RESULT_ERROR && queue->rows_read.code != ERROR_TOOBIG;
    if (lacks_rows || queue->sources_result.kind == RESULT_ERROR) {
        batch_read_failed(queue, lacks_rows ? &queue->rows_read : &queue->sources_result);
        return false;
    }
    script_frame_begin(frame);
    buffer_put_u32(frame, queue->cpu_limit_ms);
    queue->time_ms = router_time_ms(options->router, queue->shard) + queue->ahead_ms;
    buffer_put_u64(frame, queue->time_ms);
    buffer_put_u64(frame, options->max_value);
    buffer_put_u64(frame, options->budget_bytes);
    buffer_put_u32(frame, queue->max_work);
    buffer_put_u8(frame, (uint8_t)((queue->has_level_5 ? SCRIPT_BATCH_LEVEL_5 : 0) |
                                   (queue->is_read_only ? SCRIPT_BATCH_UNLOGGED : 0) |
                                   (queue->is_retry ? SCRIPT_BATCH_RETRY : 0)));
    unsigned level = router_level(options->router, queue->shard);
    buffer_put_u8(frame, (uint8_t)level);
    if (queue->has_level_5) {
        script_queue_admit_level(queue,
                                 level); /* The sandbox asks only about operations above it. */
    }
    buffer_put_bytes(frame, script_queue_first(queue)->command.project);
    buffer_put_bytes(frame, buffer_slice(&queue->names));
    buffer_free(&queue->names);
    size_t size_at = frame->size;
    buffer_put_u32(frame, 0);
    reads_put_rows(queue, frame);
    bytes_put_u32(frame->data + size_at, (uint32_t)(frame->size - size_at - sizeof(uint32_t)));
    sources_put(queue, frame);
    put_runs(queue, frame);
    script_frame_end(frame);
    return true;
}

/* ---- validation ---- */

enum { LARGE_RESULT_BYTES = 256 << 10 };

/* The sandbox is untrusted, so this returns false unless `bytes` are the effects of a script with
 * the run's own project and token. */
static bool parse_effects(const struct script_queue *queue, struct run *run, struct slice bytes) {
    struct command command;
    if (command_decode(bytes, &command, NULL) != ERROR_NONE ||
        (command.is_long && command.kind == COMMAND_SCRIPT) ||
        command.token != run->command.token ||
        !slice_equal(command.project, run->command.project) ||
        command_level(bytes) > queue->admitted_level) {
        return false;
    }
    struct reader args = reader_make(command.args);
    run->effects = bytes;
    run->reply = command_next_arg(&args);
    run->is_pure = command.kind == COMMAND_SCRIPT && command.n_args == 2;
    if (command.kind == COMMAND_SCRIPT) {
        return run->reply.size > 0 && !run_is_nested(run);
    }
    return command.kind == COMMAND_SCRIPT_REPLAY && run->op == NULL;
}

static bool parse_results(struct script_queue *queue, struct buffer *frame, struct reader *done,
                          uint32_t count) {
    struct list_node *at = queue->batch.next;
    for (uint32_t i = 0; i < count; i++, at = at->next) {
        if (at == &queue->batch) {
            return false;
        }
        struct run *run = LIST_ENTRY(at, struct run, link);
        run->grows = reader_u8(done) != 0;
        if (!parse_effects(queue, run, reader_bytes(done))) {
            return false;
        }
        /* Copying a large result could block the event loop for longer than an election timeout. */
        run->frame =
            i + 1 == count && run->effects.size >= THRESHOLD(LARGE_RESULT_BYTES) ? frame : NULL;
    }
    for (uint32_t i = 0; i < queue->n_texts; i++) {
        queue->batch_sources[i].is_valid = reader_u8(done) != 0;
    }
    return reader_done(done);
}

/* ---- read-only scripts ---- */

static void answer(struct script_queue *queue, struct run *run) {
    struct result result = {.kind = RESULT_REPLY};
    if (run->frame != NULL && run->reply.size > run->effects.size / 2) {
        result.data = buffer_reuse(run->frame, (struct slice){0}, run->reply);
    } else {
        buffer_append_slice(&result.data, run->reply);
    }
    run_answer(queue, run, &result);
}

/* The script's reads have checked its token, which may not be allowed to propose an entry. */
void batch_delegate(struct script_queue *queue) {
    const struct run *run = script_queue_first(queue);
    struct script_call call = run->calls[0];
    struct buffer args = {0};
    call.flags |= SCRIPT_CALL_HAS_SOURCE | SCRIPT_CALL_READ_ONLY;
    call.text = sources_find(queue, call.sha)->text;
    buffer_put_u32(&args, 0);
    script_call_reencode(&args, &call);
    bytes_put_u32(args.data, (uint32_t)(args.size - sizeof(uint32_t)));
    const struct command eval = {.kind = COMMAND_EVAL,
                                 .project = run->command.project,
                                 .n_args = 1,
                                 .args = buffer_slice(&args)};
    queue->is_delegated = true;
    reads_submit(queue, &queue->rows, &eval);
    buffer_free(&args);
}

/* If the shard has changed between the script's reads, it runs again with all its rows read at
 * once. */
static void finish_read_only(struct script_queue *queue, bool has_run) {
    struct run *run = script_queue_first(queue);
    const struct script_call *call = &run->calls[0];
    if (sources_is_new(queue, call)) {
        struct buffer owner = script_queue_identity(queue);
        recent_texts_add(queue->scripts->recent, buffer_slice(&owner), call->sha, call->text);
        buffer_free(&owner);
    }
    if (has_run && !queue->is_torn) {
        answer(queue, run);
    } else if (++run->tries >= SCRIPTS_READ_TRIES && queue->has_read) {
        batch_delegate(queue);
    }
}

/* ---- the log entry ---- */

/* Whether a script can be answered without a log entry, provided that no earlier script of the
 * batch needs one. A token's permission is checked only when an entry is applied. So is
 * whether the script has to wait for a postponed one, which may bring its source. */
static bool needs_no_entry(const struct script_queue *queue, const struct run *run) {
    return run->is_pure && run->command.token == COMMAND_TOKEN_OPEN && !queue->needs_hold &&
           queue->ahead_ms == 0 && sources_find(queue, run->calls[0].sha)->is_known &&
           !sources_is_new(queue, &run->calls[0]);
}

static void add_effects(struct script_queue *queue, const struct run *run, struct buffer *entry) {
    struct buffer once = {0};
    if (entry->size == 0) {
        command_batch_begin(entry, 0, queue->scripts->options.default_quota);
    }
    if (run->once.size > 0) {
        buffer_append_slice(&once, run->once);
        buffer_put_u32(&once, (uint32_t)run->effects.size);
    }
    size_t size_at = entry->size;
    command_batch_add(entry, run->script.request_id, buffer_slice(&once));
    if (run->frame != NULL) {
        struct buffer head = *entry;
        *entry = buffer_reuse(run->frame, buffer_slice(&head), run->effects);
        buffer_free(&head);
    } else {
        buffer_append_slice(entry, run->effects);
    }
    bytes_put_u32(entry->data + size_at, (uint32_t)(entry->size - size_at - sizeof(uint32_t)));
    buffer_free(&once);
    queue->grows = queue->grows || run->grows;
}

static bool only_loads(const struct run *run) {
    return run->command.kind == COMMAND_EVAL && (run->calls[0].flags & SCRIPT_CALL_LOAD) != 0;
}

/* Returns false if the script was refused or does not fit. A source follows the script that brought
 * it, so that it is stored if and only if that script takes effect. */
static bool take_run(struct script_queue *queue, struct run *run, bool is_disk_low,
                     struct buffer *entry) {
    if (run->effects.size > EFFECTS_MAX) {
        run_fail(queue, run, ERROR_TOOBIG,
                 "the writes and the reply of this script or its transaction exceed the size limit "
                 "of a Raft log entry; nothing was written");
        return false;
    }
    if (entry->size > 0 && entry->size + run->effects.size > SCRIPTS_BATCH_BYTES) {
        return false;
    }
    if (entry->size == 0 && needs_no_entry(queue, run)) {
        answer(queue, run);
        return true;
    }
    add_effects(queue, run, entry);
    run->is_in_entry = true;
    if (!is_disk_low || only_loads(run)) {
        sources_store(queue, run, entry);
    }
    return true;
}

/* The scripts that may exceed a quota also get a reserve on a nearly full disk, which scripts that
 * free space refill. A worker must also be able to load its scripts, but that leaves half of the
 * first step for taking jobs. */
static void use_disk_reserve(const struct script_queue *queue, struct run *run, int64_t *used) {
    const struct command effects = command_view(run->effects);
    int64_t growth = 0, reserve = 0;
    if (only_loads(run)) {
        growth = sources_is_new(queue, run->calls)
                     ? (int64_t)run->calls[0].text.size + SCRIPT_SHA_SIZE
                     : 0;
        reserve = RESERVE_STEP_BYTES / 2;
    } else if (effects.kind == COMMAND_SCRIPT_REPLAY) {
        growth = reserve_script_growth(&effects);
        reserve = (int64_t)reserve_of_script(
            &effects, router_level(queue->scripts->options.router, queue->shard));
    }
    if (growth < 0 || (reserve > 0 && growth <= reserve - *used)) {
        *used = *used + growth > 0 ? *used + growth : 0;
        run->grows = false;
    }
}

/* The entry ends before the first script that it cannot have, since later ones saw its writes. */
static void build_entry(struct script_queue *queue, uint32_t count) {
    struct result no_space = {0};
    struct buffer entry = {0};
    bool is_disk_low =
        router_refuses_script(queue->scripts->options.router, queue->shard, true, &no_space);
    bool is_open = true;
    uint32_t i = 0;
    int64_t *reserve_used =
        router_script_reserve_used(queue->scripts->options.router, queue->shard);
    *reserve_used = is_disk_low ? *reserve_used : 0;
    queue->grows = false;
    LIST_EACH_SAFE(struct run, run, &queue->batch, link) {
        bool has_run = i++ < count;
        run->is_in_entry = false;
        if (has_run && is_disk_low) {
            int64_t copy = *reserve_used; /* A script that has to run again is charged then. */
            use_disk_reserve(queue, run, is_open ? reserve_used : &copy);
        }
        if (has_run && is_disk_low && run->grows) {
            refuse_with(queue, run, &no_space);
            is_open = false;
        }
        is_open = is_open && has_run && take_run(queue, run, is_disk_low, &entry);
    }
    struct list_node *rest = queue->batch.next;
    while (rest != &queue->batch && LIST_ENTRY(rest, struct run, link)->is_in_entry) {
        rest = rest->next;
    }
    requeue_runs(queue, rest);
    queue->effects = entry.size > 0 ? payload_from_buffer(&entry) : NULL;
    result_free(&no_space);
}

bool batch_handle_results(struct script_queue *queue, struct buffer *frame, struct slice bytes) {
    struct reader done = reader_make(bytes);
    uint32_t count = reader_u32(&done);
    if (!parse_results(queue, frame, &done, count)) {
        return false;
    }
    if (queue->is_read_only) {
        finish_read_only(queue, count > 0);
    } else if (count == 0) {
        script_queue_first(queue)->tries++;
    } else {
        build_entry(queue, count);
    }
    return true;
}

/* ---- scripts that do not run ---- */

static bool must_run(const struct run *run) {
    return !run->is_decided && run->failure.size == 0;
}

/* Adds effects without writes. Those of a decided script have a time that never comes, so they
 * would conflict and return it to the queue if its token and ONCE let them pass after all. */
static void add_empty_effects(struct script_queue *queue, struct run *run, struct buffer *entry) {
    const struct command replay = {.kind = COMMAND_SCRIPT_REPLAY,
                                   .project = run->command.project,
                                   .token = run->command.token};
    bool has_failed = run->failure.size > 0;
    const struct result result = {.kind = has_failed ? RESULT_REPLY : RESULT_NIL,
                                  .data = run->failure};
    struct buffer summary = {0}, effects = {0};
    buffer_put_u64(&summary, has_failed ? 0 : UINT64_MAX);
    buffer_put_u64(&summary, 0);
    result_encode(&summary, &result);
    command_encode(&effects, &replay, (struct slice[]){buffer_slice(&summary), SLICE_U64(0)}, 2);
    run->effects = buffer_slice(&effects);
    run->frame = NULL;
    add_effects(queue, run, entry);
    buffer_free(&summary);
    buffer_free(&effects);
}

bool batch_skip_decided(struct script_queue *queue) {
    bool runs = must_run(script_queue_first(queue));
    struct list_node *rest = queue->batch.next;
    while (rest != &queue->batch && must_run(LIST_ENTRY(rest, struct run, link)) == runs) {
        rest = rest->next;
    }
    requeue_runs(queue, rest);
    if (runs) {
        return false;
    }
    struct buffer entry = {0};
    LIST_EACH(struct run, run, &queue->batch, link) {
        add_empty_effects(queue, run, &entry);
    }
    queue->grows = false;
    queue->ahead_ms = 0;
    queue->effects = payload_from_buffer(&entry);
    return true;
}
