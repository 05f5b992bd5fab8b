/* Access control against the replicated state. Tokens are checked only here, when a write is
 * applied or a read is executed. Revoking a token or deleting a project therefore blocks every
 * command that follows in the log, on all nodes and connections. */
#pragma once

#include <stdbool.h>

#include "node/machine/codec/command.h"

struct machine;

/* False, with an error in the result, when the command's token does not allow it. */
bool access_is_allowed(struct machine *machine, const struct command *command,
                       struct result *result);
