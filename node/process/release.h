/* The release name and feature level of this binary.
 *
 * The feature level increases by one with each release that writes log entries, files or peer
 * messages that the previous release cannot read. Nodes connect only if their levels differ by at
 * most one. Replicated features are enabled by a log entry (node/cluster/upgrade/). Peer protocol
 * features can be used as soon as both nodes support them. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Like version_name(): "0.1.20261222001445"; async-signal-safe. */
const char *release_name(void);
uint32_t release_level(void);

/* Whether nodes of these levels may run side by side. */
bool release_is_compatible(uint32_t level, uint32_t other);
