#include "node/sessions/context.h"

#include <string.h>

#include "node/sessions/call.h"
#include "node/sessions/limits.h"
#include "protocol/commands/table.h"

/* Any error that is missing here invalidates the context, which is the safe default. In a
 * transaction, Redis also drops the change, because EXEC fails. */
static bool is_redis_error(struct slice reply) {
    static const char *const prefixes[] = {"-WRONGPASS ",
                                           "-NOAUTH ",
                                           "-NOPERM ",
                                           "-NOPROTO ",
                                           "-ERR wrong number of arguments",
                                           "-ERR syntax error",
                                           "-ERR Syntax error",
                                           "-ERR Protocol version",
                                           "-ERR Client names",
                                           "-ERR Can't execute",
                                           "-ERR Command not allowed inside a transaction",
                                           "-ERR WATCH inside MULTI"};
    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (slice_has_prefix(reply, prefixes[i])) {
            return true;
        }
    }
    return false;
}

/* The client may repeat a WATCH that was not admitted, so limits.c keeps track of those. */
static bool is_admission_error(struct slice reply) {
    return slice_has_prefix(reply, "-BUSY ") ||
           slice_has_prefix(reply, "-ERR max number of clients");
}

static bool names_login(const struct resp_command *hello) {
    bool found = hello->oversized > 0 || hello->too_many > 0; /* The arguments were dropped. */
    for (unsigned i = 2; i < hello->argc && !found; i++) {
        found = slice_equal_nocase(hello->argv[i], "AUTH");
    }
    return found;
}

static void deselect_project(struct session *session) {
    session_access_deselect(&session->access);
    session_limits_follow_project(session);
}

void context_fail_login(struct session *session, struct slice reply) {
    if (session->parent != NULL) {
        buffer_assign(&session->context_error, reply);
    }
    if (session->parent != NULL || !slice_has_prefix(reply, "-WRONGPASS ")) {
        deselect_project(session);
    }
}

static bool sets_lane_context(const struct verb *verb) {
    return (verb->flags & VERB_SETS_CONTEXT) != 0 && strcmp(verb->name, "client|context") == 0;
}

/* Transactions and subscriptions are the only state that a lane has besides its context. */
static bool is_allowed_in_lane(const struct verb *verb) {
    return (verb->flags & VERB_CONNECTION) == 0 ||
           ((verb->flags & (VERB_CONTROL | VERB_SUBSCRIBED)) != 0 &&
            (verb->flags & VERB_NO_AUTH) == 0);
}

bool context_admit_in_lane(struct call *call) {
    struct session *session = call->session;
    const struct verb *verb = session->pending.leaf_verb;
    if (verb == NULL || sets_lane_context(verb)) {
        return true;
    }
    if (session->context_error.size > 0) {
        buffer_append_slice(call_reply(call), buffer_slice(&session->context_error));
        return false;
    }
    if (!is_allowed_in_lane(verb)) {
        call_error(call, ERROR_GENERIC, "'%s' is not available on a multiplexed connection",
                   verb->name);
        return false;
    }
    return true;
}

void context_after_command(struct session *session) {
    const struct verb *verb = session->pending.leaf_verb;
    struct slice reply = session_local_reply(session);
    if (!slice_has_prefix(reply, "-") || ((verb->flags & VERB_OWN) == 0 && is_redis_error(reply))) {
        return;
    }
    if (session->context_error.size > 0) {
        return; /* The command was not run. */
    }
    if ((verb->flags & VERB_CONTROL) != 0) {
        session->transaction.watch_failed |= !is_admission_error(reply);
    } else if (session->parent != NULL) {
        context_fail_login(session, reply);
    } else if (strcmp(verb->name, "consistency") == 0) {
        session->consistency.level = READ_LINEARIZABLE;
        session->consistency.max_stale_ms = 0;
    } else if (strcmp(verb->name, "hello") != 0 || names_login(&session->pending.command)) {
        deselect_project(session);
    }
}

/* The exceptions are the commands of the monitor role, which has no project either, and those that
 * administer the cluster or change only the connection. Refusing the latter would leave later
 * commands in yet another context that the client does not expect. */
bool context_needs_project(const struct verb *verb) {
    if ((verb->flags & (VERB_ADMIN | VERB_SERVICE)) != 0) {
        return (verb->flags & VERB_QUEUED) != 0; /* It is part of a project's transaction. */
    }
    return (verb->flags & (VERB_READONLY | VERB_WRITE | VERB_OBSERVES)) != 0 ||
           (verb->flags & (VERB_MONITOR | VERB_CONNECTION)) == 0;
}
