/* Detects the memory available to this process. */
#pragma once

#include <stdint.h>

/* Returns the size of physical memory in bytes, or the cgroup limit if that is lower. `root` is the
 * prefix for /proc and /sys, and is "" except in tests. */
uint64_t memory_size(const char *root);
