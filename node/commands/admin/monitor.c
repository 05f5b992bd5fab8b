/* MONITOR. See node/sessions/observe/monitors.h for how the commands reach the client. */
#include <stdio.h>

#include "node/commands/handlers.h"
#include "node/commands/node_query.h"
#include "node/sessions/observe/monitors.h"
#include "node/sessions/observe/taps.h"

static bool on_taps_opened(struct session *session, const struct result *result,
                           struct buffer *out) {
    if (monitor_start(session, result)) {
        resp_write_simple(out, "OK");
    } else if (result->kind != RESULT_ERROR) {
        char text[128];
        snprintf(text, sizeof text,
                 "a project can have %d monitors, and the cluster %d; close one and try again",
                 TAPS_PER_PROJECT, TAPS_MAX);
        resp_write_error(out, "BUSY", text);
    }
    return result->kind != RESULT_ERROR;
}

void verb_monitor(struct call *call) {
    static const struct monitor_port port = {session_begin_push, session_end_push, session_drop};
    if (call->session->monitoring.monitor != NULL) {
        call_error(call, ERROR_GENERIC, "this connection is already a monitor; send RESET first");
    } else if (call_check_level(call, channel_query_level(CHANNEL_QUERY_TAP))) {
        struct buffer arg = {0};
        monitor_prepare(call->session, &port, &arg);
        call_gather(call, CHANNEL_QUERY_TAP, buffer_slice(&arg), on_taps_opened);
        buffer_free(&arg);
    }
}
