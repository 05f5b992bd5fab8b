/* Recounts the shard between two entries, if checks_enabled(), and aborts if its totals are wrong.
 *
 * Corrupt files must lead to a quarantine and not to an abort. The check therefore ignores a file
 * that it cannot read, and blames the entries only after it has seen this machine in a sound state.
 */
#pragma once

#include "node/machine/exec/executor.h"

/* The event loop must not wait for files, so it passes false for `may_block`. */
void entry_check_run(struct executor *executor, bool may_block);
