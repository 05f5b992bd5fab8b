/* Describes what a cluster can be restored to: its backups, and the periods that the archive covers
 * from one of them. It reads only manifests and headers, so it does not notice corrupt contents. */
#pragma once

#include "backup/backups.h"

/* `backups` are those of the history `cluster`. For split_indexes, see archive_ranges_find(). */
enum error_code survey_target(struct store *store, const char *cluster,
                              const struct backups *backups,
                              const uint64_t split_indexes[LIMIT_SHARDS],
                              struct backup_listing *listing, struct error *error);
