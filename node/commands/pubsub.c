/* PUBLISH and PUBSUB; see docs/pubsub.md. The subscription commands are in feed.c. */
#include "base/mem.h"
#include "node/commands/commands.h"
#include "node/feed/channel_query.h"
#include "node/sessions/call.h"
#include "node/sessions/publish.h"
#include "node/sessions/subscriptions.h"

void verb_publish(struct call *call) {
    struct slice channel = call->argv[1];
    struct slice message = call->argv[2];
    struct result admitted = {0};
    publish_admit(call->session->host, session_project(call->session), channel,
                  channel.size + message.size, &admitted);
    if (admitted.kind == RESULT_ERROR) {
        call_error(call, error_prefix(admitted.code), "%.*s", (int)admitted.data.size,
                   (const char *)admitted.data.data);
    } else {
        const struct slice args[] = {SLICE_U64((uint64_t)admitted.integer), channel, message};
        call_submit(call, &(struct command){.kind = COMMAND_PUBLISH}, args, 3);
    }
    result_free(&admitted);
}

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

static void submit_query(struct call *call, enum channel_query_kind kind) {
    const struct session *session = call->session;
    if (!call_check_level(call, command_rules[COMMAND_CHANNEL_QUERY].level)) {
        return;
    }
    struct query_step *step = mem_zalloc(1, sizeof *step);
    step->base.blocks = true;
    step->base.release = release_query;
    channel_query_encode(&step->query, kind, session_project(session), call->argv + 2,
                         call->argc - 2);
    if (session->access.role == ROLE_TOKEN) {
        /* Only the shard knows whether the token is still valid. Any read checks that. */
        const struct command check =
            call_complete(session, &(struct command){.kind = COMMAND_DBSIZE});
        step->base.done = on_token_checked;
        call_step_prepare(&step->base, session, &check, NULL, 0);
    } else {
        prepare_query(step, session);
    }
    call_submit_step(call, &step->base);
}

void verb_pubsub_channels(struct call *call) {
    if (call->argc > 3) {
        call_error(call, "ERR", "wrong number of arguments for '%s' command", call->verb->name);
    } else if (call->argc == 2 || call_check_pattern(call, call->argv[2])) {
        submit_query(call, CHANNEL_QUERY_CHANNELS);
    }
}

void verb_pubsub_numpat(struct call *call) {
    submit_query(call, CHANNEL_QUERY_NUMPAT);
}

void verb_pubsub_numsub(struct call *call) {
    size_t bytes = 0;
    for (unsigned i = 2; i < call->argc; i++) {
        bytes += call->argv[i].size;
    }
    if (call->argc - 2 > SUBSCRIPTIONS_MAX || bytes > SUBSCRIPTIONS_BYTES) {
        call_error(call, "TOOBIG",
                   "PUBSUB NUMSUB accepts at most %d channels with %d bytes in total",
                   SUBSCRIPTIONS_MAX, SUBSCRIPTIONS_BYTES);
        return;
    }
    submit_query(call, CHANNEL_QUERY_NUMSUB);
}
