/* Detects the memory available to this process. */
#pragma once

#include <stdint.h>

/* Returns the lowest of the physical memory, the cgroup's limits, RLIMIT_DATA and RLIMIT_AS, in
 * bytes. `root` is the prefix for /proc and /sys, and is "" except in tests. */
uint64_t memory_size(const char *root);
