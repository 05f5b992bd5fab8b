/* Queues a project's writes at the leader while its scripts run. See router_hold(). */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"

struct route;

/* These return true if a hold has taken the operation. */
bool script_lock_take(struct route *route, struct op *op);
bool script_lock_take_forward(struct route *route, uint64_t node, const struct forward *forward);
void script_lock_release_due(struct route *route, uint64_t now_ms);
/* Ends all holds, and returns their operations to the gateways. */
void script_lock_cancel(struct route *route);
/* Asserts the invariants for router_check(), and returns the number of forwarded operations. */
unsigned script_lock_check(const struct route *route);
