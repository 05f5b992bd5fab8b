/* Decides whether the leader has the resources for an operation. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"

struct route;

bool lead_lacks_space(struct route *route, struct slice command, bool may_use_reserve);
void lead_set_no_space(struct result *result);
/* Whether a write has more words than the shard's feature level allows. */
bool lead_lacks_level(const struct route *route, struct slice bytes);
bool lead_lacks_memory(const struct route *route, const struct forward *forward);
