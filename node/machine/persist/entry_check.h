/* Recounts the shard between two entries, if checks_enabled(), and aborts if its totals are wrong.
 *
 * Corrupt files must lead to a quarantine and not to an abort. The check therefore ignores a file
 * that it cannot read, and blames the entries only for totals or projects that it has seen in a
 * sound state. */
#pragma once

#include "node/machine/exec/executor.h"

/* The first call must precede the first entry, because it examines the state that was loaded.
 * Any call may read files, even on the event loop, which applies most entries. */
void entry_check_run(struct executor *executor);
