/* Finds the stretches in which a cluster's archive has no gap, from the headers of a few files. */
#pragma once

#include "backup/format/backup.h"
#include "backup/store/store.h"

/* The first entry of a stretch in which a shard's archive has no gap. */
struct gapless_range_start {
    unsigned shard;
    uint64_t index;
};

/* Consecutive files in which no shard has a gap. */
struct gapless_range {
    size_t n_starts;  /* a backup must reach this many of the starts for a replay of these files */
    size_t last_file; /* a position in `files` */
};

/* The arrays start with the oldest. */
struct archive_ranges {
    struct store_list files;
    struct gapless_range_start *starts;
    size_t n_starts;
    struct gapless_range *ranges;
    size_t n_ranges;
};

/* split_indexes[shard] is the log index of the split that created the shard, or 0 if there was none
 * or it is unknown. Call archive_ranges_free() in any case. */
enum error_code archive_ranges_find(struct store *store, const char *cluster,
                                    const uint64_t split_indexes[LIMIT_SHARDS],
                                    struct archive_ranges *found, struct error *error);
void archive_ranges_free(struct archive_ranges *found);

/* Whether the backup has all of the shard's entries before the start. */
bool archive_ranges_is_reached(const struct gapless_range_start *start,
                               const struct backup_manifest *manifest);
