/* Applies log entries in the offline tools, and gets past bad ones (docs/bad-entries.md). */
#pragma once

#include "node/machine/codec/bad_entry.h"
#include "node/machine/machine.h"

/* Receives the result of each operation. Those of an entry are numbered from 1. */
struct operation_listener {
    void *data;
    void (*on_result)(void *data, uint32_t operation, const struct result *result);
};

/* Leaves out the operations in `discards`, which may be NULL. It always leaves out invalid ones,
 * because no replica has applied them. It reports both kinds on stderr, and also an operation that
 * crashes the tool. `listener` may be NULL. */
enum error_code offline_apply_entry(struct machine *machine, unsigned shard,
                                    const struct machine_entry *entry,
                                    const struct discard_list *discards,
                                    const struct operation_listener *listener, struct error *error);
