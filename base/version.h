/* Which sources this was built from, for people. */
#pragma once

/* "0.1.20261222001445", where programs that are installed bring a version.c of their own: the one
 * that CMake writes takes the place of this library's, which says "0.1.0" in all commits. So tests
 * and the simulator are not built anew after each. */
const char *version_name(void);
