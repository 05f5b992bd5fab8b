/* Parses ZADD and the ranges of sorted sets. */
#include "node/commands/handlers.h"

enum { OPTION_INCR = 1 << 8 };

static bool check_zadd(struct call *call, unsigned flags, unsigned n_words) {
    unsigned exclusive = flags & (COMMAND_FLAG_NX | COMMAND_FLAG_GT | COMMAND_FLAG_LT);
    if (!args_require(call, n_words > 0 && n_words % 2 == 0)) {
        return false;
    }
    if ((flags & COMMAND_FLAG_NX) != 0 && (flags & COMMAND_FLAG_XX) != 0) {
        return REJECT(call, "XX and NX options at the same time are not compatible");
    }
    if (__builtin_popcount(exclusive) > 1) {
        return REJECT(call, "GT, LT, and/or NX options at the same time are not compatible");
    }
    return (flags & OPTION_INCR) == 0 || n_words == 2 ||
           REJECT(call, "INCR option supports a single increment-element pair");
}

void verb_zadd(struct call *call) {
    unsigned at = 2, flags = 0;
    (void)args_take_options(
        call, &at, &flags,
        OPTIONS({"NX", .flag = COMMAND_FLAG_NX}, {"XX", .flag = COMMAND_FLAG_XX},
                {"GT", .flag = COMMAND_FLAG_GT}, {"LT", .flag = COMMAND_FLAG_LT},
                {"CH", .flag = REPLY_CHANGED}, {"INCR", .flag = OPTION_INCR}));
    if (check_zadd(call, flags, call->argc - at)) {
        const struct command command = {.kind = (flags & OPTION_INCR) != 0 ? COMMAND_ZINCRBY
                                                                           : COMMAND_ZADD,
                                        .flags = (uint8_t)flags};
        struct slice *words = args_prepend(call->argv[1], call->argv + at, call->argc - at);
        call_submit_words(call, &command, words, 1 + call->argc - at);
        mem_free(words);
    }
}

/* Parses the options from argv[at] on. `limit` receives the offset and the count. */
static bool parse_range_options(struct call *call, unsigned at, unsigned *flags,
                                struct slice limit[2]) {
    /* The name of an alias, such as ZREVRANGE, fixes both the direction and the kind of range. */
    const unsigned alias = call->verb->operation_flags;
    const struct arg_option *options =
        OPTIONS({"WITHSCORES", .flag = REPLY_WITH_VALUES},
                {"REV", RANGE_REVERSE, .excludes = RANGE_REVERSE | alias},
                {"BYSCORE", RANGE_BY_SCORE, .excludes = RANGE_BY | alias},
                {"BYLEX", RANGE_BY_LEX, .excludes = RANGE_BY | alias});
    *flags = alias;
    while (args_take_options(call, &at, flags, options) && at + 2 < call->argc &&
           slice_equal_nocase(call->argv[at], "LIMIT")) {
        limit[0] = call->argv[at + 1];
        limit[1] = call->argv[at + 2];
        at += 3;
    }
    bool has_scores = (*flags & REPLY_WITH_VALUES) != 0;
    if (at < call->argc || (has_scores && command_is_write(call->verb->operation))) {
        return args_require(call, false);
    }
    if ((*flags & RANGE_BY) == 0 && !slice_equal(limit[1], slice_of("-1"))) {
        return REJECT(call, "syntax error, LIMIT is only supported in combination with either "
                            "BYSCORE or BYLEX");
    }
    return !has_scores || (*flags & RANGE_BY_LEX) == 0 ||
           REJECT(call, "syntax error, WITHSCORES not supported in combination with BYLEX");
}

void verb_zrange(struct call *call) {
    unsigned n = command_is_write(call->verb->operation) ? 4 : 3, flags;
    struct slice words[6];
    memcpy(words, call->argv + 1, n * sizeof words[0]);
    words[n] = slice_of("0");
    words[n + 1] = slice_of("-1");
    if (parse_range_options(call, 1 + n, &flags, words + n)) {
        const struct command command = call_operation(call, flags);
        call_submit_words(call, &command, words, n + 2);
    }
}
