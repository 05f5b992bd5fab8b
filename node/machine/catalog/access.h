/* Access control against the replicated state. Tokens are checked only here, when a write is
 * applied or a read is executed. Revoking a token or deleting a project therefore blocks every
 * command that follows in the log, on all nodes and connections. */
#pragma once

#include "node/machine/catalog/catalog.h"

/* Returns false and sets an error result if the command's project, which may be NULL, has moved to
 * another shard, or if its token or the project's state does not allow it. */
bool access_is_allowed(struct catalog *catalog, const struct project *project,
                       const struct command *command, struct result *result);
/* Returns false and sets an error result if the project is NULL. */
bool access_require_project(const struct project *project, const struct command *command,
                            struct result *result);
