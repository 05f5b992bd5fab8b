/* Delays a command that ends subscriptions until they have delivered every event that was
 * acknowledged before it. The node's feed may lag, and a slow client's events wait in the history.
 *
 * A linearizable read gives the index to wait for. If no leader answers, the connection is closed,
 * because Redis clients expect to lose messages only together with their connection. */
#pragma once

#include "node/sessions/state/session.h"

/* Returns true if the current command has to wait for the subscriptions with these names, or for
 * all subscriptions if `n` is 0. Its handler must then return without a reply or any other effect.
 */
bool drain_begin(struct session *session, enum channel_kind kind, const struct slice *names,
                 unsigned n);
/* Resumes the sessions whose wait is over. Call it after the feed may have advanced. */
void drain_update(struct session_host *host);
/* Call this before the subscriptions of a waiting session are freed. */
void drain_cancel(struct session *session);
