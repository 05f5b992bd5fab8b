/* Redirects operations whose project a split has moved. */
#pragma once

#include "node/router/op.h"

/* Queues an unsent operation at the gate, and returns true, if its project has moved. */
bool moves_hold_if_moved(struct router *router, struct op *op);
/* Assigns a new operation to its shard. Returns true if it now waits at the gate. */
bool moves_assign_or_hold(struct router *router, struct op *op);
/* If the result says that the project has moved, queues the operation at the gate and returns
 * true. */
bool moves_requeue_if_moved(struct router *router, struct op *op, const struct result *result);
/* Releases the operations that no longer have to wait. */
void moves_resume(struct router *router);
