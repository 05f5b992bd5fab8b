/* Applies log entries in the offline tools, and gets past bad ones (docs/bad-entries.md). */
#pragma once

#include "node/machine/codec/bad_entry.h"
#include "node/machine/machine.h"

/* Leaves out the operations in `discards`, which may be NULL. It always leaves out invalid ones,
 * because no replica has applied them. It reports both kinds on stderr, and also an operation that
 * crashes the tool. */
enum error_code offline_apply_entry(struct machine *machine, unsigned shard,
                                    const struct machine_entry *entry,
                                    const struct discard_list *discards, struct error *error);
