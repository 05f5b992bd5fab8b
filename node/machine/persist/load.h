/* Loads the in-memory state from the metadata database, and checks its consistency. */
#pragma once

#include "node/machine/persist/instance.h"

/* Reads everything that is kept in memory from the tables. */
enum error_code machine_load(struct machine *machine, struct error *error);
/* ERROR_MISMATCH unless the meta row names this cluster and shard. */
enum error_code machine_check_identity(struct machine *machine,
                                       const struct machine_options *options, struct error *error);
/* Opens the LSM tree read-only, and calls machine_load(). */
enum error_code machine_load_to_read(struct machine *machine, const struct machine_options *options,
                                     struct error *error);
/* Like machine_load(), for a machine whose rows are in the legacy database `old`. */
enum error_code machine_load_legacy(struct machine *machine, const struct database *old,
                                    struct error *error);
/* Compares the stored tokens with those in memory, and finds their earliest expiry time. */
enum error_code tokens_recount(struct machine *machine, uint64_t *next_expiry_ms,
                               struct error *error);
