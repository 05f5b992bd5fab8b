/* Commands for the connection itself: PING, HELLO, CLIENT and similar ones. */
#include "base/number.h"
#include "node/commands/connection/auth.h"
#include "node/commands/handlers.h"
#include "node/sessions/limits.h"
#include "node/sessions/observe/monitors.h"
#include "node/sessions/pubsub/drain.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/tracking/tracking.h"
#include "protocol/resp.h"

void verb_ping(struct call *call) {
    if (call->argc > 2) {
        args_wrong_count(call);
    } else if (call_resp_version(call) < 3 && subscriptions_exist(call->session)) {
        struct buffer *out = call_reply(call);
        resp_write_array(out, 2);
        resp_write_bulk(out, slice_of("pong"));
        resp_write_bulk(out, call->argc == 2 ? call->argv[1] : slice_of(""));
    } else if (call->argc == 2) {
        resp_write_bulk(call_reply(call), call->argv[1]);
    } else {
        resp_write_simple(call_reply(call), "PONG");
    }
}

void verb_echo(struct call *call) {
    resp_write_bulk(call_reply(call), call->argv[1]);
}

void verb_quit(struct call *call) {
    if (drain_begin(call->session, CHANNEL_PLAIN, NULL, 0)) {
        return;
    }
    call_ok(call);
    call->session->closing = true;
}

void verb_reset(struct call *call) {
    if (drain_begin(call->session, CHANNEL_PLAIN, NULL, 0)) {
        return;
    }
    tracking_end(call->session);
    subscriptions_free(call->session);
    monitor_end(call->session);
    session_limits_leave(call->session);
    session_set_defaults(call->session);
    resp_write_simple(call_reply(call), "RESET");
}

/* A name may be empty, which removes it. */
static bool check_name(struct call *call, struct slice name) {
    if (name.size > SESSION_CLIENT_NAME_MAX) {
        call_error(call, ERROR_TOOBIG, "client name of %zu bytes exceeds the limit of %d bytes",
                   name.size, SESSION_CLIENT_NAME_MAX);
        return false;
    }
    for (size_t i = 0; i < name.size; i++) {
        if (name.data[i] < '!' || name.data[i] > '~') {
            return REJECT(call,
                          "Client names cannot contain spaces, newlines or special characters.");
        }
    }
    return true;
}

/* Points *auth at the project and token if AUTH is present. */
static bool parse_hello(struct call *call, struct hello_options *options,
                        const struct slice **auth) {
    struct slice name = {0};
    if (call->argc == 1) {
        return true;
    }
    int64_t version;
    if (!number_parse_integer(call->argv[1], &version)) {
        return REJECT(call, "Protocol version is not an integer or out of range");
    }
    if (version != 2 && version != 3) {
        call_error_as(call, ERROR_KIND_RESTRICTION, "NOPROTO", "unsupported protocol version");
        return false;
    }
    if (version == 2 && tracking_target(call->session) == 0) {
        return REJECT(call, "RESP2 cannot carry invalidations; send CLIENT TRACKING OFF first");
    }
    options->version = (int)version;
    for (unsigned i = 2; i < call->argc; i++) {
        struct slice word = call->argv[i];
        unsigned left = call->argc - 1 - i;
        if (slice_equal_nocase(word, "AUTH") && left >= 2) {
            *auth = &call->argv[i + 1];
            i += 2;
        } else if (slice_equal_nocase(word, "SETNAME") && left >= 1) {
            options->has_name = true;
            name = call->argv[++i];
        } else {
            return REJECT(call, "Syntax error in HELLO option '%.*s'", EXCERPT(word, 128));
        }
    }
    slice_to_text(name, options->name, sizeof options->name);
    return check_name(call, name);
}

void verb_hello(struct call *call) {
    struct hello_options hello = {.version = call_resp_version(call)};
    const struct slice *auth = NULL;
    if (!parse_hello(call, &hello, &auth)) {
        return;
    }
    if (auth != NULL) {
        call_authenticate(call, auth[0], auth[1], &hello);
    } else if (call->session->access.role == ROLE_NONE) {
        call_error(call, ERROR_NOAUTH,
                   "authentication required: HELLO protover AUTH project token, or AUTH first");
    } else {
        hello_greet(call->session, &hello, call_reply(call));
    }
}

void verb_client_setname(struct call *call) {
    struct session *session = call->session;
    if (!check_name(call, call->argv[2])) {
        return;
    }
    if (call->queueing != NULL) {
        slice_to_text(call->argv[2], session->queued_name, sizeof session->queued_name);
        session->transaction.sets_name = true;
    } else {
        session_set_name(session, call->argv[2]);
    }
    call_ok(call);
}

void verb_client_getname(struct call *call) {
    const struct session *session = call->session;
    const char *name = session->transaction.sets_name ? session->queued_name : session->name;
    if (name[0] == '\0') {
        resp_write_null(call_reply(call), call_resp_version(call));
    } else {
        resp_write_bulk(call_reply(call), slice_of(name));
    }
}

void verb_client_id(struct call *call) {
    resp_write_integer(call_reply(call), (int64_t)call->session->id);
}

void verb_client_setinfo(struct call *call) {
    bool is_name = slice_equal_nocase(call->argv[2], "LIB-NAME");
    if (is_name) {
        client_quirks_note_library(&call->session->quirks, call->argv[3]);
    }
    if (is_name || slice_equal_nocase(call->argv[2], "LIB-VER")) {
        call_ok(call);
        return;
    }
    struct slice word = call->argv[2];
    call_error(call, ERROR_GENERIC, "Unrecognized option '%.*s'", EXCERPT(word, 128));
}

void verb_client_no_evict(struct call *call) {
    if (args_require(call, ARGS_KEYWORD(call->argv[2], "ON", "OFF") >= 0)) {
        call_ok(call);
    }
}

void verb_client_reply(struct call *call) {
    struct session *session = call->session;
    int mode = ARGS_KEYWORD(call->argv[2], "ON", "OFF", "SKIP");
    if (!args_require(call, mode >= 0)) {
        return;
    }
    if (session->is_http) {
        call_error(call, ERROR_GENERIC, "CLIENT REPLY is not available over HTTP");
        return;
    }
    bool is_off = mode == 1 || session->replies.mode == REPLIES_OFF;
    session->replies.mode = mode == 0 ? REPLIES_ON : is_off ? REPLIES_OFF : REPLIES_SKIP_NEXT;
    session->replies.is_silent = mode != 0;
    call_ok(call);
}
