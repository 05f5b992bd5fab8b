/*
 * Decides what a connection is left with when a command that changes its context fails. The client
 * may already have pipelined commands that rely on the change, and they must not run in the old
 * context.
 *
 *     AUTH, HELLO ... AUTH, PROJECT USE    No project is selected until one of them succeeds.
 *     CONSISTENCY                          Reads become linearizable.
 *     WATCH, WATCHVER                      The next EXEC fails.
 *     CLIENT CONTEXT                       Every command gets the error, until it succeeds.
 *
 * An error that Redis also gives changes nothing, as in Redis.
 */
#pragma once

#include "node/sessions/state/session.h"

struct call;
struct verb;

/* Call this after dispatching the pending command, if it has VERB_SETS_CONTEXT. A command that
 * fails only with the result of its operation applies the rule itself. */
void context_after_command(struct session *session);
/* Applies the rule to a login that has failed with this error reply. */
void context_fail_login(struct session *session, struct slice reply);
/* Returns false, and replies with an error, if a lane must not run its pending command. */
bool context_admit_in_lane(struct call *call);
/* Whether a connection without a project must refuse the command. */
bool context_needs_project(const struct verb *verb);
