/* Deletes the backups and archive files that backup/retention.h does not keep. */
#pragma once

#include "backup/backups.h"
#include "backup/store/settings.h"
#include "client/cli/cli.h"

/* Deletes nothing while a backup is suspect or unreadable, because the decision could depend on
 * that backup. First verifies the backups and archive files that replace the deleted ones, and
 * marks a backup that fails as suspect. `program` is that of struct verifier. `verified` is the
 * path of a backup that the caller has just verified, or "". */
enum error_code backup_prune(struct cli *cli, struct store *store, const char *cluster,
                             const struct backup_settings *settings, const char *program,
                             const char *verified, struct error *error);

/* Deletes the backups that are marked as corrupt. */
enum error_code backup_prune_corrupt(struct cli *cli, struct store *store, const char *cluster,
                                     struct error *error);
