#include "backup/survey.h"

#include <stdio.h>
#include <string.h>

#include "backup/archive_ranges.h"
#include "backup/archived.h"
#include "base/mem.h"

/* A replay converts cluster times with the lag of its own entries, which can differ slightly. */
enum { LAG_MARGIN_MS = 1000 };

/* The backups from which a replay can reach the end of a gapless range. */
struct range_bases {
    bool exist;
    uint64_t from_ms; /* of the oldest */
    int64_t lag_ms;   /* of the newest */
};

static void list_backups(const struct backups *backups, struct backup_listing *listing) {
    listing->total = backups->n;
    for (size_t i = backups->n; i-- > 0 && listing->n_backups < LISTING_BACKUPS_MAX;) {
        const struct backups_entry *backup = &backups->entries[i];
        struct listed_backup *to = &listing->backups[listing->n_backups++];
        *to = (struct listed_backup){.state = backups_state(backup),
                                     .begun_ms =
                                         backup->begun_s > 0 ? (uint64_t)backup->begun_s * 1000 : 0,
                                     .bytes = backup->size};
        slice_to_text(slice_of(strrchr(backup->path, '/') + 1), to->name, sizeof to->name);
    }
}

/* Returns how many ranges start no later than the backup. A replay ends with the last of them. */
static size_t count_reached_ranges(const struct archive_ranges *archive,
                                   const struct backup_manifest *manifest) {
    size_t n_starts = 0;
    size_t n = 0;
    while (n_starts < archive->n_starts &&
           archive_ranges_is_reached(&archive->starts[n_starts], manifest)) {
        n_starts++;
    }
    while (n < archive->n_ranges && archive->ranges[n].n_starts <= n_starts) {
        n++;
    }
    return n;
}

/* A backup whose manifest cannot be read cannot be restored either. */
static void find_bases(struct store *store, const struct backups *backups,
                       const struct archive_ranges *archive, struct range_bases *bases) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    struct error ignored;
    for (size_t i = 0; i < backups->n && archive->n_ranges > 0; i++) {
        const struct backups_entry *backup = &backups->entries[i];
        bool is_readable =
            backups_is_usable(backup) &&
            backups_read_manifest(store, backup->path, manifest, &ignored) == ERROR_NONE;
        size_t n = is_readable ? count_reached_ranges(archive, manifest) : 0;
        if (n > 0) {
            struct range_bases *range = &bases[n - 1];
            if (!range->exist || backup->is_base) { /* the archive before a base is corrupt */
                range->from_ms = backup_newest_wall_ms(manifest);
            }
            range->exist = true;
            range->lag_ms = manifest->shards[0].lag_ms;
        }
    }
    mem_free(manifest);
}

/* Sets *end_ms to the wall time that the file covers for all shards, or to 0 if that is unknown. */
static enum error_code read_end(struct store *store, const char *name, int64_t lag_ms,
                                uint64_t *end_ms, struct error *error) {
    struct archive_file *file = mem_zalloc(1, sizeof *file);
    enum error_code code = archived_get_header(store, name, file, error);
    uint64_t covered_ms = code == ERROR_NONE ? file->parts[0].covered_ms : 0;
    for (unsigned i = 1; i < file->n_shards && code == ERROR_NONE; i++) {
        covered_ms =
            file->parts[i].covered_ms < covered_ms ? file->parts[i].covered_ms : covered_ms;
    }
    *end_ms = covered_ms != 0 ? covered_ms + (uint64_t)lag_ms - LAG_MARGIN_MS : 0;
    mem_free(file);
    return code == ERROR_CORRUPT ? ERROR_NONE : code;
}

enum error_code survey_target(struct store *store, const char *cluster,
                              const struct backups *backups,
                              const uint64_t split_indexes[LIMIT_SHARDS],
                              struct backup_listing *listing, struct error *error) {
    struct archive_ranges archive;
    memset(listing, 0, sizeof *listing);
    list_backups(backups, listing);
    enum error_code code = archive_ranges_find(store, cluster, split_indexes, &archive, error);
    struct range_bases *bases = mem_zalloc(archive.n_ranges + 1, sizeof *bases);
    if (code == ERROR_NONE) {
        find_bases(store, backups, &archive, bases);
    }
    for (size_t i = archive.n_ranges;
         i-- > 0 && code == ERROR_NONE && listing->n_windows < LISTING_WINDOWS_MAX;) {
        if (bases[i].exist) {
            struct restore_window *window = &listing->windows[listing->n_windows++];
            listing->is_open |= i + 1 == archive.n_ranges;
            window->from_ms = bases[i].from_ms;
            code = read_end(store, archive.files.entries[archive.ranges[i].last_file].name,
                            bases[i].lag_ms, &window->to_ms, error);
        }
    }
    mem_free(bases);
    archive_ranges_free(&archive);
    return code;
}
