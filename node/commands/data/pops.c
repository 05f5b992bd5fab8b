#include "node/commands/data/pops.h"

#include "node/commands/handlers.h"

static bool parse_side(struct call *call, struct slice word, uint8_t flag,
                       struct command *command) {
    int side = command_rules[command->kind].type == KEY_ZSET ? ARGS_KEYWORD(word, "MIN", "MAX")
                                                             : ARGS_KEYWORD(word, "LEFT", "RIGHT");
    command->flags |= side == 1 ? flag : 0;
    return args_require(call, side >= 0);
}

bool pops_parse_many(struct call *call, unsigned at, enum command_kind kind, struct pop *pop) {
    int64_t n_keys, count;
    struct slice text = slice_of("1");
    if (!args_at_least(call, call->argv[at], 1, &n_keys, "numkeys should be greater than 0") ||
        !args_require(call, n_keys < call->argc - at - 1)) {
        return false;
    }
    *pop = (struct pop){{.kind = kind}, .keys = call->argv + at + 1, .n_keys = (unsigned)n_keys};
    unsigned end = at + 1 + pop->n_keys;
    if (!parse_side(call, call->argv[end], POP_LAST, &pop->command) ||
        !args_single_option(call, end + 1, "COUNT", &text) ||
        !args_at_least(call, text, 1, &count, "count should be greater than 0")) {
        return false;
    }
    pop->count = (uint64_t)count;
    return args_keys(call, at + 1, end);
}

bool pops_parse_move(struct call *call, struct command *command) {
    *command = (struct command){.kind = COMMAND_LMOVE};
    return parse_side(call, call->argv[3], POP_LAST, command) &&
           parse_side(call, call->argv[4], PUSH_LAST, command) && args_keys(call, 1, 3);
}

void verb_pop_many(struct call *call) {
    struct pop pop;
    if (pops_parse_many(call, 1, call->verb->operation, &pop)) {
        struct slice *args = args_prepend(SLICE_U64(pop.count), pop.keys, pop.n_keys);
        call_submit(call, &pop.command, args, 1 + pop.n_keys);
        mem_free(args);
    }
}

void verb_lmove(struct call *call) {
    struct command command;
    if (pops_parse_move(call, &command)) {
        call_submit(call, &command, call->argv + 1, 2);
    }
}

void verb_pop(struct call *call) {
    const struct command command = call_operation(call, call->argc == 2 ? POP_FLAT : 0);
    const struct slice words[] = {call->argv[1], call->argc > 2 ? call->argv[2] : slice_of("1")};
    int64_t count;
    if (call->argc > 3 && command_rules[command.kind].type == KEY_LIST) {
        args_wrong_count(call);
    } else if (args_require(call, call->argc <= 3) &&
               args_at_least(call, words[1], 0, &count,
                             "value is out of range, must be positive")) {
        call_submit_words(call, &command, words, 2);
    }
}
