#include "node/sandbox/engine/stage.h"

#include "base/checked.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/prng.h"
#include "node/commands/args.h"
#include "node/commands/data/other_types.h"
#include "node/commands/dispatch/run.h"
#include "node/connections/dispatch.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/state.h"
#include "node/sandbox/engine/key_scan.h"
#include "node/sandbox/engine/list_index.h"
#include "node/sessions/call.h"
#include "protocol/resp.h"

enum { DIRECT_ARGS_MAX = 16 };

struct stage {
    struct working_set *set;
    struct effects *effects;
    struct list_indexes lists;
    struct prng prng;
    uint32_t script; /* a hash of the script's SHA-1 */
    bool is_read_only;
    bool has_met_limit;
    uint64_t published_bytes;

    struct session_host host;
    struct session *session;
    struct list_node ops; /* submitted operations that have not run yet */
    struct buffer args;
    struct buffer reply;
};

/* ---- operations ---- */

/* See scripts_options.admit. */
static void admit(const struct stage *stage, enum command_kind operation, struct slice name,
                  uint64_t size_bytes, struct result *result) {
    struct buffer question = {0};
    /* One byte too many is enough for the node to refuse a channel. */
    name.size = name.size > LIMIT_KEY_SIZE ? LIMIT_KEY_SIZE + 1 : name.size;
    buffer_put_u8(&question, (uint8_t)operation);
    buffer_put_bytes(&question, name);
    buffer_put_u64(&question, size_bytes);
    engine_call(&stage->set->port, SCRIPT_REQUEST_ADMISSION, buffer_slice(&question), result);
    buffer_free(&question);
}

/* Scripts have always been able to use the operations below level 5. For a later operation, the
 * sandbox asks the node, which supplies the error message. If the node has reached level 5
 * meanwhile, the script runs again with all kinds of rows. */
static bool check_level(struct stage *stage, const struct verb *verb, enum command_kind kind,
                        struct result *result) {
    if (command_rules[kind].level > mirror_level(stage->set->mirror)) {
        admit(stage, kind, slice_of(verb->name), 0, result);
        if (result->kind == RESULT_ERROR) {
            stage_note_limit(stage);
            return false;
        }
    }
    if ((stage->set->flags & SCRIPT_BATCH_LEVEL_5) != 0 ||
        (command_rules[kind].level < MACHINE_LEVEL_5 && !script_is_scan(kind))) {
        return true;
    }
    stage_note_limit(stage);
    admit(stage, COMMAND_SCRIPT_ROWS, slice_of(verb->name), 0, result);
    if (result->kind != RESULT_ERROR) {
        working_set_discard_script(stage->set);
        result_set_error(result, ERROR_BUSY, "the script has to run again");
    }
    return false;
}

/* The version that an earlier script of the batch has written is known in the next batch. */
static bool may_read_version(struct stage *stage, const struct command *command) {
    struct reader args = reader_make(command->args);
    const struct batch_row *key = working_set_find(stage->set, command_next_arg(&args));
    if (key != NULL && key->is_changed && !key->is_set && !key->is_expiry_changed) {
        working_set_discard_script(stage->set);
    }
    return key == NULL || !key->is_changed;
}

/* Job queues delete many optional keys, which the replicas need not look up. */
static struct command without_missing_keys(const struct stage *stage, struct command command) {
    if (command.kind == COMMAND_DELETE) {
        command.args = buffer_slice(&stage->set->deleted);
        command.n_args = 0;
        for (struct reader keys = reader_make(command.args); keys.rest.size > 0; command.n_args++) {
            (void)command_next_arg(&keys);
        }
    }
    return command;
}

static void execute(struct stage *stage, const struct command *command, uint64_t site,
                    struct result *result) {
    bool returns_version = command_has_trait(command->kind, TRAIT_RETURNS_VERSIONS) ||
                           command->kind == COMMAND_ELEMENTS;
    if (script_is_scan(command->kind)) {
        key_scan_run(stage->set, command, result);
    } else if (command_is_write(command->kind) &&
               !command_may_nest(COMMAND_SCRIPT_REPLAY, command->kind)) {
        stage_note_limit(stage);
        result_set_error(result, ERROR_GENERIC, "This Redis command is not allowed from script");
    } else if (returns_version && !may_read_version(stage, command)) {
        stage_note_limit(stage);
        result_set_error(result, ERROR_GENERIC,
                         "%s is not allowed on a key that the script has written: its new "
                         "version is not known yet",
                         command->kind == COMMAND_GET_VERSION ? "GETVER" : "ELEMENTS");
    } else {
        bool uses_version = returns_version || (command->flags & COMMAND_FLAG_IFVER) != 0;
        struct command logged = *command;
        list_indexes_execute(&stage->lists, stage->set, &logged, uses_version ? 0 : site, result);
        key_forecast_observe(&stage->set->forecast, command, stage->set->has_id_key, result);
        if (stage->set->has_changed || command_has_trait(command->kind, TRAIT_PUBLISHES)) {
            effects_add(stage->effects, without_missing_keys(stage, logged));
        }
    }
}

void stage_execute(struct stage *stage, struct command command, struct result *result) {
    command.token = COMMAND_TOKEN_OPEN; /* The token is checked when the effects are applied. */
    execute(stage, &command, 0, result);
}

/* ---- the session ---- */

static void submit(void *data, struct op *op) {
    struct stage *stage = data;
    list_init(&op->link);
    list_push(&stage->ops, &op->link);
}

static uint64_t now_ms(void *data) {
    return ((struct stage *)data)->set->time_ms;
}

static enum error_code fill_random(void *data, void *bytes, size_t size, struct error *error) {
    struct stage *stage = data;
    (void)error;
    for (size_t i = 0; i < size; i++) {
        ((uint8_t *)bytes)[i] = (uint8_t)prng_next(&stage->prng);
    }
    return ERROR_NONE;
}

static void wake(void *data) {
    (void)data;
}

static void note_error(struct stage *stage, enum error_kind kind) {
    if (kind != ERROR_KIND_ORDINARY) {
        stage_note_limit(stage);
    }
}

static void run_operation(struct stage *stage, const struct verb *verb,
                          const struct command *command, int line, struct result *result) {
    uint64_t site = (uint64_t)stage->script << 32 | (uint32_t)line << 8 | (uint32_t)command->kind;
    if (check_level(stage, verb, command->kind, result)) {
        execute(stage, command, site, result);
    }
    if (result->kind == RESULT_ERROR) {
        note_error(stage, error_kind_of(result->code));
    }
}

static void run_ops(struct stage *stage, const struct verb *verb, int line) {
    LIST_DRAIN(struct op, op, &stage->ops, link) {
        const struct command command = command_view(buffer_slice(&op->command));
        struct result result = {0};
        list_remove(&op->link);
        run_operation(stage, verb, &command, line, &result);
        op->done(op, &result);
        result_free(&result);
    }
}

static void take_output(struct stage *stage) {
    struct output *output = session_output(stage->session);
    struct slice chunk;
    stage->reply.size = 0;
    while (output_peek(output, &chunk, 1) == 1) {
        buffer_append_slice(&stage->reply, chunk);
        session_sent(stage->session, chunk.size);
        output_consume(output, chunk.size);
    }
}

static void take_result(struct stage *stage, struct result *result, int version) {
    const struct result_view view = result_view_of(result);
    stage->reply.size = 0;
    render_result(&stage->reply, &view, version);
    if (result->kind == RESULT_BULK) { /* Only its header has been rendered. */
        buffer_append_slice(&stage->reply, buffer_slice(&result->data));
        buffer_append(&stage->reply, "\r\n", 2);
    }
    result_free(result);
}

/* Bypasses the session's reply queue, which costs as much as a simple command. Returns false if the
 * session has refused an argument. */
static bool run_directly(struct stage *stage, struct call *call, int line) {
    struct slice args[DIRECT_ARGS_MAX];
    uint64_t numbers[DIRECT_ARGS_MAX];
    struct result result = {0};
    struct command command = call_with_project_and_token(
        stage->session,
        &(struct command){.kind = call->verb->operation, .flags = call->verb->operation_flags});
    if (!args_convert(call, &command, call->argv + 1, call->argc - 1, args, numbers,
                      &command.n_args)) {
        return false;
    }
    stage->args.size = 0;
    for (uint32_t i = 0; i < command.n_args; i++) {
        buffer_put_bytes(&stage->args, args[i]);
    }
    command.args = buffer_slice(&stage->args);
    run_operation(stage, call->verb, &command, line, &result);
    take_result(stage, &result, stage->session->version);
    return true;
}

static void run_verb(struct stage *stage, const struct verb *verb, const struct slice *argv,
                     unsigned argc, int version, int line) {
    struct session *session = stage->session;
    enum error_kind kind = ERROR_KIND_ORDINARY;
    struct call call = {
        .session = session, .verb = verb, .argc = argc, .argv = argv, .error_kind = &kind};
    session->version = version;
    session->replies.answered = false;
    stage->host.stats.commands++; /* seeds random commands */
    if (argc > DIRECT_ARGS_MAX || !verb_only_submits(&call, verb)) {
        verb_run(&call, verb);
    } else if (run_directly(stage, &call, line)) {
        return;
    }
    note_error(stage, kind);
    call_end(session);
    run_ops(stage, verb, line);
    while (session_may_render(session)) {
        session_continue_rendering(session);
    }
    take_output(stage);
    /* An error that was written without its kind would not roll the script back. */
    CHECKED_ASSERT(stage->has_met_limit ||
                   error_kind_implied_by(buffer_slice(&stage->reply)) == ERROR_KIND_ORDINARY);
}

/* ---- commands ---- */

static struct slice refuse(struct stage *stage, const char *text) {
    stage->reply.size = 0;
    resp_write_error(&stage->reply, "ERR", text);
    return buffer_slice(&stage->reply);
}

static struct slice refuse_at_limit(struct stage *stage, const char *text) {
    stage_note_limit(stage);
    return refuse(stage, text);
}

/* Returns true for the commands without keys that scripts may use. */
static bool is_keyless(const struct verb *verb) {
    return (verb->flags & VERB_IN_SCRIPT) != 0;
}

/* Returns true for commands on the whole keyspace, other than those of key_scan.h. */
static bool scans_keyspace(const struct verb *verb) {
    return !verb_has_keys(verb) && (verb->flags & VERB_QUEUED) != 0 &&
           (verb->flags & (VERB_READONLY | VERB_WRITE)) != 0 && !is_keyless(verb);
}

/* The message takes effect together with the script's writes, so a discarded run sends nothing. */
static struct slice publish(struct stage *stage, enum command_kind operation, struct slice channel,
                            struct slice message) {
    uint64_t size_bytes = stage->published_bytes + channel.size + message.size;
    struct result result = {0};
    if (stage->effects->n_messages >= LIMIT_SCRIPT_MESSAGES) {
        result_set_error(&result, ERROR_TOOBIG, "a script may publish at most %d messages",
                         LIMIT_SCRIPT_MESSAGES);
    } else {
        admit(stage, operation, channel, size_bytes, &result);
    }
    if (result.kind != RESULT_ERROR) {
        struct buffer args = {0};
        buffer_put_bytes(&args, SLICE_U64((uint64_t)result.integer));
        buffer_put_bytes(&args, channel);
        buffer_put_bytes(&args, message);
        effects_add(stage->effects,
                    (struct command){.kind = operation, .n_args = 3, .args = buffer_slice(&args)});
        buffer_free(&args);
        stage->published_bytes = size_bytes;
    } else {
        stage_note_limit(stage);
    }
    take_result(stage, &result, 2);
    return buffer_slice(&stage->reply);
}

/* Returns the error message if scripts may not run the command, or NULL if they may. */
static const char *refusal_of(const struct stage *stage, const struct verb *leaf) {
    if (scans_keyspace(leaf)) {
        return "Scripts cannot operate on the whole keyspace: this command is not allowed from "
               "script";
    }
    /* Scripts share one session, so they must not change its state. */
    if ((!verb_has_keys(leaf) && !is_keyless(leaf)) || (leaf->flags & VERB_CONTROL) != 0) {
        return "This Redis command is not allowed from script";
    }
    if (leaf->operation == COMMAND_ATOMIC) { /* Its reply needs versions that do not exist yet. */
        return "A script is already atomic: ATOMIC is not allowed from script";
    }
    if (stage->is_read_only && (leaf->flags & VERB_WRITE) != 0) {
        return "Write commands are not allowed from read-only scripts.";
    }
    return NULL;
}

bool stage_allows(const struct stage *stage, const struct slice *argv, unsigned argc, bool *known) {
    const struct verb *leaf = verb_resolve_subcommand(verb_find(argv[0]), argc, argv);
    *known = leaf != NULL;
    return leaf != NULL && refusal_of(stage, leaf) == NULL;
}

struct slice stage_call(struct stage *stage, const struct slice *argv, unsigned argc, int version,
                        int line) {
    const struct verb *verb = verb_find(argv[0]);
    const struct verb *leaf = verb_resolve_subcommand(verb, argc, argv);
    if (verb == NULL) {
        struct error error;
        return other_types_refuse(argv[0], &error)
                   ? refuse_at_limit(stage, error.message)
                   : refuse(stage, "Unknown Redis command called from script");
    }
    if (!verb_accepts_argc(verb, argc) || !verb_accepts_argc(leaf, argc)) {
        return refuse(stage, "Wrong number of args calling Redis command from script");
    }
    const char *refusal = refusal_of(stage, leaf);
    if (refusal != NULL) {
        bool is_like_redis = (leaf->flags & (VERB_CONTROL | VERB_CONNECTION | VERB_SCRIPT)) != 0;
        return (is_like_redis ? refuse : refuse_at_limit)(stage, refusal);
    }
    if (command_has_trait(leaf->operation, TRAIT_PUBLISHES)) {
        return publish(stage, leaf->operation, argv[1], argv[2]);
    }
    if (mirror_memory(stage->set->mirror) > WORKING_SET_BYTES) {
        return refuse_at_limit(stage,
                               "the keys accessed by this script and by others in the same batch "
                               "exceed the memory limit");
    }
    run_verb(stage, verb, argv, argc, version, line);
    return buffer_slice(&stage->reply);
}

void stage_note_limit(struct stage *stage) {
    stage->has_met_limit = true;
}

bool stage_has_met_limit(const struct stage *stage) {
    return stage->has_met_limit;
}

/* ---- lifecycle ---- */

void stage_begin_script(struct stage *stage, const struct script_call *call) {
    stage->script = crc32c(0, call->sha.data, call->sha.size);
    stage->is_read_only = (call->flags & SCRIPT_CALL_READ_ONLY) != 0;
    stage->published_bytes = 0;
    stage->has_met_limit = false;
}

void stage_end_request(struct stage *stage) {
    list_indexes_clear(&stage->lists);
    buffer_free(&stage->args);
}

bool stage_is_read_only(const struct stage *stage) {
    return stage->is_read_only;
}

void stage_forbid_writes(struct stage *stage) {
    stage->is_read_only = true;
}

void stage_begin_batch(struct stage *stage, struct slice database, uint64_t max_value) {
    session_access_set_project(&stage->session->access, project_owner(database));
    session_access_select(&stage->session->access, project_database(database));
    stage->host.limits.max_value = max_value;
    buffer_free(&stage->reply);
}

void stage_seed(struct stage *stage, uint64_t seed) {
    prng_seed(&stage->prng, seed);
    stage->host.stats.commands = prng_next(&stage->prng);
}

struct stage *stage_new(struct working_set *set, struct effects *effects) {
    struct stage *stage = mem_zalloc(1, sizeof *stage);
    const struct session_limits limits = {.cluster = "",
                                          .n_shards = 1,
                                          .max_value = LIMIT_VALUE_SIZE_MAX,
                                          .max_pipeline = 16,
                                          .max_output = SIZE_MAX,
                                          .max_input = UINT64_MAX};
    const struct session_port port = {
        .data = stage, .submit = submit, .now_ms = now_ms, .random = fill_random};
    stage->set = set;
    stage->effects = effects;
    list_init(&stage->ops);
    session_host_init(&stage->host, &limits, &port);
    stage->session = session_new(&stage->host, "script", "script", wake, stage);
    return stage;
}

void stage_free(struct stage *stage) {
    session_free(stage->session);
    buffer_free(&stage->reply);
    mem_free(stage);
}
