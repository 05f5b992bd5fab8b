/* Runs a script with the real engine on the rows of the replicas, in place of a leader's scheduler.
 */
#pragma once

#include "node/machine/codec/command.h"

/* Takes an EVAL_RO, or a write for which command_runs_script() holds. Returns the encoded effects.
 * If there is nothing to log, returns an empty buffer and sets the result. */
struct buffer scripts_run_request(struct slice request, struct result *result);
/* Frees the engine, which keeps rows of the current shard. */
void scripts_reset(void);
