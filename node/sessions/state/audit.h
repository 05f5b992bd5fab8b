/* Decides which commands appear in the audit log, and builds their records. The HTTP API runs its
 * commands through sessions too, so this covers both protocols. Event loop only. */
#pragma once

#include "node/process/audit_log.h"
#include "node/sessions/state/session.h"

/* Returns the record for the command that the session is dispatching, or NULL if it needs none. The
 * record does not refer to the session, which may end before the operation does. */
struct audit_record *audit_begin(struct session *session, bool clears_project);
/* Writes and frees the record. `error` is NULL on success. `new_id` identifies the token or
 * credential that the command creates, or is 0. */
void audit_end(const struct session_host *host, struct audit_record *record,
               const struct result *result, const char *error, uint64_t new_id);

/* Records the command being dispatched, if necessary, when it was answered without an operation. */
void audit_local_reply(struct session *session, struct slice reply);
/* Records that the state machine refused the token of an operation. `session` can be NULL. */
void audit_refused_token(const struct session_host *host, const struct session *session,
                         const char *verb, struct slice command, enum error_code code);
void audit_refused_login(const struct session_host *host,
                         const struct session_refused_login *login);
