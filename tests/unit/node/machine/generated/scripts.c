#include "tests/unit/node/machine/generated/scripts.h"

#include "node/sandbox/engine/runner.h"
#include "tests/generator/call_script.h"
#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/node/machine/generated/replicas.h"
#include "tests/unit/test.h"

static struct runner runner;
static struct slice database;
static struct buffer effects;

static void note_success(const struct slice *argv, unsigned argc) {
    coverage_note_success(verb_resolve_subcommand(verb_find(argv[0]), argc, argv), FORM_IN_SCRIPT);
}

static bool interpret(void *data, const struct script_call *call, struct buffer *reply) {
    struct reader args = reader_make(call->args);
    struct slice *words = mem_zalloc(call->n_args, sizeof words[0]);
    (void)data;
    for (uint32_t i = 0; i < call->n_args; i++) {
        words[i] = reader_bytes(&args);
    }
    buffer_append_slice(reply, call_script_run(runner.stage, words, call->n_args, note_success));
    mem_free(words);
    return true;
}

/* Appends ROWS, as in node/scripts/messages.h, unless the result is an error. */
static struct result fetch_rows(struct slice names, struct buffer *out) {
    struct buffer read = {0};
    command_encode(&read, &(struct command){.kind = COMMAND_SCRIPT_ROWS, .project = database},
                   &names, 1);
    struct result result = replicas_read(buffer_slice(&read));
    if (result.kind != RESULT_ERROR) {
        buffer_put_u64(out, replicas_state().applied_index);
        buffer_put_u8(out, false);
        buffer_append(out, result.data.data + sizeof(uint64_t),
                      result.data.size - sizeof(uint64_t));
        result_free(&result);
    }
    buffer_free(&read);
    return result;
}

static struct slice exchange(void *data, struct buffer *frame) {
    struct reader request = reader_make(buffer_slice(frame));
    struct buffer answer = {0};
    (void)data;
    (void)reader_u32(&request);
    uint8_t kind = reader_u8(&request);
    if (kind == SCRIPT_REQUEST_ROWS) {
        assert_int_not_equal(fetch_rows(request.rest, &answer).kind, RESULT_ERROR);
    } else {
        struct result result = kind == SCRIPT_REQUEST_SCAN
                                   ? replicas_read(request.rest)
                                   : (struct result){.kind = RESULT_INTEGER};
        result_encode(&answer, &result);
        result_free(&result);
    }
    buffer_free(frame);
    *frame = answer;
    return buffer_slice(frame);
}

static void finish(void *data, struct slice frame) {
    struct reader done = reader_make(frame);
    (void)data;
    (void)reader_take(&done, sizeof(uint32_t) + 1);
    if (reader_u32(&done) > 0) {
        (void)reader_u8(&done);
        buffer_assign(&effects, reader_bytes(&done));
    }
}

static void run_batch(struct slice command, struct slice rows, bool is_in_once) {
    struct buffer batch = {0};
    char sha[SCRIPT_SHA_SIZE];
    script_hash(slice_of("call"), sha);
    buffer_put_u64(&batch, replicas_state().clock_ms);
    buffer_put_u64(&batch, MIB);
    buffer_put_u64(&batch, COMMAND_BUDGET_UNIT);
    buffer_put_u32(&batch, LIMIT_COMMAND_WORK);
    buffer_put_u8(&batch, SCRIPT_BATCH_LEVEL_5 | SCRIPT_BATCH_RETRY);
    buffer_put_u8(&batch, (uint8_t)replicas_state().level);
    buffer_put_bytes(&batch, database);
    buffer_put_bytes(&batch, (struct slice){0});
    buffer_put_bytes(&batch, rows);
    buffer_put_u32(&batch, 1);
    buffer_append(&batch, sha, sizeof sha);
    buffer_put_u8(&batch, true);
    buffer_put_bytes(&batch, slice_of("call"));
    buffer_put_u32(&batch, 1);
    buffer_put_u8(&batch, is_in_once);
    buffer_put_bytes(&batch, command);
    struct reader reader = reader_make(buffer_slice(&batch));
    (void)runner_begin_batch(&runner, &reader);
    runner_run(&runner, &reader, 0);
    (void)runner_end_batch(&runner, 0);
    buffer_free(&batch);
}

static void wrap_in_once(const struct command *once, struct buffer *out) {
    enum { ONCE_ARGS = 4 };
    struct slice args[ONCE_ARGS] = {[ONCE_ARGS - 1] = buffer_slice(&effects)};
    struct reader original = reader_make(once->args);
    for (unsigned i = 0; i < ONCE_ARGS - 1; i++) {
        args[i] = command_next_arg(&original);
    }
    command_encode(out, once, args, ONCE_ARGS);
}

struct buffer scripts_run_request(struct slice request, struct result *result) {
    const struct command command = command_view(request);
    bool is_in_once = command.kind == COMMAND_ONCE;
    struct buffer rows = {0}, write = {0};
    if (runner.stage == NULL) {
        runner_init(&runner, &(struct engine_port){NULL, interpret, exchange, finish});
        stage_seed(runner.stage, 1);
    }
    database = command.project;
    const struct result refusal = fetch_rows((struct slice){0}, &rows);
    if (refusal.kind == RESULT_ERROR) {
        *result = refusal;
        return write;
    }
    run_batch(is_in_once ? command_unwrap_once(&command) : request, buffer_slice(&rows),
              is_in_once);
    if (effects.size == 0) {
        result->kind = RESULT_SCRIPT_CONFLICT; /* The engine has guessed a row wrongly. */
    } else if (is_in_once) {
        wrap_in_once(&command, &write);
    } else {
        buffer_assign(&write, buffer_slice(&effects));
    }
    buffer_free(&effects);
    buffer_free(&rows);
    return write;
}

void scripts_reset(void) {
    if (runner.stage != NULL) {
        runner_free(&runner);
    }
    memset(&runner, 0, sizeof runner);
}
