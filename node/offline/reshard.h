/* A backup for a cluster with other shards: another number of them, or none that came from splits.
 */
#pragma once

#include "backup/format/backup.h"
#include "base/shard_set.h"
#include "node/offline/layout.h"

/* The shards of a backup that have slots of these among `n_to`. */
struct shard_set reshard_sources(struct shard_set shards, unsigned n_to,
                                 const struct layout *layout);

/* Makes the directory `to`, and in it these of `n_shards` shards from the backup in `from`, with
 * their files as a node has them. `manifest` then tells their file, entry and keys. Every node gets
 * the same state. backups_drop_fetched() removes the directory, also after an error. */
enum error_code reshard(const char *from, struct backup_manifest *manifest,
                        const struct layout *layout, const char *to, struct shard_set shards,
                        unsigned n_shards, struct error *error);
