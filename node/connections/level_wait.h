/* Libraries select a database and configure notify-keyspace-events once, when they connect, and do
 * not retry. FLUSHALL and SCAN TYPE work at every feature level, but need to know which one
 * applies. While the node does not know the level, as in a new cluster, these commands therefore
 * stay pending for a few seconds before they fail. */
#pragma once

#include "node/sessions/session.h"

/* Returns whether the session's pending command has to wait for the feature level. */
bool level_wait_is_needed(const struct session *session);
/* Makes the waiting sessions check again. Call this periodically until it returns true, which
 * means that no command will ever have to wait again. */
bool level_wait_wake_all(struct session_host *host);
