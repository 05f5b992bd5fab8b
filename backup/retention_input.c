/* Reads what retention depends on from the backup target. */
#include <stdio.h>
#include <time.h>

#include "backup/archive_ranges.h"
#include "backup/retention.h"
#include "base/mem.h"

static size_t gapless_range_of(const struct archive_ranges *archive,
                               const struct backup_manifest *manifest) {
    size_t n = 0;
    for (size_t i = 0; i < archive->n_starts; i++) {
        n += archive_ranges_is_reached(&archive->starts[i], manifest);
    }
    return n;
}

/* Seconds from the start of the backup to its newest shard snapshot, rounded up. */
static int64_t duration_of(const struct backup_manifest *manifest) {
    struct tm parts = {0};
    int64_t duration_s = 0;
    if (strptime(manifest->created, "%Y-%m-%dT%H:%M:%SZ", &parts) == NULL) {
        return 0;
    }
    int64_t created_s = (int64_t)timegm(&parts);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        int64_t elapsed_s = (int64_t)(backup_wall_ms(&manifest->shards[i]) / 1000) + 1 - created_s;
        duration_s = elapsed_s > duration_s ? elapsed_s : duration_s;
    }
    return duration_s;
}

/* Raises *level to that of a shard whose manifest entry does not record one. Up to level 3, the
 * user_version in the SQLite header of a backed-up shard is the level plus one. */
static enum error_code infer_level(struct store *store, const char *path,
                                   const struct backup_shard *shard, unsigned *level,
                                   struct error *error) {
    enum { USER_VERSION_END = 64 }; /* the field is big-endian */
    char name[BACKUPS_PATH_SIZE + BACKUP_FILE_NAME_SIZE];
    struct buffer header = {0};
    if (shard->level != 0) {
        return ERROR_NONE;
    }
    snprintf(name, sizeof name, "%s/%s", path, shard->file);
    enum error_code code = store_get_first_bytes(store, name, USER_VERSION_END, &header, error);
    if (header.size == USER_VERSION_END && header.data[USER_VERSION_END - 1] > *level) {
        *level = header.data[USER_VERSION_END - 1] - 1U;
    }
    buffer_free(&header);
    return code;
}

static enum error_code
fill_retention_details(struct store *store, const struct archive_ranges *archive,
                       const struct backups_entry *backup, const struct backup_manifest *manifest,
                       struct retention_backup *details, struct error *error) {
    const struct backup_shard *shards = manifest->shards;
    details->restorable_from_s = backup->begun_s + duration_of(manifest);
    details->gapless_range = gapless_range_of(archive, manifest);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        details->level = shards[i].level > details->level ? shards[i].level : details->level;
    }
    /* Shard 0 is the first to enable a level, and the last shard has the newest snapshot. */
    enum error_code code = infer_level(store, backup->path, &shards[0], &details->level, error);
    return code == ERROR_NONE ? infer_level(store, backup->path, &shards[manifest->n_shards - 1],
                                            &details->level, error)
                              : code;
}

enum error_code retention_read(struct store *store, const char *cluster,
                               const struct backups *backups,
                               const uint64_t split_indexes[LIMIT_SHARDS],
                               struct retention_input *input, struct error *error) {
    struct archive_ranges archive;
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    enum error_code code = archive_ranges_find(store, cluster, split_indexes, &archive, error);
    *input = (struct retention_input){.backups = backups,
                                      .details = mem_zalloc(backups->n + 1, sizeof *input->details),
                                      .has_archive = archive.files.n > 0};
    size_t n_bases = 0;
    for (size_t i = 0; i < backups->n && code == ERROR_NONE; i++) {
        const struct backups_entry *backup = &backups->entries[i];
        n_bases += backup->is_base;
        if (backups_is_usable(backup)) {
            code = backups_read_manifest(store, backup->path, manifest, error);
            code = code == ERROR_NONE ? fill_retention_details(store, &archive, backup, manifest,
                                                               &input->details[i], error)
                                      : code;
            input->details[i].gapless_range += n_bases;
            input->unreadable = code != ERROR_NONE ? backup : NULL;
        }
    }
    archive_ranges_free(&archive);
    mem_free(manifest);
    return code;
}
