/* Libraries configure notify-keyspace-events once, when they connect, and do not retry. While the
 * node does not know whether the cluster's feature level supports that setting, as in a new
 * cluster, such a command therefore stays pending for a few seconds before it fails. */
#pragma once

#include "node/sessions/session.h"

/* Returns whether the session's pending command has to wait for the feature level. */
bool config_command_must_wait(const struct session *session);
/* Makes the waiting sessions check again. Call this periodically until it returns true, which
 * means that no command will ever have to wait again. */
bool config_command_wake_all(struct session_host *host);
