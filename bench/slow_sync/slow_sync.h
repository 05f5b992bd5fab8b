/* Simulates a slow disk by delaying fsync() and fdatasync().
 *
 * A seccomp filter suspends each call until a thread of this process lets it continue. Unlike a
 * preloaded library, this also reaches programs that bypass the C library, such as etcd. */
#pragma once

#include <stdint.h>

/* Delays the syncs of the calling thread, and of all processes that it starts afterwards. Call it
 * at most once, because the filter cannot be removed. Returns 0 or an errno value. */
int slow_sync_start(uint64_t delay_ns);

/* Returns the number of syncs that have been delayed. */
uint64_t slow_sync_count(void);
