/* Maps slots to the shards of a backup. The mapping comes from each database's list of splits,
 * because the manifest's writer may not have known about splits. */
#pragma once

#include "backup/format/backup.h"
#include "protocol/slot.h"

struct layout {
    bool knows_splits; /* a database lists splits, so a new cluster cannot use it unchanged */
    uint16_t owners[SLOT_COUNT];
};

/* Returns the highest shard that the backup contains. */
unsigned layout_last_shard(const struct backup_manifest *manifest);

/* Reads the layout from the databases in `dir`. Returns ERROR_CORRUPT if a slot has two owners or
 * none. */
enum error_code layout_read(const char *dir, const struct backup_manifest *manifest,
                            struct layout *layout, struct error *error);
/* Reads the layout from only two databases: the last shard, which knows the splits that created all
 * others, and `shard`, which knows its own. The result is exact for `shard`. In a partial backup,
 * the owner of a slot may be a missing shard. */
enum error_code layout_read_for(const char *dir, const struct backup_manifest *manifest,
                                unsigned shard, struct layout *layout, struct error *error);
