/* Converts arrays and the results of transactions to RESP.
 *
 * A large reply takes several iterations of the event loop, so that it does not delay other
 * clients. It needs a second copy meanwhile. To bound that memory, replies of a similar size take
 * turns. The session dispatches no command until its reply is complete. */
#pragma once

#include "node/sessions/state/session.h"

struct reply_slot;

/* Takes one step with the session's first slot. Returns true, and fills `reply`, after the last. */
bool rendering_step(const struct reply_slot *slot, struct buffer *reply);
/* These two require that session->replies.rendering is set. */
bool rendering_has_turn(const struct session *session);
void rendering_end(struct session *session);
