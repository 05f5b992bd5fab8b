/* Parses the string commands that have options or implied arguments. */
#include "node/commands/handlers.h"

enum { EXISTENCE = COMMAND_FLAG_NX | COMMAND_FLAG_XX };

#define CONDITION(name, value)                                                                     \
    { #name, COMMAND_FLAG_##name, EXISTENCE | COMMAND_CONDITIONS, .text = (value) }

static bool parse_set_options(struct call *call, struct command *command, struct slice *condition) {
    unsigned flags = 0;
    struct slice time = {0};
    const struct arg_option *options =
        OPTIONS(EXPIRY_OPTIONS(&time, COMMAND_FLAG_KEEPTTL),
                {"NX", COMMAND_FLAG_NX, .excludes = COMMAND_FLAG_XX | COMMAND_CONDITIONS},
                {"XX", COMMAND_FLAG_XX, .excludes = COMMAND_FLAG_NX | COMMAND_CONDITIONS},
                {"GET", .flag = COMMAND_FLAG_GET},
                {"KEEPTTL", COMMAND_FLAG_KEEPTTL, .excludes = OPTION_EXPIRY},
                CONDITION(IFEQ, condition), CONDITION(IFVER, condition));
    if (!args_options(call, 3, &flags, options)) {
        return false;
    }
    command->flags = (uint8_t)flags;
    return args_expiry(call, flags, time, 1, command);
}

void verb_set(struct call *call) {
    struct command command = {.kind = COMMAND_SET};
    struct slice words[] = {call->argv[1], call->argv[2], {0}};
    if (call->argc == 3 || parse_set_options(call, &command, &words[2])) {
        call_submit_words(call, &command, words, (command.flags & COMMAND_CONDITIONS) ? 3 : 2);
    }
}

static void submit_setex(struct call *call, unsigned option) {
    struct command command = {.kind = COMMAND_SET};
    const struct slice words[] = {call->argv[1], call->argv[3]};
    if (args_expiry(call, option, call->argv[2], 1, &command)) {
        call_submit_words(call, &command, words, 2);
    }
}

void verb_setex(struct call *call) {
    submit_setex(call, OPTION_EX);
}

void verb_psetex(struct call *call) {
    submit_setex(call, OPTION_PX);
}

static void submit_increment(struct call *call, int64_t delta) {
    const struct slice args[] = {call->argv[1], SLICE_U64((uint64_t)delta),
                                 SLICE_U64(call_max_value(call))};
    if (args_key(call, args[0])) {
        call_submit(call, &(struct command){.kind = COMMAND_INCREMENT}, args, 3);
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
    if (!args_integer(call, call->argv[2], INT64_MIN, &delta)) {
        return;
    }
    if (delta == INT64_MIN) {
        call_error(call, ERROR_GENERIC, "decrement would overflow");
        return;
    }
    submit_increment(call, -delta);
}

void verb_getex(struct call *call) {
    struct command command = {.kind = call->argc == 2 ? COMMAND_GET : COMMAND_GETEX};
    unsigned flags = 0;
    struct slice time = {0};
    const struct arg_option *options = OPTIONS(
        EXPIRY_OPTIONS(&time, COMMAND_FLAG_PERSIST),
        {"PERSIST", COMMAND_FLAG_PERSIST, .excludes = OPTION_EXPIRY | COMMAND_FLAG_PERSIST});
    if (args_options(call, 2, &flags, options) && args_expiry(call, flags, time, 1, &command)) {
        command.flags = (uint8_t)flags;
        call_submit_words(call, &command, call->argv + 1, 1);
    }
}

void verb_delex(struct call *call) {
    unsigned flags = 0;
    struct slice words[] = {call->argv[1], {0}};
    const struct arg_option *options =
        OPTIONS(CONDITION(IFEQ, &words[1]), CONDITION(IFVER, &words[1]));
    if (args_key(call, words[0]) && args_options(call, 2, &flags, options)) {
        const struct command command = {
            .kind = flags != 0 ? COMMAND_DELETE_MATCHING : COMMAND_DELETE, .flags = (uint8_t)flags};
        call_submit_words(call, &command, words, flags != 0 ? 2 : 1);
    }
}
