/* Changes to a log whose node does not run: what a restored or recovered data directory begins
 * with. Each returns at once; what was asked for is durable when a request behind it completes. */
#pragma once

#include "raft/log/log.h"

/* Where the state machine is ahead of the log, or the log contradicts what was applied (and thus
 * committed), the snapshot that the state machine is replaces the log; it has to be on disk by
 * then. Index 0: nothing is there to be ahead. */
void rescue_reconcile(struct log *log, unsigned group, uint64_t applied_index,
                      uint64_t applied_term);
