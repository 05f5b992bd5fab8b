/* Tells apart the projects that have had the same name.
 *
 * A project's *incarnation* is the log index at which the previous project with its name was
 * deleted, or 0 if there was none. Whatever a node keeps under a project's name, outside the state
 * machine, carries a log index at which that project existed. Unlike project IDs, gateways learn
 * indexes from ordinary results, and indexes keep their order across splits and restores. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* The index 0 means that the origin is unknown. It matches only if the name was never reused. */
static inline bool incarnation_includes(uint64_t incarnation, uint64_t index) {
    return incarnation == 0 || index > incarnation;
}
