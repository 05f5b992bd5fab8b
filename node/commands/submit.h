/* Sends a handler's operation to the state machine: directly, in ONCE or as part of MULTI. */
#pragma once

#include "node/sessions/blocking/blocking.h"
#include "node/sessions/call.h"

/* Submits an operation for the session's project, and replies with its result. `command` needs only
 * the kind, flags and expiry. The arguments are copied. */
void call_submit(struct call *call, const struct command *command, const struct slice *args,
                 unsigned n_args);
/* Like call_submit(), but first checks and converts the words with args_convert(). */
void call_submit_words(struct call *call, const struct command *command, const struct slice *words,
                       unsigned n_words);
/* Like call_submit(), but waits while the result is empty, except in MULTI and scripts. */
void call_submit_blocking(struct call *call, const struct command *command,
                          const struct slice *args, unsigned n_args,
                          const struct blocking *blocking);
/* Like call_submit_step(), for a step with a `done` that only reads. In MULTI, the step runs at
 * once and EXEC returns its reply, because a result that differs between replicas must not be part
 * of a logged transaction. */
void call_submit_query(struct call *call, struct call_step *step);
/* The handler of all commands that the table binds with SUBMITS. */
void verb_submit(struct call *call);

/* Replies with -MOVED and returns true if the connection wants redirects and another node leads. */
bool call_redirect(struct call *call, bool needs_leader);
/* Adds a handler's immediate reply, such as ECHO's or an argument error, to the transaction. */
void call_queue_reply(struct session *session, struct queueing *queueing);
