/* Prefetches the rows of upcoming commands into the memtable and the CPU cache as a batch. Separate
 * lookups would each stall on cache misses, which with a million keys cost more than the rest of a
 * small command. */
#pragma once

#include "node/machine/keyspace/rows.h"

enum { AHEAD_MAX = 32 };
struct ahead {
    unsigned n;
    struct command_origin origins[AHEAD_MAX];
    struct command commands[AHEAD_MAX];
};

/* Decodes the next commands of the batch and subtracts them from its count. */
enum error_code ahead_next(const struct keyspace *keyspace, struct command_batch *batch,
                           bool may_wait, struct ahead *ahead, struct error *error);
/* Prefetches the rows of up to AHEAD_MAX commands. `may_wait` allows blocking disk reads. */
void ahead_fetch(const struct keyspace *keyspace, const struct command *commands, unsigned n,
                 bool may_wait);
