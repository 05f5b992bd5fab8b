/* Stores each project's usage by day.
 *
 * The records are ordinary rows of one hidden project per slot, so they follow their project
 * through splits and backups, outlive it, and expire. A project has a summary row, whose key is its
 * name, and a row for each day on which it was used. */
#pragma once

#include "node/machine/keyspace/context.h"

/* Call this before the operation deletes its project. */
void usage_note_deletion(struct operation *op);
/* Adds keys that the operation has evicted from its project. */
void usage_note_evictions(const struct operation *op, uint64_t n_keys);
/* Returns how many keys were evicted from the operation's project since it was created. */
uint64_t usage_evicted_keys(const struct operation *op);
/* Returns the index at which a project with the name of the operation's project was last deleted,
 * or 0. A deletion is remembered for at least USAGE_DAYS. */
uint64_t usage_deleted_index(const struct operation *op);
