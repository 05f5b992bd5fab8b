/* Decides which of the keys that a pass visits are victims, according to the database's policy.
 *
 * A pass visits keys by name, so it needs a cutoff to tell whether a key is among the oldest or
 * expires among the first. Each pass samples the keys that it leaves, to find the cutoff of the
 * next. The first pass only takes that sample. */
#pragma once

#include "node/machine/keyspace/eviction.h"

/* Visits a key that may be evicted, and returns whether it should be. */
bool eviction_order_visit(const struct project *database, const struct key *key);
/* Returns whether the pass has found a first cutoff. */
bool eviction_order_end_pass(struct evictor *evictor);
