/* The replicated side of eviction (keyspace/eviction.h). */
#pragma once

#include "node/machine/keyspace/eviction.h"

/* These enclose each logged write to a project that has an evictor. The first returns false if the
 * write must be postponed. The second takes the project's usage before the write. */
bool eviction_admits(const struct operation *op);
void eviction_after_write(struct operation_context *context, const struct command *command,
                          uint64_t before_bytes);

void eviction_set_exhausted(struct catalog *catalog, struct project *owner, bool is_exhausted);
