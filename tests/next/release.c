/* Replaces node/process/release.c in a server that poses as the next release in upgrade tests. */
#include "node/process/release.h"

#ifndef RELEASE_LEVEL
#define RELEASE_LEVEL 7
#endif

const char *release_name(void) {
    return "99.0.0"; /* must match CMakeLists.txt */
}

uint32_t release_level(void) {
    return RELEASE_LEVEL;
}
