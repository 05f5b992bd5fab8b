/* Converts a backup for a cluster that has a different number of shards, or no splits. */
#pragma once

#include "backup/format/backup.h"
#include "base/shard_set.h"
#include "node/offline/layout.h"

/* Returns the backup's shards that hold slots of `shards` in a cluster of `n_to` shards. */
struct shard_set reshard_sources(struct shard_set shards, unsigned n_to,
                                 const struct layout *layout);

/* Creates the directory `to`, and builds `shards` (out of `n_shards`) there from the backup in
 * `from`, in the node's file format. Updates their file, log index and key count in `manifest`.
 * Every node computes the same state. Remove the directory with backups_drop_fetched(), even after
 * an error. */
enum error_code reshard(const char *from, struct backup_manifest *manifest,
                        const struct layout *layout, const char *to, struct shard_set shards,
                        unsigned n_shards, struct error *error);
