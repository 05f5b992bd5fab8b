/* The human-readable version of this build. */
#pragma once

/* Returns a version such as "0.1.20261222001445" in installed programs, which link a version.c that
 * CMake generates. Tests and the simulator use this library's constant "0.1.0", so that they need
 * no rebuild after each commit. */
const char *version_name(void);
