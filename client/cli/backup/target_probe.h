/* Tests whether backups can be written to a target. */
#pragma once

#include "backup/store/store.h"

/* Writes, reads and deletes a test file among the backups in the directory `cluster`. Returns NULL,
 * or the step that failed with *error. Prints nothing. */
const char *target_probe(struct store *store, const char *cluster, struct error *error);
