#include "node/connections/level_wait.h"

#include "node/machine/codec/state.h"
#include "node/sessions/verb.h"

enum { LEVEL_WAIT_US = 5000000 };

static bool has_word(const struct resp_command *command, const char *word) {
    for (unsigned i = 1; i < command->argc; i++) {
        if (slice_equal_nocase(command->argv[i], word)) {
            return true;
        }
    }
    return false;
}

static bool pending_needs_level(const struct session *session) {
    const struct verb *verb = session->pending_leaf_verb;
    if (!session->has_pending || verb == NULL || session->access.role == ROLE_NONE) {
        return false;
    }
    if (verb->operation == COMMAND_SET_NOTIFICATIONS || verb->operation == COMMAND_NOTIFICATIONS) {
        return has_word(&session->pending, "notify-keyspace-events");
    }
    return verb->operation == 0 &&
           (strcmp(verb->name, "flushall") == 0 ||
            (strcmp(verb->name, "select") == 0 && !has_word(&session->pending, "0")) ||
            (strcmp(verb->name, "scan") == 0 && has_word(&session->pending, "type")));
}

static enum error_code check_level(struct session_host *host) {
    struct error error;
    return session_host_require_level(host, MACHINE_LEVEL_5, "", &error);
}

bool level_wait_is_needed(const struct session *session) {
    return session->host->level < MACHINE_LEVEL_5 && pending_needs_level(session) &&
           check_level(session->host) == ERROR_NOLEADER &&
           session_host_now_us(session->host) < session->pending_us + LEVEL_WAIT_US;
}

bool level_wait_wake_all(struct session_host *host) {
    LIST_EACH(struct session, session, &host->sessions, link) {
        if (pending_needs_level(session)) {
            session_notify(session);
        }
    }
    return check_level(host) == ERROR_NONE;
}
