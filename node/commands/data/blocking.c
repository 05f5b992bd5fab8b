/* The blocking pops and moves of lists and sorted sets. */
#include "base/number.h"
#include "node/commands/data/pops.h"
#include "node/commands/handlers.h"

static bool parse_timeout(struct call *call, struct slice text, uint64_t *timeout_ms) {
    double seconds;
    if (!number_parse_double(text, &seconds)) {
        return REJECT(call, "timeout is not a float or out of range");
    }
    if (seconds < 0 || seconds * 1000 >= (double)INT64_MAX) {
        return REJECT(call, "timeout is %s", seconds < 0 ? "negative" : "out of range");
    }
    /* Rounding up prevents a tiny timeout from becoming an endless one. */
    *timeout_ms = (uint64_t)(seconds * 1000);
    *timeout_ms += (double)*timeout_ms < seconds * 1000;
    return true;
}

static void submit_pop(struct call *call, const struct pop *pop, struct slice timeout) {
    bool is_zset = command_rules[pop->command.kind].type == KEY_ZSET;
    struct blocking blocking = {.n_keys = pop->n_keys,
                                .keys = {1, 1},
                                .probe = is_zset ? COMMAND_ZCARD : COMMAND_LLEN,
                                .with_receipt = is_zset ? COMMAND_ZMPOP_WITH_RECEIPT
                                                        : COMMAND_LMPOP_WITH_RECEIPT};
    if (parse_timeout(call, timeout, &blocking.timeout_ms)) {
        struct slice *args = args_prepend(SLICE_U64(pop->count), pop->keys, pop->n_keys);
        call_submit_blocking(call, &pop->command, args, 1 + pop->n_keys, &blocking);
        mem_free(args);
    }
}

void verb_blocking_pop(struct call *call) {
    const struct pop pop = {call_operation(call, POP_FLAT), 1, call->argv + 1, call->argc - 2};
    if (args_keys(call, 1, call->argc - 1)) {
        submit_pop(call, &pop, call->argv[call->argc - 1]);
    }
}

void verb_blocking_pop_many(struct call *call) {
    struct pop pop;
    if (pops_parse_many(call, 2, call->verb->operation, &pop)) {
        submit_pop(call, &pop, call->argv[1]);
    }
}

/* A move needs no receipt, because the element stays in the destination. */
static void submit_move(struct call *call, const struct command *command) {
    struct blocking blocking = {.n_keys = 1, .probe = COMMAND_LLEN};
    if (parse_timeout(call, call->argv[call->argc - 1], &blocking.timeout_ms)) {
        call_submit_blocking(call, command, call->argv + 1, 2, &blocking);
    }
}

void verb_blmove(struct call *call) {
    struct command command;
    if (pops_parse_move(call, &command)) {
        submit_move(call, &command);
    }
}

void verb_brpoplpush(struct call *call) {
    if (args_keys(call, 1, 3)) {
        submit_move(call, &(struct command){.kind = COMMAND_LMOVE, .flags = POP_LAST});
    }
}
