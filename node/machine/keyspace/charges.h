/* Charges the running request at the rates of charge_table.h. */
#pragma once

#include "node/machine/keyspace/context.h"

/* An entry without a memory budget has the rules of level 5, whatever the shard's level is. */
static inline const struct charges *charges_of(const struct keyspace *keyspace) {
    return charges_of_level(budget_covers_all_types(&keyspace->budget)
                                ? keyspace->catalog->state.level
                                : MACHINE_LEVEL_5);
}

/* These four only charge. A spent budget stops the next lookup or command. */
void charge_lookup(struct keyspace *keyspace, const struct key *key);
void charge_nested_command(struct keyspace *keyspace);
/* Raises the charges since the budget had `work_before` to the cost of reading the command's
 * arguments and of writing its reply, which may repeat one element many times. */
void charge_minimum(const struct operation *op, uint64_t work_before);
/* For loading or storing a whole string of which a command uses only a part. */
void charge_whole_string(struct keyspace *keyspace, uint64_t size);

/* These two charge for a key that a scan has visited, and for the steps of glob_match_bounded().
 * They return false once the command has failed for any reason. */
bool charge_scanned_key(struct operation *op, struct slice key);
bool charge_match_steps(struct operation *op, uint64_t steps);
