#include "node/commands/node_query.h"

#include "base/mem.h"

struct query_step {
    struct call_step base;
    struct buffer query;
};

static void release_query(struct call_step *base) {
    buffer_free(&((struct query_step *)base)->query);
}

static void prepare_query(struct query_step *step, const struct session *session) {
    const struct command command = {.kind = COMMAND_CHANNEL_QUERY,
                                    .project = session_project(session)};
    const struct slice arg = buffer_slice(&step->query);
    step->base.done = NULL;
    call_step_prepare(&step->base, session, &command, &arg, 1);
}

static bool on_token_checked(struct call_step *base, struct session *session,
                             const struct result *result, struct buffer *out) {
    (void)out;
    if (result->kind != RESULT_ERROR) {
        prepare_query((struct query_step *)base, session);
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
    step->base.blocks = true;
    step->base.release = release_query;
    channel_query_encode(&step->query, kind, session_project(session), args, n_args);
    if (session->access.role == ROLE_TOKEN) {
        /* Only the shard knows whether the token is still valid. Any read checks that. */
        const struct command check =
            call_with_project_and_token(session, &(struct command){.kind = COMMAND_DBSIZE});
        step->base.done = on_token_checked;
        call_step_prepare(&step->base, session, &check, NULL, 0);
    } else {
        prepare_query(step, session);
    }
    call_submit_step(call, &step->base);
}
