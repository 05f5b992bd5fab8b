/* Parses the commands that hashes, sets and sorted sets have in common. */
#include "base/number.h"
#include "node/commands/handlers.h"

void verb_random_members(struct call *call) {
    enum command_kind kind = call->verb->operation;
    const char *option = command_rules[kind].type == KEY_HASH ? "WITHVALUES" : "WITHSCORES";
    bool has_values = call->argc == 4 && command_rules[kind].type != KEY_SET &&
                      slice_equal_nocase(call->argv[3], option);
    const struct slice words[] = {call->argv[1], call->argc > 2 ? call->argv[2] : slice_of("1")};
    int64_t count;
    if (!args_negatable(call, words[1], &count) ||
        !args_require(call, call->argc <= 3 || has_values)) {
        return;
    }
    if (has_values && (count < -INT64_MAX / 2 || count > INT64_MAX / 2)) {
        call_error(call, ERROR_GENERIC, "value is out of range");
        return;
    }
    const struct command command = call_operation(call, call->argc == 2 ? REPLY_SINGLE
                                                        : has_values    ? REPLY_WITH_VALUES
                                                                        : 0);
    call_submit_words(call, &command, words, 2);
}

void verb_scan_members(struct call *call) {
    struct slice digits = call->argv[2];
    uint64_t cursor;
    if (!number_take_digits(&digits, &cursor) || digits.size > 0) {
        call_error(call, ERROR_GENERIC, "invalid cursor");
        return;
    }
    struct slice args[] = {call->argv[1], SLICE_U64(cursor), slice_of("10"), slice_of("*")};
    unsigned at = 3, flags = 0;
    (void)args_take_options(call, &at, &flags,
                            OPTIONS({"COUNT", .text = &args[2]}, {"MATCH", .text = &args[3]}));
    if (at < call->argc || args[2].size > NUMBER_TEXT_SIZE) {
        /* This count causes a syntax error, but as in Redis, only if the collection exists. */
        args[2] = slice_of("0");
    }
    if (args_key(call, args[0]) && args_pattern(call, args[3])) {
        call_submit(call, &(struct command){.kind = call->verb->operation}, args, COUNT(args));
    }
}
