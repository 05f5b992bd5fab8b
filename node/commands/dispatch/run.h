/* Checks a command and calls its handler: directly, in MULTI or in ONCE. */
#pragma once

#include "node/sessions/call.h"

/* Checks the name, arity, permissions and limits of call->argv, and then calls the handler or
 * replies with an error. `verb` is the result of verb_find(argv[0]). */
void verb_run(struct call *call, const struct verb *verb);
/* Returns true if verb_run() would only convert the arguments and submit the verb's operation,
 * given a correct arity and a session without limits. */
bool verb_only_submits(const struct call *call, const struct verb *verb);
/* Replaces verb_run() between MULTI and EXEC. */
void transaction_run(struct call *call, const struct verb *verb);
/* Returns the flags that determine which earlier operations the command has to wait for. */
unsigned transaction_flags(const struct transaction *transaction, const struct verb *verb);
