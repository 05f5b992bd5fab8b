/* Remembers which clients' scripts were answered while an earlier script was still in flight.
 *
 * The leader runs a project's scripts in order, but the log does not show those that it refused.
 * If such a reply is lost, the gateway must not resend the script after a later one of the same
 * client has run. Event loop only. */
#pragma once

#include "node/router/op.h"

/* NULL stands for an empty record. */
struct script_order;

/* Call this when a script has run, while it is still in `inflight`, which is sorted by sequence. */
void script_order_note_run(struct script_order **order, const struct list_node *inflight,
                           const struct op *op);
/* Whether a later script of the operation's client and project has run. */
bool script_order_is_overtaken(const struct script_order *order, const struct op *op);
void script_order_free(struct script_order **order);
