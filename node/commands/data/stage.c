/* Parses STAGE. node/machine/exec/stage.h describes replacements. */
#include "base/mem.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/state.h"
#include "protocol/resp.h"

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

/* Clients look at the reply of EXEC to decide whether they retry a transaction. */
static void make_exec_fail(struct transaction *transaction, const struct result *result) {
    const struct result_view view = result_view_of(result);
    struct buffer reply = {0};
    render_result(&reply, &view, 2);
    if (transaction_add_reply(transaction, buffer_slice(&reply), true, NULL) != ERROR_NONE) {
        transaction_mark_failed(transaction);
    }
    buffer_free(&reply);
}

static bool on_quota(struct call_step *step, struct session *session, const struct result *result,
                     struct buffer *out) {
    enum { QUOTA_AT = 2 * sizeof(uint64_t), QUOTA_DIVISOR = 64, GROWTH_MIN = 1024 };
    (void)step;
    if (result->kind == RESULT_ERROR) {
        make_exec_fail(&session->transaction, result);
    }
    bool has_quota =
        result->kind == RESULT_INTEGERS && result->data.size >= QUOTA_AT + sizeof(uint64_t);
    uint64_t part = has_quota ? bytes_get_u64(result->data.data + QUOTA_AT) / QUOTA_DIVISOR : 0;
    session->transaction.growth_left = part > GROWTH_MIN ? part : GROWTH_MIN;
    resp_write_simple(out, "QUEUED");
    return true;
}

/* At feature level 7, replicas check a replacement and the transaction's later writes against the
 * quota separately, so their sum could be twice the quota. Until the cluster has level 8, the
 * gateway therefore reads the quota, and limits those writes to a small part of it. */
static void limit_later_writes(struct call *call) {
    struct session *session = call->session;
    struct command info =
        call_with_project_and_token(session, &(struct command){.kind = COMMAND_PROJECT_INFO});
    info.project = session_project(session);
    struct call_step *step = mem_zalloc(1, sizeof *step);
    step->done = on_quota;
    step->blocks = true;
    call_step_prepare(step, session, &info, NULL, 0);
    call->queueing->dry_run = step;
    session->transaction.limits_growth = true;
}

void verb_stage_commit(struct call *call) {
    bool has_one_database = call->argc == 4 && slice_equal_nocase(call->argv[3], "DB");
    if (args_require(call, call->argc == 3 || has_one_database)) {
        submit(call, COMMAND_STAGE_COMMIT, has_one_database ? 1 : 0);
    }
    const struct queueing *queueing = call->queueing;
    if (queueing != NULL && queueing->is_command && queueing->code == ERROR_NONE &&
        !call->session->transaction.limits_growth &&
        session_has_level(call->session, MACHINE_LEVEL_7) &&
        !session_has_level(call->session, MACHINE_LEVEL_8)) {
        limit_later_writes(call);
    }
}
