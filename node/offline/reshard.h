/* A backup for a cluster with another number of shards. */
#pragma once

#include "base/backup.h"
#include "base/shard_set.h"

/* The shards among `n_from` that have slots of these among `n_to`. */
struct shard_set reshard_sources(struct shard_set shards, unsigned n_to, unsigned n_from);

/* Makes the directory `to`, and in it these of `n_shards` shards from the backup in `from`, with
 * their files as a node has them. `manifest` then tells their file, entry and keys. Every node gets
 * the same state. backups_drop_fetched() removes the directory, also after an error. */
enum error_code reshard(const char *from, struct backup_manifest *manifest, const char *to,
                        struct shard_set shards, unsigned n_shards, struct error *error);
