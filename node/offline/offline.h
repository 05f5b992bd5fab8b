/* The offline tools of invoke-kvd. Each blocks, prints its result or error, and returns the exit
 * status: 0 for success and 1 for failure. Verification and offline_restore() return 2 for
 * corruption. */
#pragma once

#include "node/config/config.h"
#include "node/offline/source.h"

/* Makes the node's data directory, which must be empty, from a backup. All nodes of the new cluster
 * are made from the same one with the same `node` lines and the same `versions_above`, which is 0
 * or a version that all new versions must exceed. */
int offline_restore(const struct source_request *selection, uint64_t versions_above,
                    const struct config *config);

/* Writes the restored keys of one project to standard output, in the lines format of `invoke-kv
 * import`. The node may be running. */
int offline_restore_project(const struct source_request *selection, const char *project,
                            const struct config *config);

struct undo_request {
    uint64_t marker;  /* the number in the marker's name: see clear_search.h */
    uint64_t wait_s;  /* how long to wait for the marker to be archived */
    const char *time; /* the approximate time of the clear (until.h); NULL selects the latest */
};

/* Writes the keys that a clear has deleted and that no client has changed since, like
 * offline_restore_project(). Their TTLs count from the marker. A line with the time of the clear
 * precedes them, which selects the same clear in another request. */
int offline_undo_clear(const struct source_request *selection, const char *project,
                       const struct undo_request *request, const struct config *config);

/* Turns this node into a single-node cluster after a permanent loss of quorum. Its whole log counts
 * as committed. Entries that only the other nodes had are lost. */
int offline_recover(const struct config *config, uint64_t versions_above, bool allows_corrupt,
                    const struct discard_list *discards);

/* Checks identity, log and databases of a data directory. */
int offline_verify(const char *dir);
/* Checks and recounts the shards of a partial backup. */
int offline_verify_partial(const char *dir);

/* Counts the initial shards, plus the children up to the last one that has state in the
 * directory. */
unsigned offline_count_shards(const char *dir, unsigned n_bootstrap_shards);

/* Writes a shard to a new SQLite file, as of its last flush. After a clean shutdown, that includes
 * all applied entries. */
int offline_export(const char *dir, const char *shard, const char *file);

/* Prepares the data directory for the previous release, and fails if this release's feature level
 * is enabled. Only data below level 3 needs converting. Can be repeated, also after a crash. */
int offline_downgrade(const struct config *config);

/* Restores the shard that has this slot as a staged copy (node/machine/persist/recovery.h). The
 * node may be running. */
int offline_stage(const struct source_request *selection, struct replay_slot_filter wanted,
                  const struct config *config);
