/* The state machine replays every feature level, but gateways are written for the two newest. A
 * node can accept clients before the cluster has reached those, or before it knows the level, and
 * few Redis clients retry. A command that needs such a level therefore stays pending for a few
 * seconds, and its handler then runs again. Other commands do not wait, because they have to work
 * on an isolated node, and while a lost member or a halted shard holds the level back. */
#pragma once

#include "node/machine/codec/state.h"
#include "node/sessions/state/session.h"

/* Returns true if the current command has to wait for this level, or until a new cluster has its
 * final one. Its handler must then return without a reply or any other effect. */
bool level_wait_begin(struct session *session, unsigned level);
/* Resumes the sessions whose wait is over. Call this periodically. */
void level_wait_update(struct session_host *host);
