#include "node/sessions/call.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/requests.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/observe/sent_command.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"
#include "node/sessions/state/audit.h"
#include "protocol/resp.h"

/* ---- what handlers use ---- */

/* Local replies go straight to the output, or are queued after the last pending operation. */
static struct buffer *session_reply(struct session *session) {
    if (list_empty(&session->replies.slots)) {
        return output_tail(&session->replies.output);
    }
    struct reply_slot *last = LIST_ENTRY(session->replies.slots.prev, struct reply_slot, link);
    if (last->is_op || last->is_silent) {
        last = slot_new(session, false);
    }
    return &last->local;
}

struct buffer *call_reply(struct call *call) {
    struct session *session = call->session;
    if (call->queueing != NULL) {
        call->queueing->answered = true;
        return &call->queueing->reply;
    }
    if (session->replies.current == NULL) {
        ASSERT(!session->replies.answered);
        session->replies.answered = true;
        session->replies.current =
            session->replies.is_silent ? &session->replies.discarded : session_reply(session);
        session->replies.current_start = session->replies.current->size;
    }
    return session->replies.current;
}

int call_resp_version(const struct call *call) {
    return call->session->version;
}

__attribute__((format(printf, 4, 0))) static void
write_error(struct call *call, enum error_kind kind, const char *prefix, const char *format,
            va_list arguments) {
    char text[ERROR_MESSAGE_SIZE];
    int named = call->part > 0 ? snprintf(text, sizeof text, "part %u: ", call->part) : 0;
    vsnprintf(text + named, sizeof text - (size_t)named, format, arguments);
    resp_write_error(call_reply(call), prefix, text);
    call->session->host->stats.errors++;
    if (call->error_kind != NULL) {
        *call->error_kind = kind;
    }
}

void call_error(struct call *call, enum error_code code, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    write_error(call, error_kind_of(code), error_prefix(code), format, arguments);
    va_end(arguments);
}

void call_error_as(struct call *call, enum error_kind kind, const char *prefix, const char *format,
                   ...) {
    va_list arguments;
    va_start(arguments, format);
    write_error(call, kind, prefix, format, arguments);
    va_end(arguments);
}

void call_syntax_error(struct call *call) {
    call_error(call, ERROR_GENERIC, "syntax error");
}

bool call_check_project(struct call *call, struct slice name) {
    struct error error;
    enum error_code code = project_name_check(name, &error);
    if (code != ERROR_NONE) {
        call_error(call, code, "%s", error.message);
    }
    return code == ERROR_NONE;
}

bool call_check_level(struct call *call, unsigned level) {
    struct error error;
    if (level != 0 && level_wait_begin(call->session, level)) {
        return false;
    }
    if (level == 0 || session_host_require_level(call->session->host, level, call->verb->name,
                                                 &error) == ERROR_NONE) {
        return true;
    }
    call_error(call, error.code, "%s", error.message);
    return false;
}

void call_ok(struct call *call) {
    resp_write_simple(call_reply(call), "OK");
}

/* ---- pushes ---- */

struct buffer *session_begin_push(struct session *session) {
    ASSERT(session->replies.current == NULL);
    session->replies.push = output_tail(&session->replies.output);
    session->replies.push_start = session->replies.push->size;
    return session->replies.push;
}

void session_end_push(struct session *session) {
    session->replies.unsent += session->replies.push->size - session->replies.push_start;
    session->replies.push = NULL;
    session_count_replies(session);
    session_notify(session);
}

/* ---- the end of a command ---- */

/* Records the metrics and audit event of a command that was answered without an operation. */
static void session_count_local(struct session *session) {
    struct session_host *host = session->host;
    if (session->replies.current != NULL && host->requests != NULL) {
        struct slice reply = session_local_reply(session);
        audit_local_reply(session, reply);
        const struct sent_command sent = sent_command_of(session);
        struct counted_command done = {.key = session->usage.project_key,
                                       .verb = sent.verb,
                                       .result = requests_result_of(reply),
                                       .took_us =
                                           session_host_now_us(host) - session->pending.parsed_us};
        done.bucket =
            requests_count(host->requests, requests_verb_index(session->pending.leaf_verb),
                           done.result, done.took_us);
        if (host->statistics != NULL && !sent_command_is_setup(session, done.verb) &&
            (done.result == 0 || !sent_command_is_probe(sent))) {
            statistics_count(host->statistics, done);
        }
    }
}

/* The reply is either in the output or in the last slot; see session_reply(). */
void session_count_reply(struct session *session) {
    if (session->replies.current == NULL) {
        return;
    }
    if (session->replies.current == &session->replies.discarded) {
        buffer_free(&session->replies.discarded);
    } else if (list_empty(&session->replies.slots)) {
        session->replies.unsent += session->replies.current->size - session->replies.current_start;
    } else {
        slot_count(LIST_ENTRY(session->replies.slots.prev, struct reply_slot, link));
    }
    session->replies.current = NULL;
}

void call_end(struct session *session) {
    ASSERT(session->replies.answered);
    session_count_local(session);
    session_count_reply(session);
}
