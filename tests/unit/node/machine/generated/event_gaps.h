/* Compares the events that an entry records in a small buffer with all of its events. The buffer
 * keeps their order, and omits an event only if it reports a gap for that project or a total loss.
 */
#pragma once

#include "node/machine/keyspace/events.h"

void event_gaps_check(const struct machine_events *limited, struct slice all);
