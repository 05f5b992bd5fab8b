/* Blocking pops below feature level 6, which have no receipts. The gateway waits for the result
 * even if the client does not, and puts the undelivered elements back with further writes.
 *
 * A release that no longer runs at level 5 can delete this module,
 * node/router/outcomes/recent_pops.c and node/router/outcomes/router_legacy_pops.c. */
#pragma once

#include "node/sessions/blocking/waiters_internal.h"

/* Whether the cluster is still below level 6. */
bool legacy_pops_are_needed(struct waiters *waiters);
/* The call_step.submit of a waiter's attempt. */
void legacy_pop_submit(struct call_step *step, struct op *op);
/* Whether stopping the node now could lose an element. */
bool legacy_pops_delay_stop(const struct waiters *waiters);
void legacy_pops_free(struct waiters *waiters);
