/* Checks the router's invariants in the simulator and the checked server (base/checked.h). */
#pragma once

struct router;

/* Aborts unless every list and counter equals a recount, and each client's writes are in order.
 * Call this at the end of a loop iteration. A router with many shards or operations skips a
 * proportional number of calls, so the average cost of a call is constant. */
void router_check(struct router *router);
