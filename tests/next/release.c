/* Replaces node/process/release.c in a server that poses as the next release in upgrade tests. */
#include "node/process/release.h"

#include "node/machine/codec/state.h"

#ifndef LEVELS_AHEAD
#define LEVELS_AHEAD 1
#endif

const char *release_name(void) {
    return "99.0.0"; /* must match CMakeLists.txt */
}

uint32_t release_level(void) {
    return MACHINE_LEVEL_MAX + LEVELS_AHEAD;
}
