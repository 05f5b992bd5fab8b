/* Compares the keys of clusters whose shards, and therefore digests, differ. */
#pragma once

#include "node/machine/machine.h"

/* Returns the sum of a hash of each unexpired key's project, name, value, expiry and version. */
uint64_t live_keys_sum(struct machine *machine);
