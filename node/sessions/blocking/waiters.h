/* The clients of this node that are in a blocking command (see blocking.h).
 *
 * A waiter joins one queue per key. The queue follows the change feed, has one of its waiters probe
 * the key after each change, and lets the oldest waiters attempt to take what is available. A
 * waiter that loses the race to another node keeps its position. Probes and attempts are ordinary
 * operations of the waiter's session, so they carry its token and follow failovers, splits and
 * moves. Event loop only. */
#pragma once

#include "node/sessions/blocking/blocking.h"
#include "node/sessions/call.h"

/* `seed` must be random, because it also tells this process's receipts from all others. */
struct waiters *waiters_new(struct session_host *host, uint64_t seed);
/* All sessions and operations must have ended. Accepts NULL. */
void waiters_free(struct waiters *waiters);
/* Acts on results, events and timeouts. Call it once per loop iteration, after delivering results.
 * Returns the monotonic time at which it is due again, or UINT64_MAX. */
uint64_t waiters_run(struct waiters *waiters);
/* Returns the number of clients that have found nothing and are waiting. */
unsigned waiters_count(const struct waiters *waiters);
/* Starts no further pops. Returns true once no pop is in flight and the clients have had time to
 * act on the last one, so that their connections can be closed. With `is_late`, it ignores the pops
 * in flight, which are put back if they succeed after that. */
bool waiters_prepare_stop(struct waiters *waiters, bool is_late);
/* Whether stopping the node now could lose or repeat an element of a closed connection. */
bool waiters_hold_elements(const struct waiters *waiters);

/* Starts a blocking command. The arguments are those of the attempt, and are copied. */
void waiter_start(struct call *call, const struct command *attempt, const struct slice *args,
                  unsigned n_args, const struct blocking *blocking);
/* Ends the session's wait, if any, now that the session is closing or its input has ended. */
void waiter_on_closing(struct session *session);
/* Ends the session's wait as if it had timed out, or with an error. An attempt in flight may still
 * succeed. Returns false if the session is not waiting. */
bool waiter_unblock(struct session *session, bool with_error);
