/* Resends the operations that a shard has postponed. */
#pragma once

#include "node/router/op.h"

struct route;

/* Queues an operation that the shard has postponed. */
void resend_postpone(struct route *route, struct op *op, int64_t refusal);
/* These take a member of a queue. The first returns true if it was postponed instead of being
 * resent. */
bool resend_take_back(struct router *router, struct op *op);
void resend_count_result(const struct op *op);
/* The queue must not be open. Returns WAIT_NONE if the operation waits for something else. */
enum wait_reason resend_wait_reason(const struct op *op);
/* Begins the resends that are due. */
void resend_run(struct router *router);
void resend_free(struct router *router);
/* Asserts the invariants for router_check(). */
void resend_check(const struct router *router);
