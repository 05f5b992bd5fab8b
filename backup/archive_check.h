/* Verifies that the archive leads from one backup to a later one. */
#pragma once

#include "backup/archived.h"

/* Reads every entry between the two backups. Returns ERROR_CORRUPT if a corrupt or missing file
 * stops a replay from `older`, but not one from `newer`. An archive that ends early is no error.
 * A concurrent merge can cause ERROR_MISSING or ERROR_CORRUPT, so callers try again. */
enum error_code archive_check_between(struct store *store, const struct backup_manifest *older,
                                      const struct backup_manifest *newer, struct error *error);
