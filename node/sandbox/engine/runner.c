#include "node/sandbox/engine/runner.h"

#include <stdlib.h>

#include "base/mem.h"
#include "protocol/resp.h"

/* A batch ends early once its rows or its results reach these sizes. */
enum { BATCH_MEMORY = 32 << 20, ANSWER_BYTES = 1 << 20 };

struct source {
    struct slice sha;
    struct slice text;
    bool is_known;
    bool has_compiled;
};

void runner_init(struct runner *runner, const struct engine_port *port) {
    working_set_init(&runner->set, port);
    runner->stage = stage_new(&runner->set, &runner->effects);
}

void runner_free(struct runner *runner) {
    stage_free(runner->stage);
    mirror_free(runner->set.mirror);
}

/* ---- scripts ---- */

static int compare_sha(const void *sha, const void *source) {
    return memcmp(sha, ((const struct source *)source)->sha.data, SCRIPT_SHA_SIZE);
}

static void run_script(struct runner *runner, const struct command *eval, struct result *result) {
    struct reader args = reader_make(eval->args);
    struct script_call call;
    bool is_decoded = script_call_decode(command_next_arg(&args), &call);
    ASSERT(is_decoded);
    struct source *source =
        bsearch(call.sha.data, runner->sources, runner->n_sources, sizeof *source, compare_sha);
    ASSERT(source != NULL);
    result->kind = RESULT_REPLY;
    if (!source->is_known) {
        resp_write_error(&result->data, "NOSCRIPT", "No matching script. Please use EVAL.");
        return;
    }
    call.text = source->text;
    runner->effects.needs_space |= (call.flags & SCRIPT_CALL_LOAD) != 0;
    stage_begin_script(runner->stage, &call);
    source->has_compiled = runner->set.port.interpret(runner->set.port.data, &call, &result->data);
    runner->is_aborted = result->data.data[0] == '-' && stage_has_met_limit(runner->stage);
}

/* ---- transactions ---- */

/* Reading the versions also makes the effects conditional on them. */
static bool check_watches(struct runner *runner, const struct command *transaction,
                          struct reader *args) {
    struct command read = {.kind = COMMAND_VERSIONS, .project = transaction->project};
    struct buffer keys = {0}, expected = {0};
    struct result versions = {0};
    read.n_args = (uint32_t)bytes_get_u64(command_next_arg(args).data);
    for (uint32_t i = 0; i < read.n_args; i++) {
        buffer_put_bytes(&keys, command_next_arg(args));
        buffer_append_slice(&expected, command_next_arg(args));
    }
    read.args = buffer_slice(&keys);
    if (read.n_args > 0) {
        stage_execute(runner->stage, read, &versions);
    }
    bool are_equal = slice_equal(buffer_slice(&versions.data), buffer_slice(&expected));
    buffer_free(&keys);
    buffer_free(&expected);
    result_free(&versions);
    return are_equal;
}

/* The effects of a script can carry an error only as a reply. */
static void abort_at_limit(struct runner *runner, struct result *result) {
    if (result_is_limit(result)) {
        const struct result_view view = result_view_of(result);
        struct result reply = {.kind = RESULT_REPLY};
        render_result(&reply.data, &view, 2);
        result_free(result);
        *result = reply;
        runner->is_aborted = true;
    }
}

static void run_transaction(struct runner *runner, const struct command *transaction,
                            struct result *result) {
    struct reader args = reader_make(transaction->args);
    if (!check_watches(runner, transaction, &args)) {
        result->kind = RESULT_NIL;
        return;
    }
    uint32_t n = 0;
    result_begin_results(result, 0);
    /* The node refuses a transaction whose results do not fit in a log entry. */
    for (; args.rest.size > 0 && result->data.size <= LIMIT_ENTRY_SIZE; n++) {
        const struct command command = command_view(command_next_arg(&args));
        struct result reply = {0};
        if (command.kind == COMMAND_EVAL) {
            run_script(runner, &command, &reply);
        } else {
            stage_execute(runner->stage, command, &reply);
            abort_at_limit(runner, &reply);
        }
        if (runner->is_aborted) {
            result_free(result);
            *result = reply;
            return;
        }
        result_add_result(result, &reply);
        result_free(&reply);
    }
    bytes_put_u32(result->data.data, n);
}

/* ---- batches ---- */

uint32_t runner_begin_batch(struct runner *runner, struct reader *batch) {
    uint64_t time_ms = reader_u64(batch);
    uint64_t max_value = reader_u64(batch);
    uint64_t budget_bytes = reader_u64(batch);
    mirror_set_budget(runner->set.mirror, budget_bytes, reader_u32(batch));
    uint8_t flags = reader_u8(batch);
    mirror_set_level(runner->set.mirror, reader_u8(batch));
    struct slice database = reader_bytes(batch);
    struct slice names = reader_bytes(batch);
    working_set_begin_batch(&runner->set, database, time_ms, flags, names, reader_bytes(batch));
    stage_begin_batch(runner->stage, database, max_value);
    runner->is_aborted = false;
    effects_begin_batch(&runner->effects);
    runner->n_sources = reader_u32(batch);
    runner->sources = mem_zalloc(runner->n_sources, sizeof runner->sources[0]);
    for (uint32_t i = 0; i < runner->n_sources; i++) {
        runner->sources[i].sha = reader_take(batch, SCRIPT_SHA_SIZE);
        runner->sources[i].is_known = reader_u8(batch) != 0;
        runner->sources[i].text = reader_bytes(batch);
    }
    return reader_u32(batch);
}

void runner_run(struct runner *runner, struct reader *batch, uint32_t position) {
    bool is_in_once = reader_u8(batch) != 0;
    const struct command command = command_view(reader_bytes(batch));
    bool is_transaction = command.kind == COMMAND_TRANSACTION;
    struct result result = {0};
    working_set_begin_script(&runner->set, position);
    effects_begin_script(&runner->effects, &command);
    (is_transaction ? run_transaction : run_script)(runner, &command, &result);
    stage_end_request(runner->stage);
    if (runner->is_aborted) {
        effects_discard_writes(&runner->effects, &runner->set);
    }
    if (working_set_is_valid(&runner->set)) {
        effects_end_script(&runner->effects, &runner->set, &result, is_in_once || is_transaction);
    }
    result_free(&result);
}

bool runner_may_continue(const struct runner *runner) {
    return !runner->is_aborted && working_set_is_valid(&runner->set) &&
           runner->effects.frame.size < ANSWER_BYTES &&
           mirror_memory(runner->set.mirror) < BATCH_MEMORY;
}

bool runner_end_batch(struct runner *runner, uint32_t cpu_us) {
    struct buffer *frame = &runner->effects.frame;
    effects_end_batch(&runner->effects, &runner->set);
    for (uint32_t i = 0; i < runner->n_sources; i++) {
        buffer_put_u8(frame, runner->sources[i].has_compiled);
    }
    buffer_put_u32(frame, cpu_us);
    script_frame_end(frame);
    runner->set.port.finish(runner->set.port.data, buffer_slice(frame));
    effects_free(&runner->effects);
    mem_free(runner->sources);
    return working_set_end_batch(&runner->set);
}
