/* The source of a restore: the directory of a single backup, or a backup target with backups and
 * archives (backup/store/store.h). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "backup/backups.h"
#include "backup/lineage.h"
#include "node/config/config.h"
#include "node/offline/replay.h"

struct source {
    struct store *store;
    struct backups backups; /* all backups in the target */
    struct lineage lineage; /* the histories whose backups may be used */
    size_t step;            /* index of the chosen backup's history */
    size_t at;              /* index of the chosen backup */
    bool prefers_verified;
    bool accepts_partial;
    bool is_single; /* the target is one backup, which `backups` lists with an empty path */
    const struct discard_list *discards;
    uint64_t until_ms;
    struct backup_manifest manifest;
};

/* Whether `place` is the directory of a single backup rather than a backup target. */
bool source_is_single_backup(const char *place);

/* Selects what to restore from a backup target or a single backup. */
struct source_request {
    const char *place;
    const char *until;   /* a point in time (until.h); NULL selects the newest backup */
    const char *cluster; /* NAME or NAME-ID; NULL leaves the choice to lineage_choose() */
    /* The NAME-ID of the running cluster. NULL stands for that of the node's data directory. */
    const char *own_history;
    /* The caller needs only one shard, for a cluster that exists. That cluster's own history is
     * then the default, and partial backups are accepted. */
    bool is_for_one_shard;
    const struct discard_list *discards; /* for replay(); may be NULL */
};

/* Fails if the request selects another cluster or history than that of this single backup. */
enum error_code source_check_single(const struct source_request *selection,
                                    const struct backup_manifest *manifest, struct error *error);

/* Chooses a history, and its newest complete backup in which no shard is later than `until_ms`.
 * UNTIL_LATEST accepts any time, but prefers verified backups unless archived entries will be
 * replayed. Returns ERROR_MISSING if there is none. Call source_close() in either case. */
enum error_code source_open(struct source *source, const struct source_request *selection,
                            const struct config *config, uint64_t until_ms, struct error *error);
void source_close(struct source *source);

/* Moves on to the newest backup of the same history in which no shard is later than `time_ms`, or
 * else to its oldest. */
enum error_code source_go_back(struct source *source, uint64_t time_ms, struct error *error);

/* Creates `dir`, downloads the backup into it and checks the files. If the backup is corrupt, or a
 * slot has two owners or none, reports that and tries the previous backup. backups_drop_fetched()
 * removes the directory. Unless `only` is NULL, this fetches just the shard that has `only->slot`,
 * and sets `only->shard`. */
enum error_code source_fetch(struct source *source, struct replay_slot_filter *only,
                             const char *dir, struct error *error);

/* Where a replay of the chosen backup must end, because that backup belongs to an ancestor of the
 * chosen history. NULL means that the whole archive may be replayed. */
const struct origin *source_branch(const struct source *source);
