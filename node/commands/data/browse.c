/* BROWSE: lists a range of keys in order, optionally grouped by a delimiter. */
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/machine/machine.h"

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
        call_error(call, ERROR_TOOBIG, "a key must have at most %d bytes", LIMIT_KEY_SIZE);
        return false;
    }
    return true;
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
    call_submit(call, &command, args, COUNT(args));
}
