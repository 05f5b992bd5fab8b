/* Compares a shard's files with its entry in a backup manifest.
 *
 * A SHA-256 only shows that a file is as the backup received it. A recount shows that it contains
 * every key. The manifest has no checksum, so the comparison verifies the manifest too. */
#pragma once

#include "backup/format/backup.h"
#include "node/machine/machine.h"

enum shard_check_depth {
    SHARD_CHECK_METADATA,
    SHARD_CHECK_RECOUNT,
    SHARD_CHECK_RESTORED /* recounts, and warns if the shard will evict keys when it starts */
};

/* Checks the shard in `dir`, which must belong to `cluster`. `state` may be NULL. */
enum error_code shard_check(const char *dir, const char *cluster,
                            const struct backup_manifest *manifest, unsigned shard,
                            enum shard_check_depth depth, struct machine_state *state,
                            struct error *error);
