/* Adjusts a log before its group starts, for example in a restored or recovered data directory.
 * Changes are asynchronous, and are durable when a later log request completes. */
#pragma once

#include "raft/log/log.h"

/* Whether the log continues a state that ends with this entry. This changes nothing. */
bool rescue_log_continues(const struct log *log, unsigned number, uint64_t applied_index,
                          uint64_t applied_term);

/* Resets the log to the applied position if the log ends before it or contradicts it. Applied
 * entries are committed, so the state machine takes precedence, and it must already be durable.
 * Does nothing if `applied_index` is 0. */
void rescue_reconcile(struct log *log, unsigned group, uint64_t applied_index,
                      uint64_t applied_term);
