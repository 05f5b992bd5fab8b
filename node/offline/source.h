/* Where a restore gets its backup: a directory that is one, or the place where backups and archived
 * entries of clusters are (backup/store/store.h). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "backup/backups.h"
#include "node/offline/replay.h"

struct source {
    struct store *store;
    struct backups backups; /* all that the place has */
    size_t at;              /* the one that is chosen */
    bool needs_proof;
    bool accepts_partial;
    bool is_single; /* the place is one backup, which `backups` lists with an empty path */
    uint64_t until_ms;
    char cluster[BACKUP_NAME_SIZE];
    struct backup_manifest manifest;
};

/* Whether `place` is a directory that is to be a backup, rather than to have several. */
bool source_is_backup(const char *place);

/* What to restore: of a place, or a directory that is a backup. */
struct source_wish {
    const char *place;
    const char *until;   /* a moment (until.h); NULL: as of the newest backup */
    const char *cluster; /* whose backups; NULL: those of the node's cluster, or, if there are none,
                          * of the only one that has any */
    bool accepts_partial; /* the caller needs only one shard */
};

/* Chooses the newest whole backup of the cluster, `own` being that of the node, all of whose shards
 * are as of `until_ms` or before; UNTIL_LATEST: any, but if some are proved, the newest of these
 * unless archived entries are to follow. ERROR_MISSING: there is none. source_close() in any case.
 */
enum error_code source_open(struct source *source, const struct source_wish *wish, const char *own,
                            uint64_t until_ms, struct error *error);
void source_close(struct source *source);

/* Brings its files into `dir`, which is made, and checks them. When the backup is damaged, or has a
 * slot twice or not at all, says so and takes the one before. backups_drop_fetched() removes it.
 * Unless `only` is NULL, this fetches just the shard that has `only->slot`, and sets `only->shard`.
 */
enum error_code source_fetch(struct source *source, struct replay_only *only, const char *dir,
                             struct error *error);
