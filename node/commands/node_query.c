#include "node/commands/node_query.h"

#include "base/mem.h"
#include "node/sessions/incarnation.h"

struct query_step {
    struct incarnation_check check;
    struct buffer query;
};

static void release_query(struct call_step *base) {
    buffer_free(&((struct query_step *)base)->query);
}

static void prepare_query(struct query_step *step, const struct session *session) {
    const struct command command = {.kind = COMMAND_CHANNEL_QUERY,
                                    .project = session_project(session)};
    const struct slice arg = buffer_slice(&step->query);
    step->check.step.done = NULL;
    call_step_prepare(&step->check.step, session, &command, &arg, 1);
}

static bool on_token_checked(struct call_step *base, struct session *session,
                             const struct result *result, struct buffer *out) {
    struct query_step *step = (struct query_step *)base;
    (void)out;
    if (result->kind != RESULT_ERROR) {
        channel_query_set_incarnation(&step->query, incarnation_check_result(&step->check, result));
        prepare_query(step, session);
        base->again = true;
    }
    return false;
}

void call_query_nodes(struct call *call, enum channel_query_kind kind, const struct slice *args,
                      unsigned n_args) {
    const struct session *session = call->session;
    if (!call_check_level(call, command_rules[COMMAND_CHANNEL_QUERY].level)) {
        return;
    }
    struct query_step *step = mem_zalloc(1, sizeof *step);
    step->check.step.blocks = true;
    step->check.step.release = release_query;
    channel_query_encode(&step->query, kind, session_project(session), args, n_args);
    if (session->access.role == ROLE_TOKEN) {
        step->check.step.done = on_token_checked;
        incarnation_check_prepare(&step->check, session, session->access.token);
    } else {
        prepare_query(step, session);
    }
    call_submit_step(call, &step->check.step);
}
