/* Stores idempotency sessions in the database. */
#pragma once

#include "node/machine/persist/instance.h"

/* Loads all stored sessions into `once`, which need not be empty. */
enum error_code once_load(struct machine *machine, struct once *once, struct error *error);
/* Queues the changed sessions for the next flush. */
void once_save(struct machine *machine);
/* Recounts the sessions from the tables. *large is the number of results stored as rows. */
enum error_code once_recount(struct machine *machine, uint64_t *large, struct error *error);
