/* A session read that overtakes an earlier one of its connection can make the state seem to go back
 * in time. A client notices that only if a write falls between the two. */
#pragma once

#include "node/router/op.h"

/* Call this when an operation is about to finish without an error. */
void read_order_check(const struct router *router, const struct op *op);
