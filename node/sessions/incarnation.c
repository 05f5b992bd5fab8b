#include "node/sessions/incarnation.h"

#include "node/metrics/status.h"

bool incarnation_is_supported(const struct session *session) {
    return session_has_level(session, command_rules[COMMAND_INCARNATION].level);
}

bool incarnation_support_is_unknown(const struct session *session) {
    return !incarnation_is_supported(session) && session->host->port.status != NULL &&
           session_status(session)->is_catching_up;
}

/* Any read checks the token, and every release knows DBSIZE. */
void incarnation_check_prepare(struct incarnation_check *check, const struct session *session,
                               uint64_t token) {
    check->is_supported = incarnation_is_supported(session);
    const struct command read = {.kind = check->is_supported ? COMMAND_INCARNATION : COMMAND_DBSIZE,
                                 .project = session_project(session),
                                 .token = token};
    call_step_prepare(&check->step, session, &read, NULL, 0);
}

uint64_t incarnation_check_result(const struct incarnation_check *check,
                                  const struct result *result) {
    return check->is_supported && result->kind == RESULT_INTEGER ? (uint64_t)result->integer : 0;
}
