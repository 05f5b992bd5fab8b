/* Parses the unions, intersections and differences that take a number of keys. */
#include "base/limits.h"
#include "node/commands/handlers.h"

static bool parse_numkeys(struct call *call, unsigned at, unsigned *n_keys) {
    int64_t n;
    if (!args_integer(call, call->argv[at], INT64_MIN, &n)) {
        return false;
    }
    if (n < 1) {
        return REJECT(call, "at least 1 input key is needed for '%s' command", call->verb->name);
    }
    /* One key beyond the limit is enough for the state machine to refuse the command. More keys
     * with their weights might not fit in an operation. */
    *n_keys = n > LIMIT_COMBINED_KEYS ? LIMIT_COMBINED_KEYS + 1 : (unsigned)n;
    return args_require(call, n < call->argc - at);
}

/* Returns the flags for the options from argv[at] on. */
static unsigned parse_options(const struct call *call, unsigned at, unsigned n_keys,
                              const struct slice **weights) {
    bool aggregates = call->verb->operation_flags != COMBINE_DIFF;
    unsigned flags = 0, aggregate = 0;
    while (at < call->argc) {
        struct slice word = call->argv[at++];
        int function = at < call->argc ? ARGS_KEYWORD(call->argv[at], "SUM", "MIN", "MAX") : -1;
        if (aggregates && slice_equal_nocase(word, "WEIGHTS") && n_keys <= call->argc - at) {
            *weights = call->argv + at;
            at += n_keys;
        } else if (aggregates && slice_equal_nocase(word, "AGGREGATE") && function >= 0) {
            aggregate = function == 1 ? COMBINE_MIN : function == 2 ? COMBINE_MAX : 0;
            at++;
        } else if (call->verb->operation == COMMAND_ZCOMBINE &&
                   slice_equal_nocase(word, "WITHSCORES")) {
            flags = REPLY_WITH_VALUES;
        } else {
            return COMBINE_MALFORMED;
        }
    }
    return flags | aggregate;
}

void verb_zcombine(struct call *call) {
    unsigned at = call->verb->keys.numkeys, n_keys;
    if (!parse_numkeys(call, at, &n_keys)) {
        return;
    }
    const struct slice *weights = NULL;
    const struct command command =
        call_operation(call, parse_options(call, at + 1 + n_keys, n_keys, &weights));
    struct slice *words = mem_zalloc(1 + 2 * (size_t)n_keys, sizeof *words);
    unsigned n = 0;
    if (command.kind == COMMAND_ZCOMBINE_STORE) {
        words[n++] = call->argv[1];
    }
    for (unsigned i = 0; i < n_keys; i++) {
        words[n++] = call->argv[at + 1 + i];
        words[n++] = weights != NULL ? weights[i] : slice_of("1");
    }
    call_submit_words(call, &command, words, n);
    mem_free(words);
}

static void submit_intercard(struct call *call, unsigned flags, struct slice limit,
                             unsigned n_keys) {
    const struct command command = call_operation(call, flags);
    struct slice *words = args_prepend(limit, call->argv + 2, n_keys);
    call_submit_words(call, &command, words, 1 + n_keys);
    mem_free(words);
}

void verb_zintercard(struct call *call) {
    unsigned n_keys;
    if (parse_numkeys(call, 1, &n_keys)) {
        struct slice limit = slice_of("0");
        unsigned at = 2 + n_keys, flags = 0;
        (void)args_take_options(call, &at, &flags, OPTIONS({"LIMIT", .text = &limit}));
        submit_intercard(call, at < call->argc ? COMBINE_MALFORMED : 0, limit, n_keys);
    }
}

void verb_sintercard(struct call *call) {
    struct slice limit = slice_of("0");
    int64_t n_keys, number;
    if (!args_at_least(call, call->argv[1], 1, &n_keys, "numkeys should be greater than 0")) {
        return;
    }
    if (n_keys > call->argc - 2) {
        call_error(call, ERROR_GENERIC, "Number of keys can't be greater than number of args");
    } else if (args_options(call, 2 + (unsigned)n_keys, NULL, OPTIONS({"LIMIT", .text = &limit})) &&
               args_at_least(call, limit, 0, &number, "LIMIT can't be negative")) {
        submit_intercard(call, 0, limit, (unsigned)n_keys);
    }
}
