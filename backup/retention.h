/* Decides which backups and archive files to keep.
 *
 * In addition to the daily, weekly and monthly backups (backup/schedule.h), retention keeps every
 * backup that point-in-time recovery depends on, and the last backup of each feature level. */
#pragma once

#include "backup/schedule.h"

/* What retention needs from the manifest of a complete backup. */
struct retention_backup {
    int64_t restorable_from_s; /* earliest time to which all of its shards can be restored */
    unsigned level;            /* highest feature level among its shards; 0 if unknown */
    /* Number of points, up to this backup, at which the archive of some shard starts or resumes
     * after a gap or a corrupt file. If two backups have the same number, the older one can replace
     * the newer. */
    size_t gapless_range;
};

struct retention_input {
    const struct backups *backups;
    struct retention_backup *details; /* parallel to backups->entries */
    bool has_archive;
    const struct backups_entry *unreadable; /* the backup that retention_read() failed on, if any */
};

/* Reads the manifests and finds the gaps in the archive of `cluster` (retention_input.c).
 * For split_indexes, see archive_ranges_find(). The caller frees input->details, also after an
 * error. */
enum error_code retention_read(struct store *store, const char *cluster,
                               const struct backups *backups,
                               const uint64_t split_indexes[LIMIT_SHARDS],
                               struct retention_input *input, struct error *error);

/* Sets keeps[i] for each backup. Returns the backup at which the recovery window starts, so that
 * older archive files can be deleted, or NULL to keep the whole archive. With `archive_days` 0 the
 * window starts on the day of the oldest backup that `keep` selects. Does no I/O. */
const struct backups_entry *retention_plan(const struct retention_input *input,
                                           const struct retention_counts *keep,
                                           unsigned archive_days, int64_t now_s, bool *keeps);
