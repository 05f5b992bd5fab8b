/* Decides whether a project may grow. These rules decide results, so all replicas must agree. */
#pragma once

#include "node/machine/keyspace/context.h"

/* Returns the quota that will apply to a project that does not exist yet. */
uint64_t quota_initial(const struct operation *op, struct slice project);
/* Refuses the command unless its project may grow by this much. Purges expired keys as needed. */
bool quota_admit(struct operation *op, uint64_t growth);
/* Refuses the command unless a key of this size would fit after evicting all others. */
bool quota_fits_empty_cache(struct operation *op, uint64_t usage);
