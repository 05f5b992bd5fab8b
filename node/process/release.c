/* These functions have their own file so that tests can replace them; see tests/next/release.c. */
#include "node/process/release.h"

#include "base/version.h"
#include "node/machine/machine.h"

const char *release_name(void) {
    return version_name();
}

uint32_t release_level(void) {
    return MACHINE_LEVEL_MAX;
}
