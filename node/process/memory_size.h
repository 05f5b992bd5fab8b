/* How much memory there is for this process. */
#pragma once

#include <stdint.h>

/* Bytes that the machine has, or less where a control group has a limit: in a container or by a
 * service manager. /proc and /sys are looked for below `root`, which is "" but for tests.
 */
uint64_t memory_size(const char *root);
