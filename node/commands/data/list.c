/* Parses the list commands that have options, except for those in pops.c. */
#include "node/commands/handlers.h"

void verb_linsert(struct call *call) {
    int side = ARGS_KEYWORD(call->argv[2], "BEFORE", "AFTER");
    const struct command command = call_operation(call, side == 1 ? PUSH_LAST : 0);
    const struct slice words[] = {call->argv[1], call->argv[3], call->argv[4]};
    if (args_require(call, side >= 0)) {
        call_submit_words(call, &command, words, 3);
    }
}

static bool check_rank(struct call *call, struct slice text) {
    int64_t rank;
    return args_negatable(call, text, &rank) &&
           (rank != 0 ||
            REJECT(call, "RANK can't be zero: use 1 to start from the first match, 2 from the "
                         "second ... or use negative to start from the end of the list"));
}

void verb_lpos(struct call *call) {
    struct slice words[] = {call->argv[1], call->argv[2], slice_of("1"), slice_of("1"),
                            slice_of("0")};
    const struct arg_option *options =
        OPTIONS({"RANK", .text = &words[2]}, {"COUNT", .flag = 1, .text = &words[3]},
                {"MAXLEN", .text = &words[4]});
    unsigned has_count = 0;
    int64_t number;
    if (args_options(call, 3, &has_count, options) && check_rank(call, words[2]) &&
        args_at_least(call, words[3], 0, &number, "COUNT can't be negative") &&
        args_at_least(call, words[4], 0, &number, "MAXLEN can't be negative")) {
        const struct command command = call_operation(call, has_count != 0 ? 0 : REPLY_SINGLE);
        call_submit_words(call, &command, words, COUNT(words));
    }
}
