/* Prefetches the rows of upcoming commands into the memtable and the CPU cache as a batch. Separate
 * lookups would each stall on cache misses, which with a million keys cost more than the rest of a
 * small command. */
#pragma once

#include "node/machine/keyspace/rows.h"

enum { PREFETCH_COMMANDS = 32 };
struct prefetch {
    unsigned n;
    struct gateway_request_id request_ids[PREFETCH_COMMANDS];
    struct command commands[PREFETCH_COMMANDS];
    const struct project *projects[PREFETCH_COMMANDS]; /* see prefetch_rows() */
};

/* Decodes the next commands of the batch and subtracts them from its count. */
enum error_code prefetch_next(const struct keyspace *keyspace, struct command_batch *batch,
                              bool may_wait, struct prefetch *prefetch, struct error *error);
/* Prefetches the rows of up to PREFETCH_COMMANDS commands. `may_wait` allows blocking disk reads.
 * `projects` receives each command's project or NULL, which is valid until a write is applied. */
void prefetch_rows(const struct keyspace *keyspace, const struct command *commands, unsigned n,
                   bool may_wait, const struct project **projects);
/* Reads the next few of a sequence of u32+ keys, and loads their rows. Returns their number. */
unsigned prefetch_keys(const struct keyspace *keyspace, const struct project *project,
                       struct reader *names, struct internal_key keys[PREFETCH_COMMANDS]);
