/* PUBLISH, SPUBLISH and PUBSUB. See docs/pubsub.md. */
#include "node/sessions/pubsub/publish.h"
#include "node/commands/handlers.h"
#include "node/commands/node_query.h"
#include "node/sessions/level_wait.h"
#include "protocol/resp.h"

enum { NUMSUB_CHANNELS = 1024, NUMSUB_BYTES = 256 * 1024 };
static_assert(NUMSUB_CHANNELS <= LIMIT_RESP_ARGS && NUMSUB_BYTES <= LIMIT_CHANNELS_BYTES,
              "every node can receive and decode the query");

void verb_publish(struct call *call) {
    enum command_kind operation = call->verb->operation;
    struct slice channel = call->argv[1];
    struct slice message = call->argv[2];
    struct result admitted = {0};
    if (level_wait_begin(call->session, command_rules[operation].level)) {
        return;
    }
    publish_admit(call->session->host, operation, session_project(call->session), channel,
                  channel.size + message.size, &admitted);
    if (admitted.kind == RESULT_ERROR) {
        call_error(call, admitted.code, "%.*s", (int)admitted.data.size,
                   (const char *)admitted.data.data);
    } else {
        const struct slice args[] = {SLICE_U64((uint64_t)admitted.integer), channel, message};
        call_submit(call, &(struct command){.kind = operation}, args, 3);
    }
    result_free(&admitted);
}

static void submit_query(struct call *call, enum channel_query_kind kind) {
    call_query_nodes(call, kind, call->argv + 2, call->argc - 2);
}

static void list_channels(struct call *call, enum channel_query_kind kind) {
    if (call->argc > 3) {
        args_wrong_count(call);
    } else if (call->argc == 2 || args_pattern(call, call->argv[2])) {
        submit_query(call, kind);
    }
}

void verb_pubsub_channels(struct call *call) {
    list_channels(call, CHANNEL_QUERY_CHANNELS);
}

void verb_pubsub_shardchannels(struct call *call) {
    list_channels(call, CHANNEL_QUERY_SHARDCHANNELS);
}

void verb_pubsub_numpat(struct call *call) {
    submit_query(call, CHANNEL_QUERY_NUMPAT);
}

static void reply_zero_counts(struct call *call) {
    struct buffer *out = call_reply(call);
    resp_write_array(out, 2 * (size_t)(call->argc - 2));
    for (unsigned i = 2; i < call->argc; i++) {
        resp_write_bulk(out, call->argv[i]);
        resp_write_integer(out, 0);
    }
}

static void count_subscribers(struct call *call, enum channel_query_kind kind) {
    size_t bytes = 0;
    for (unsigned i = 2; i < call->argc; i++) {
        bytes += call->argv[i].size;
    }
    if (call->argc - 2 > NUMSUB_CHANNELS || bytes > NUMSUB_BYTES) {
        call_error(call, ERROR_TOOBIG,
                   "PUBSUB NUMSUB accepts at most %d channels with %d bytes in total",
                   NUMSUB_CHANNELS, NUMSUB_BYTES);
    } else if (client_quirks_hide_subscribers(&call->session->quirks)) {
        reply_zero_counts(call);
    } else {
        submit_query(call, kind);
    }
}

void verb_pubsub_numsub(struct call *call) {
    count_subscribers(call, CHANNEL_QUERY_NUMSUB);
}

void verb_pubsub_shardnumsub(struct call *call) {
    count_subscribers(call, CHANNEL_QUERY_SHARDNUMSUB);
}
