/* BROWSE: a project's keys in their order, from any place on, folded at a delimiter. */
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/machine.h"
#include "node/metrics/status.h"
#include "node/sessions/call.h"

struct browse_options {
    struct slice delimiter;
    struct slice pattern;
    struct slice from;
    struct slice to;
    int64_t count;
    uint8_t flags;  /* of BROWSE_RANGE */
    bool has_range; /* more is wanted than BROWSE does */
};

static uint8_t find_flag(struct slice word) {
    return slice_equal_nocase(word, "REVERSE")  ? COMMAND_FLAG_REVERSE
           : slice_equal_nocase(word, "VALUES") ? COMMAND_FLAG_VALUES
                                                : 0;
}

static bool parse_options(struct call *call, struct browse_options *options) {
    *options = (struct browse_options){.pattern = slice_of("*"), .count = 100};
    const struct {
        const char *name;
        struct slice *to;
    } texts[] = {{"DELIMITER", &options->delimiter},
                 {"MATCH", &options->pattern},
                 {"FROM", &options->from},
                 {"TO", &options->to}};
    for (unsigned i = 2; i < call->argc; i += 2) {
        uint8_t flag = find_flag(call->argv[i]);
        if (flag != 0) {
            options->flags |= flag;
            i--;
            continue;
        }
        bool is_known = i + 1 < call->argc && slice_equal_nocase(call->argv[i], "COUNT");
        if (is_known &&
            (!number_parse_integer(call->argv[i + 1], &options->count) || options->count < 1)) {
            call_error(call, "ERR", "COUNT must be a positive integer");
            return false;
        }
        for (size_t k = 0; k < COUNT(texts) && i + 1 < call->argc; k++) {
            if (slice_equal_nocase(call->argv[i], texts[k].name)) {
                *texts[k].to = call->argv[i + 1];
                is_known = true;
            }
        }
        if (!is_known) {
            call_syntax_error(call);
            return false;
        }
    }
    options->has_range = options->to.size > 0 || options->flags != 0;
    return true;
}

static bool check_sizes(struct call *call, const struct browse_options *options) {
    if (options->pattern.size > LIMIT_PATTERN_SIZE) {
        call_error(call, "TOOBIG", "pattern of %zu bytes exceeds the limit of %d bytes",
                   options->pattern.size, LIMIT_PATTERN_SIZE);
        return false;
    }
    if (call->argv[1].size > LIMIT_KEY_SIZE || options->delimiter.size > LIMIT_KEY_SIZE ||
        options->from.size > LIMIT_KEY_SIZE || options->to.size > LIMIT_KEY_SIZE) {
        call_error(call, "TOOBIG", "a key must have at most %d bytes", LIMIT_KEY_SIZE);
        return false;
    }
    return true;
}

/* ---- while the leader may be of the release before, which has no BROWSE ---- */

static bool may_ask_old_leader(const struct session *session) {
    return session->consistency == READ_LINEARIZABLE &&
           !session_has_level(session, MACHINE_LEVEL_2) && session_status(session)->n_nodes > 1;
}

struct browse_here {
    struct call_step step;
    struct buffer command; /* for when the leader has told what there is to see */
};

static bool go_on_here(struct call_step *step, struct session *session, const struct result *result,
                       struct buffer *out) {
    struct browse_here *browse = (struct browse_here *)step;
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

static void release_here(struct call_step *step) {
    buffer_free(&((struct browse_here *)step)->command);
}

/* Any read tells how far the leader's log went. This node, with as much applied, answers the same
 * as the leader. */
static void submit_here(struct call *call, const struct command *command, const struct slice *args,
                        uint32_t n_args) {
    struct browse_here *browse = mem_zalloc(1, sizeof *browse);
    struct command complete = call_complete(call->session, command);
    command_encode(&browse->command, &complete, args, n_args);
    complete = (struct command){.kind = COMMAND_EXISTS};
    complete = call_complete(call->session, &complete);
    struct slice key = slice_of("-");
    browse->step.done = go_on_here;
    browse->step.release = release_here;
    browse->step.blocks = true;
    call_step_prepare(&browse->step, call->session, &complete, &key, 1);
    call_submit_step(call, &browse->step);
}

void verb_browse(struct call *call) {
    struct browse_options options;
    if (!parse_options(call, &options) || !check_sizes(call, &options)) {
        return;
    }
    struct number_arg number;
    struct slice count = number_arg(&number, (uint64_t)options.count);
    if (options.has_range) {
        const struct slice args[] = {call->argv[1], options.delimiter, options.pattern,
                                     options.from,  options.to,        count};
        struct command command = {.kind = COMMAND_BROWSE_RANGE, .flags = options.flags};
        call_submit(call, &command, args, COUNT(args));
        return;
    }
    const struct slice args[] = {call->argv[1], options.delimiter, options.pattern, options.from,
                                 count};
    struct command command = {.kind = COMMAND_BROWSE};
    if (may_ask_old_leader(call->session)) {
        submit_here(call, &command, args, COUNT(args));
    } else {
        call_submit(call, &command, args, COUNT(args));
    }
}
