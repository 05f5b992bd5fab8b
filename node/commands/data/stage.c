/* Parses STAGE. node/machine/exec/stage.h describes replacements. */
#include "node/commands/handlers.h"

static void submit(struct call *call, enum command_kind kind, uint64_t variant) {
    int64_t id;
    if (args_integer(call, call->argv[2], 1, &id)) {
        const struct slice args[] = {SLICE_U64((uint64_t)id), SLICE_U64(variant)};
        call_submit(call, &(struct command){.kind = kind}, args, COUNT(args));
    }
}

/* MULTI normally keeps a handler's error for EXEC, and runs the other commands. Without STAGE USE,
 * those would write to the live keys, so the error must discard the transaction. */
static void fail_transaction(struct queueing *queueing) {
    struct slice reply = buffer_slice(&queueing->reply);
    bool is_temporary = slice_equal(slice_cut(&reply, ' '), slice_of("-NOLEADER"));
    struct slice message = slice_cut(&reply, '\r');
    queueing->code = error_set(&queueing->error, is_temporary ? ERROR_NOLEADER : ERROR_GENERIC,
                               "%.*s", (int)message.size, (const char *)message.data);
}

void verb_stage(struct call *call) {
    /* The keywords are in the order of enum stage_action. */
    submit(call, COMMAND_STAGE,
           (uint64_t)ARGS_KEYWORD(call->argv[1], "BEGIN", "USE", "OVERDRAW", "ABORT"));
    if (call->queueing != NULL && call->queueing->reply.size > 0) {
        fail_transaction(call->queueing);
    }
}

void verb_stage_commit(struct call *call) {
    bool has_one_database = call->argc == 4 && slice_equal_nocase(call->argv[3], "DB");
    if (args_require(call, call->argc == 3 || has_one_database)) {
        submit(call, COMMAND_STAGE_COMMIT, has_one_database ? 1 : 0);
    }
}
