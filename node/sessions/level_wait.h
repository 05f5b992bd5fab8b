/* A node accepts clients before it knows the cluster's feature level, and few Redis clients retry.
 * A command that depends on an unknown level therefore stays pending for a few seconds, and its
 * handler then runs again. Other commands do not wait, because an isolated node has to serve them
 * although it cannot learn the level. */
#pragma once

#include "node/machine/codec/state.h"
#include "node/sessions/session.h"

/* Returns true if the current command has to wait until the node knows whether the cluster has this
 * level, or until a new cluster has its final one. Its handler must then return without a reply or
 * any other effect. */
bool level_wait_begin(struct session *session, unsigned level);
/* Resumes the sessions whose wait is over. Call this periodically. */
void level_wait_update(struct session_host *host);
