/* Compares the keys of a shard before and after each entry, whichever commands it had:
 *
 *   - A new or changed key has the entry's index as its version, and no version decreases.
 *   - Every change has an event.
 *   - A key expires only at its time, and is evicted only from a database with a policy. */
#pragma once

#include "node/machine/machine.h"

void key_history_check(struct machine *machine, struct slice events);
/* Checks that another replica has the same keys, including the versions, which no digest covers. */
void key_history_compare(struct machine *machine);
void key_history_reset(void);
