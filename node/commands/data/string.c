/* Strings: commands that read and write values. */
#include "node/commands/handlers.h"
#include "node/sessions/call.h"

#define CONDITIONS ((unsigned)(COMMAND_FLAG_IFEQ | COMMAND_FLAG_IFVER))

struct set_options {
    uint8_t flags; /* enum command_flags */
    const struct expiry_option *expiry;
    struct slice expiry_text;
    struct slice condition; /* what follows IFEQ or IFVER */
};

static uint8_t find_set_flag(struct slice word) {
    return slice_equal_nocase(word, "NX")        ? COMMAND_FLAG_NX
           : slice_equal_nocase(word, "XX")      ? COMMAND_FLAG_XX
           : slice_equal_nocase(word, "GET")     ? COMMAND_FLAG_GET
           : slice_equal_nocase(word, "KEEPTTL") ? COMMAND_FLAG_KEEPTTL
                                                 : 0;
}

static uint8_t find_condition(struct slice word) {
    return slice_equal_nocase(word, "IFEQ")    ? COMMAND_FLAG_IFEQ
           : slice_equal_nocase(word, "IFVER") ? COMMAND_FLAG_IFVER
                                               : 0;
}

static unsigned count_of(unsigned flags, unsigned mask) {
    return (unsigned)__builtin_popcount(flags & mask);
}

/* Options from argv[3] on; false on a syntax error. */
static bool parse_set_options(const struct call *call, struct set_options *options) {
    *options = (struct set_options){0};
    for (unsigned i = 3; i < call->argc; i++) {
        uint8_t flag = find_set_flag(call->argv[i]);
        if (flag != 0) {
            options->flags |= flag;
            continue;
        }
        if (i + 1 == call->argc) {
            return false;
        }
        uint8_t condition = find_condition(call->argv[i]);
        const struct expiry_option *expiry = expiry_option_find(call->argv[i]);
        if (condition != 0 && !(options->flags & CONDITIONS)) {
            options->flags |= condition;
            options->condition = call->argv[++i];
        } else if (expiry != NULL && options->expiry == NULL) {
            options->expiry = expiry;
            options->expiry_text = call->argv[++i];
        } else {
            return false;
        }
    }
    bool keeps = (options->flags & COMMAND_FLAG_KEEPTTL) != 0;
    return count_of(options->flags, COMMAND_FLAG_NX | COMMAND_FLAG_XX | CONDITIONS) <= 1 &&
           !(keeps && options->expiry != NULL);
}

/* Makes the argument that goes with IFEQ or IFVER, if there is one. */
static bool parse_condition(struct call *call, uint8_t flags, struct slice text,
                            struct number_arg *number, struct slice *arg) {
    int64_t version;
    *arg = text;
    if (!(flags & COMMAND_FLAG_IFVER)) {
        return !(flags & COMMAND_FLAG_IFEQ) || call_check_value(call, text);
    }
    if (!call_parse_integer(call, text, 0, &version)) {
        return false;
    }
    *arg = number_arg(number, (uint64_t)version);
    return true;
}

void verb_set(struct call *call) {
    struct set_options options;
    if (!parse_set_options(call, &options)) {
        call_syntax_error(call);
        return;
    }
    struct command command = {.kind = COMMAND_SET, .flags = options.flags};
    if (options.expiry != NULL &&
        !call_parse_expiry(call, options.expiry, options.expiry_text, &command)) {
        return;
    }
    struct number_arg version;
    struct slice args[] = {call->argv[1], call->argv[2], {0}};
    if (!call_check_keys(call, 1, 2) || !call_check_value(call, call->argv[2]) ||
        !parse_condition(call, options.flags, options.condition, &version, &args[2])) {
        return;
    }
    call_submit(call, &command, args, (options.flags & CONDITIONS) ? 3 : 2);
}

static void submit_setex(struct call *call, const char *option) {
    struct command command = {.kind = COMMAND_SET};
    struct slice args[] = {call->argv[1], call->argv[3]};
    if (call_parse_expiry(call, expiry_option_find(slice_of(option)), call->argv[2], &command) &&
        call_check_keys(call, 1, 2) && call_check_value(call, args[1])) {
        call_submit(call, &command, args, 2);
    }
}

void verb_setex(struct call *call) {
    submit_setex(call, "EX");
}

void verb_psetex(struct call *call) {
    submit_setex(call, "PX");
}

/* Numbers. */

static void submit_increment(struct call *call, int64_t delta) {
    struct number_arg number, limit;
    struct slice args[] = {call->argv[1], number_arg(&number, (uint64_t)delta),
                           number_arg(&limit, call_max_value(call))};
    struct command command = {.kind = COMMAND_INCREMENT};
    if (call_check_keys(call, 1, 2)) {
        call_submit(call, &command, args, 3);
    }
}

void verb_incr(struct call *call) {
    submit_increment(call, 1);
}

void verb_decr(struct call *call) {
    submit_increment(call, -1);
}

void verb_decrby(struct call *call) {
    int64_t delta;
    if (!call_parse_integer(call, call->argv[2], INT64_MIN, &delta)) {
        return;
    }
    if (delta == INT64_MIN) {
        call_error(call, "ERR", "decrement would overflow");
        return;
    }
    submit_increment(call, -delta);
}

/* Reading and changing at once. */

void verb_getex(struct call *call) {
    struct command command = {.kind = COMMAND_GETEX};
    if (call->argc == 2) {
        if (call_check_keys(call, 1, 2)) {
            call_submit_args(call, COMMAND_GET, 1);
        }
        return;
    }
    const struct expiry_option *option = expiry_option_find(call->argv[2]);
    bool persists = call->argc == 3 && slice_equal_nocase(call->argv[2], "PERSIST");
    if (!persists && (option == NULL || call->argc != 4)) {
        call_syntax_error(call);
        return;
    }
    if (persists) {
        command.flags = COMMAND_FLAG_PERSIST;
    } else if (!call_parse_expiry(call, option, call->argv[3], &command)) {
        return;
    }
    if (call_check_keys(call, 1, 2)) {
        call_submit(call, &command, call->argv + 1, 1);
    }
}

void verb_delex(struct call *call) {
    if (!call_check_keys(call, 1, 2)) {
        return;
    }
    if (call->argc == 2) {
        call_submit_args(call, COMMAND_DELETE, 1);
        return;
    }
    uint8_t flags = find_condition(call->argv[2]);
    if (flags == 0 || call->argc != 4) {
        call_syntax_error(call);
        return;
    }
    struct number_arg version;
    struct slice args[] = {call->argv[1], {0}};
    struct command command = {.kind = COMMAND_DELETE_MATCHING, .flags = flags};
    if (parse_condition(call, flags, call->argv[3], &version, &args[1])) {
        call_submit(call, &command, args, 2);
    }
}
