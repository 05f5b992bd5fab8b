/* The first Raft configurations of a new or restored cluster. They depend only on the configuration
 * file, and are identical on all nodes regardless of the order of its lines. Pure. */
#pragma once

#include "base/payload.h"
#include "node/config/config.h"

/* Lists the positions in config->nodes of all nodes but read replicas, by id. Returns the count. */
unsigned initial_members_order(const struct config *config, unsigned order[LIMIT_NODES]);
/* A configuration in which all those nodes vote. */
struct payload *initial_members_all(const struct config *config);
/* The shard's configuration under `replicas`. Sets *is_held if this node has a replica. */
struct payload *initial_members_placed(const struct config *config, unsigned shard, bool *is_held);
