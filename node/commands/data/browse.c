/* BROWSE: lists a range of keys in order, optionally grouped by a delimiter. */
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/machine.h"
#include "node/metrics/status.h"

struct browse_options {
    struct slice delimiter;
    struct slice pattern;
    struct slice from;
    struct slice to;
    int64_t count;
    unsigned flags; /* of BROWSE_RANGE */
};

static bool parse_count(struct call *call, struct slice text, int64_t *count) {
    return (number_parse_integer(text, count) && *count >= 1) ||
           REJECT(call, "COUNT must be a positive integer");
}

static bool parse_options(struct call *call, struct browse_options *options) {
    *options = (struct browse_options){.pattern = slice_of("*"), .count = 100};
    const struct arg_option *syntax =
        OPTIONS({"DELIMITER", .text = &options->delimiter}, {"MATCH", .text = &options->pattern},
                {"FROM", .text = &options->from}, {"TO", .text = &options->to},
                {"COUNT", .integer = &options->count, .parse = parse_count},
                {"REVERSE", .flag = COMMAND_FLAG_REVERSE}, {"VALUES", .flag = COMMAND_FLAG_VALUES});
    if (!args_options(call, 2, &options->flags, syntax) || !args_pattern(call, options->pattern)) {
        return false;
    }
    if (call->argv[1].size > LIMIT_KEY_SIZE || options->delimiter.size > LIMIT_KEY_SIZE ||
        options->from.size > LIMIT_KEY_SIZE || options->to.size > LIMIT_KEY_SIZE) {
        call_error(call, "TOOBIG", "a key must have at most %d bytes", LIMIT_KEY_SIZE);
        return false;
    }
    return true;
}

/* ---- fallback for a leader whose release lacks BROWSE ---- */

static bool may_have_old_leader(const struct session *session) {
    return session->consistency.level == READ_LINEARIZABLE &&
           !session_has_level(session, MACHINE_LEVEL_2) && session_status(session)->n_nodes > 1;
}

struct local_browse {
    struct call_step step;
    struct buffer command; /* runs after the leader has returned its index */
};

static bool continue_locally(struct call_step *step, struct session *session,
                             const struct result *result, struct buffer *out) {
    struct local_browse *browse = (struct local_browse *)step;
    (void)session;
    (void)out;
    if (!step->is_local && result->kind != RESULT_ERROR) {
        step->command = browse->command;
        browse->command = (struct buffer){0};
        step->is_local = true;
        step->again = true;
    }
    return false;
}

static void release_local(struct call_step *step) {
    buffer_free(&((struct local_browse *)step)->command);
}

/* Any read returns the leader's log index. Once this node has applied that index, a local read
 * is linearizable. */
static void submit_locally(struct call *call, const struct command *command,
                           const struct slice *args, uint32_t n_args) {
    struct local_browse *browse = mem_zalloc(1, sizeof *browse);
    struct command complete = call_with_project_and_token(call->session, command);
    command_encode(&browse->command, &complete, args, n_args);
    complete = (struct command){.kind = COMMAND_EXISTS};
    complete = call_with_project_and_token(call->session, &complete);
    struct slice key = slice_of("-");
    browse->step.done = continue_locally;
    browse->step.release = release_local;
    browse->step.blocks = true;
    call_step_prepare(&browse->step, call->session, &complete, &key, 1);
    call_submit_step(call, &browse->step);
}

void verb_browse(struct call *call) {
    struct browse_options options;
    if (!parse_options(call, &options)) {
        return;
    }
    struct slice count = SLICE_U64((uint64_t)options.count);
    if (options.to.size > 0 || options.flags != 0) {
        const struct slice args[] = {call->argv[1], options.delimiter, options.pattern,
                                     options.from,  options.to,        count};
        struct command command = {.kind = COMMAND_BROWSE_RANGE, .flags = (uint8_t)options.flags};
        call_submit(call, &command, args, COUNT(args));
        return;
    }
    const struct slice args[] = {call->argv[1], options.delimiter, options.pattern, options.from,
                                 count};
    struct command command = {.kind = COMMAND_BROWSE};
    if (may_have_old_leader(call->session)) {
        submit_locally(call, &command, args, COUNT(args));
    } else {
        call_submit(call, &command, args, COUNT(args));
    }
}
