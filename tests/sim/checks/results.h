/* Compares the results of every write on all replicas with each other, and with what its gateway
 * concludes. Unlike a client's model, this covers every command of every workload and scenario. */
#pragma once

#include <stdint.h>

/* The work that leaders have spent on applying entries. A scenario may reset it. */
extern uint64_t results_leader_apply_us;

/* Forgets all writes, because a recovery or restore may apply them differently. */
void results_forget(void);
