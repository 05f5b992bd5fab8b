/* The backup that an archive begins with. Entries are of use behind a backup only, so a new
 * archive, and one with a gap, gets a new one at once, whatever the schedule says. */
#pragma once

#include <sys/types.h>

#include "backup/format/archive.h"
#include "backup/store/store.h"
#include "client/cli/backup/archive_source.h"
#include "client/cli/cli.h"

struct archive_base {
    bool is_there; /* nothing to do before the next gap */
    pid_t child;   /* makes one, 0: none does */
    uint64_t look_after_ms;
};

/* Begins a backup if the newest one that the place has ends before what is archived without a gap.
 * Does not wait for it: to be called now and then. */
void archive_base_look(struct archive_base *base, struct cli *cli, struct store *store,
                       const char *place, const char *cluster, const struct archive_file *archived,
                       const struct source_state *state, uint64_t now_ms);
