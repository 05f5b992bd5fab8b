/* Runs a replica as if every value were large and other shards were always waiting for its value
 * slot (node/worker/value_slots.h). Its requests then free their copies as early as they can. */
#pragma once

#include "node/machine/machine.h"

/* These enclose one call that applies entries or runs reads. */
void contention_begin(struct machine *machine);
void contention_end(struct machine *machine);
