/* Who may do what, as the replicated state knows it: the one place where tokens are checked, for
 * every write when it is applied and for every read when it is carried out. So a revoked token or a
 * deleted project stops what comes behind it in the log, on whatever node and connection. */
#pragma once

#include <stdbool.h>

#include "node/machine/command.h"

struct machine;

/* False, with an error in the result, when the command's token does not allow it. */
bool access_is_allowed(struct machine *machine, const struct command *command,
                       struct result *result);
