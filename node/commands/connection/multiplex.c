/* The commands of multiplexed connections. See docs/multiplexing.md. */
#include "base/mem.h"
#include "base/number.h"
#include "node/commands/connection/auth.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/state.h"
#include "node/sessions/limits.h"
#include "protocol/frame.h"

/* This many waiting lanes can fill their windows within the node's memory for input. */
enum { FULL_WINDOWS = 64 };

/* Anything that the session sent or parsed later would be mixed with the frames. */
static bool may_multiplex(const struct session *session) {
    return !session->is_http && session->access.role != ROLE_TOKEN &&
           session->subscriptions == NULL && session->tracking == NULL &&
           session->monitoring.monitor == NULL && session->consumer == NULL &&
           list_empty(&session->replies.slots) && resp_parser_is_idle(session->input.parser);
}

void verb_client_multiplex(struct call *call) {
    struct session *session = call->session;
    uint64_t window;
    if (!number_parse_range(call->argv[2], FRAME_WINDOW_MIN, FRAME_WINDOW_MAX, &window)) {
        call_error(call, ERROR_GENERIC, "the window must be from %d to %d bytes", FRAME_WINDOW_MIN,
                   FRAME_WINDOW_MAX);
        return;
    }
    if (!may_multiplex(session)) {
        call_error(call, ERROR_GENERIC,
                   "CLIENT MULTIPLEX must be the last command of a new RESP connection's "
                   "handshake, and cannot follow a login with a project token");
        return;
    }
    uint64_t affordable = session->host->limits.max_input / FULL_WINDOWS;
    if (window > affordable) {
        window = affordable > FRAME_WINDOW_MIN ? affordable : FRAME_WINDOW_MIN;
    }
    session_limits_leave(session);
    session->multiplexing = mem_zalloc(1, sizeof *session->multiplexing);
    session->multiplexing->window = (uint32_t)window;
    token_cache_init(&session->multiplexing->tokens);
    resp_write_integer(call_reply(call), (int64_t)window);
}

/* ---- CLIENT CONTEXT ---- */

enum {
    CONTEXT_TOKEN = 1 << 0,
    CONTEXT_DB = 1 << 1,
    CONTEXT_REDIRECT = 1 << 2,
    CONTEXT_SESSION = 1 << 3,
    CONTEXT_RESUMED = 1 << 4,
    CONTEXT_EVENTUAL = 1 << 5,
    CONTEXT_LEVELS = CONTEXT_SESSION | CONTEXT_RESUMED | CONTEXT_EVENTUAL
};

struct lane_context {
    unsigned flags;
    struct slice token;
    uint64_t database;
    uint64_t max_stale_ms;
};

static bool parse_context(struct call *call, struct lane_context *context) {
    struct slice database = slice_of("0"), max_stale = slice_of("0");
    return args_options(
               call, 3, &context->flags,
               OPTIONS({"TOKEN", CONTEXT_TOKEN, CONTEXT_TOKEN, .text = &context->token},
                       {"REDIRECT", .flag = CONTEXT_REDIRECT},
                       {"DB", CONTEXT_DB, CONTEXT_DB, .text = &database},
                       {"SESSION", CONTEXT_SESSION, .excludes = CONTEXT_LEVELS},
                       {"RESUMED", CONTEXT_RESUMED, .excludes = CONTEXT_LEVELS},
                       {"EVENTUAL", CONTEXT_EVENTUAL, CONTEXT_LEVELS, .text = &max_stale})) &&
           (number_parse_range(database, 0, LIMIT_DATABASES - 1, &context->database) ||
            REJECT(call, "DB index is out of range")) &&
           (number_parse_range(max_stale, 0, INT32_MAX, &context->max_stale_ms) ||
            REJECT(call, "the staleness limit must be from 0 to %d milliseconds", INT32_MAX));
}

static void apply_settings(struct session *session, const struct lane_context *context) {
    unsigned level = context->flags & CONTEXT_LEVELS;
    session_access_select(&session->access, (unsigned)context->database);
    session->redirect = (context->flags & CONTEXT_REDIRECT) != 0;
    session->has_chosen_redirect = true;
    session->consistency.level = level == 0                  ? READ_LINEARIZABLE
                                 : level == CONTEXT_EVENTUAL ? READ_EVENTUAL
                                                             : READ_SESSION;
    session->consistency.max_stale_ms = context->max_stale_ms;
    session->parent->consistency.is_resumed |= level == CONTEXT_RESUMED;
}

/* The role is the connection's, because a token that the lane has used before grants nothing. */
static void enter_without_token(struct call *call, struct slice project) {
    struct session *session = call->session;
    enum permission permission = permission_of(session->parent->access.role, 0);
    struct error error;
    if (permission == PERMISSION_NOAUTH) {
        call_error(call, ERROR_NOAUTH, "authentication required: AUTH project token");
    } else if (permission == PERMISSION_NOPERM) {
        call_error(call, ERROR_NOPERM, "this connection is not permitted to run the command '%s'",
                   call->verb->name);
    } else if (session_limits_enter(session, project, &error) != ERROR_NONE) {
        call_error(call, error.code, "%s", error.message);
    } else {
        session_access_set_project(&session->access, project);
        call_ok(call);
    }
}

/* The reply is not sent. If it is an error, node/sessions/context.c gives it to later commands. */
void verb_client_context(struct call *call) {
    struct session *session = call->session;
    struct lane_context context = {0};
    if (session->parent == NULL) {
        call_error(call, ERROR_GENERIC, "CLIENT CONTEXT is available only after CLIENT MULTIPLEX");
        return;
    }
    session->replies.is_silent = true;
    buffer_free(&session->context_error);
    if (!parse_context(call, &context) || !call_check_project(call, call->argv[2]) ||
        (context.database != 0 && !call_check_level(call, MACHINE_LEVEL_5))) {
        return;
    }
    apply_settings(session, &context);
    if ((context.flags & CONTEXT_TOKEN) == 0) {
        enter_without_token(call, call->argv[2]);
    } else if (session->parent->access.role >= ROLE_SERVICE) {
        call_error(call, ERROR_GENERIC, "a connection with a credential cannot use project tokens");
    } else {
        call_authenticate(call, call->argv[2], context.token, NULL);
    }
}
