/* Tools of invoke-kvd for a node that does not run. Each prints what it did or why it could not,
 * blocks, and returns the exit status: 0 done, 1 not done; verify
 * and offline_restore(): 2 damaged. */
#pragma once

#include "node/config/config.h"
#include "node/offline/source.h"

/* Makes the node's data directory, which must be empty, from a backup. All nodes of the new cluster
 * are made from the same one with the same `node` lines and the same `versions_above`, which is 0
 * or a version that all new versions must exceed. */
int offline_restore(const struct source_wish *wish, uint64_t versions_above,
                    const struct config *config);

/* Writes the keys of one project, as of the same moment, to standard output, in lines for
 * `invoke-kv import`. The node may run. */
int offline_restore_project(const struct source_wish *wish, const char *project,
                            const struct config *config);

/* Makes a cluster of this node alone from its data directory, when the majority is lost for good.
 * Everything that is in its log counts as committed; what only the lost nodes had is lost. */
int offline_recover(const struct config *config, uint64_t versions_above, bool allows_corrupt);

/* Checks identity, log and databases of a data directory. */
int offline_verify(const char *dir);
/* Checks and recounts the shards of a partial backup. */
int offline_verify_partial(const char *dir);

/* Those of the founding, and up to the last child that has a state in the directory. */
unsigned offline_count_shards(const char *dir, unsigned n_founded);

/* Writes a shard's rows and tables to a new file, an SQLite database. As of the last flush, which
 * a node that was stopped in order has all in. */
int offline_export(const char *dir, const char *shard, const char *file);

/* Prepares the data directory for the previous release, and fails if this release's feature level
 * is enabled. Only data below level 3 needs converting. Can be repeated, also after a crash. */
int offline_go_back(const struct config *config);

/* Restores the shard that has this slot as a staged copy (node/machine/recovery.h). The node may be
 * running. */
int offline_stage(const struct source_wish *wish, struct replay_only wanted,
                  const struct config *config);
