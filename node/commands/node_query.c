#include "node/commands/node_query.h"

#include "base/mem.h"
#include "node/sessions/incarnation.h"

struct query_step {
    struct incarnation_check check;
    struct buffer query;
    gather_done done; /* may be NULL */
};

static void release_query(struct call_step *base) {
    buffer_free(&((struct query_step *)base)->query);
}

void node_query_prepare(struct call_step *step, const struct session *session, struct slice query) {
    const struct command command = {.kind = COMMAND_CHANNEL_QUERY,
                                    .project = session_project(session)};
    call_step_prepare(step, session, &command, &query, 1);
}

static bool on_finished(struct call_step *base, struct session *session,
                        const struct result *result, struct buffer *out) {
    const struct query_step *step = (const struct query_step *)base;
    return step->done != NULL && step->done(session, result, out);
}

static void prepare_query(struct query_step *step, const struct session *session) {
    step->check.step.done = on_finished;
    node_query_prepare(&step->check.step, session, buffer_slice(&step->query));
}

static bool on_token_checked(struct call_step *base, struct session *session,
                             const struct result *result, struct buffer *out) {
    struct query_step *step = (struct query_step *)base;
    if (result->kind == RESULT_ERROR) {
        return on_finished(base, session, result, out);
    }
    channel_query_set_incarnation(&step->query, incarnation_check_result(&step->check, result));
    prepare_query(step, session);
    base->again = true;
    return false;
}

static void submit_query(struct call *call, enum channel_query_kind kind, const struct slice *args,
                         unsigned n_args, gather_done done) {
    const struct session *session = call->session;
    struct query_step *step = mem_zalloc(1, sizeof *step);
    step->check.step.blocks = true;
    step->check.step.release = release_query;
    step->done = done;
    channel_query_encode(&step->query, kind, session_project(session), args, n_args);
    /* Statistics describe one incarnation for every role, and are most needed without a leader. */
    step->check.step.is_local = kind == CHANNEL_QUERY_STATISTICS;
    if (session->access.role == ROLE_TOKEN || kind == CHANNEL_QUERY_STATISTICS) {
        step->check.step.done = on_token_checked;
        incarnation_check_prepare(&step->check, session, session_access_token(&session->access));
    } else {
        prepare_query(step, session);
    }
    call_submit_step(call, &step->check.step);
}

void call_query_nodes(struct call *call, enum channel_query_kind kind, const struct slice *args,
                      unsigned n_args) {
    if (call_check_level(call, command_rules[COMMAND_CHANNEL_QUERY].level)) {
        submit_query(call, kind, args, n_args, NULL);
    }
}

void call_gather(struct call *call, enum channel_query_kind kind, struct slice arg,
                 gather_done done) {
    if (call_check_level(call, channel_query_level(kind))) {
        submit_query(call, kind, &arg, 1, done);
    }
}
