/* The base backup of an archive. Archived entries are useful only after a backup, so a new archive
 * or a gap triggers a backup immediately, regardless of the schedule. */
#pragma once

#include <sys/types.h>

#include "backup/format/archive.h"
#include "backup/store/store.h"
#include "client/cli/backup/archive_source.h"
#include "client/cli/cli.h"

struct archive_base {
    bool exists; /* a base backup exists, so none is needed until the next gap */
    pid_t child; /* the process that is making the backup, or 0 */
    uint64_t next_check_ms;
};

/* Starts a backup if the newest one in the target ends before the contiguous part of the archive.
 * Does not wait for it. Call this periodically. */
void archive_base_ensure(struct archive_base *base, struct cli *cli, struct store *store,
                         const char *location, const char *cluster,
                         const struct archive_file *archived, const struct source_state *state,
                         uint64_t now_ms);
