/* Decides when a backup may omit a shard, and reports such a partial backup. */
#pragma once

#include "backup/backups.h"
#include "client/cli/cli.h"
#include "protocol/health/node_info.h"

/* Only an outage excuses a shard. Any other failure to copy it fails the whole backup. */
bool partial_may_omit(const struct cluster_info *cluster, unsigned shard);

/* Whether the newest partial backup began at or after `since_s`, and all shards that it lacks are
 * still unavailable, so that another backup would cover no more. If so, fills in `manifest`. */
bool partial_is_current(struct cli *cli, struct store *store, const struct backups *backups,
                        int64_t since_s, struct backup_manifest *manifest);

/* Prints an error that names the missing shards, and returns `code`. */
int partial_fail(const struct cli *cli, int code, const struct backup_manifest *manifest);
