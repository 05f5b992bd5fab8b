/* A random run that resets replicas in every way that a running process can, in a random order and
 * under load, and elects them afterwards. It uses the checks of quorum_loss.h, because a recovery
 * breaks Raft's invariants on purpose. */
#pragma once

#include <stdint.h>

/* Returns the number of client operations. */
uint64_t reset_run_random(void);
