/* Which shard of a backup has a slot. The databases tell, each by its list of splits: whoever wrote
 * the manifest may have known nothing of those. */
#pragma once

#include "backup/format/backup.h"
#include "protocol/slot.h"

struct layout {
    bool knows_splits; /* some database does: it is of no use to a cluster that is founded anew */
    uint16_t owners[SLOT_COUNT];
};

/* Returns the highest shard that the backup contains. */
unsigned layout_last_shard(const struct backup_manifest *manifest);

/* From the databases in `dir`. ERROR_CORRUPT: a slot is there twice, or not at all. */
enum error_code layout_read(const char *dir, const struct backup_manifest *manifest,
                            struct layout *layout, struct error *error);
/* The same from two of them: the last one, which knows of all splits that made the others, and
 * `shard`, which knows of those that it has gone through. What it says of that shard is certain.
 * In a partial backup, the owner of a slot may be a missing shard. */
enum error_code layout_read_for(const char *dir, const struct backup_manifest *manifest,
                                unsigned shard, struct layout *layout, struct error *error);
