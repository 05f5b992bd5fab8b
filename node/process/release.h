/* Which release this is, for people and for other nodes.
 *
 * The feature level is what nodes go by: it grows by one with each release that writes something
 * that the release before cannot read, into the log, the databases or between nodes. Neighbouring
 * levels work together, and others refuse the connection. What a level brings to the replicated
 * state is used from an entry of the log on, see node/cluster/upgrade/; between two nodes it may be
 * used as soon as both know it. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Like version_name(): "0.1.20261222001445"; async-signal-safe. */
const char *release_name(void);
uint32_t release_level(void);

/* Whether nodes of these levels may run side by side. */
bool release_is_neighbour(uint32_t level, uint32_t other);
