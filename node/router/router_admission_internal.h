/* Decides whether the leader has the resources for an operation. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"

struct route;

/* A follower can deliver a job before the leader has applied the pop that makes room for its
 * record. Returns true if a write that may use the reserve must be retried for that reason. */
bool lead_awaits_pop(struct route *route, uint64_t gateway, struct slice bytes);
bool lead_lacks_space(struct route *route, struct slice command, bool may_use_reserve);
void lead_set_no_space(struct result *result);
/* Whether a write has more words than the shard's feature level allows. */
bool lead_lacks_level(const struct route *route, struct slice bytes);
bool lead_lacks_memory(const struct route *route, const struct forward *forward);
