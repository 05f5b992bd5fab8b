/* Reads what retention depends on from the backup target. */
#include <stdio.h>
#include <time.h>

#include "backup/archived.h"
#include "backup/retention.h"
#include "base/mem.h"

/* --- gaps in the archive ---------------------------------------------------------------------- */

/* The first entry of a stretch in which a shard's archive has no gap. */
struct gapless_range_start {
    unsigned shard;
    uint64_t index;
};

struct gap_search {
    struct store *store;
    const uint64_t *split_indexes;
    struct store_list files;
    struct archive_file current; /* header of a file in the current stretch */
    struct archive_file probe;
    struct gapless_range_start *starts;
    size_t n_starts;
};

static void add_start(struct gap_search *search, unsigned shard, uint64_t index) {
    search->starts = mem_realloc(search->starts, (search->n_starts + 1) * sizeof *search->starts);
    search->starts[search->n_starts++] =
        (struct gapless_range_start){.shard = shard, .index = index};
}

/* Reads the first intact header at or after `at`. The header has no shards if there is none. */
static enum error_code read_probe(struct gap_search *search, size_t at, struct error *error) {
    enum error_code code = ERROR_CORRUPT;
    for (; at < search->files.n && code == ERROR_CORRUPT; at++) {
        code = archived_get_header(search->store, search->files.entries[at].name, &search->probe,
                                   error);
    }
    if (code == ERROR_CORRUPT) {
        search->probe.n_shards = 0;
        return ERROR_NONE;
    }
    return code;
}

/* A new shard that is archived from its split onwards continues the stretch of its parent. */
static bool shard_has_gap(const struct gap_search *search, unsigned shard) {
    uint64_t contiguous_from = shard < search->current.n_shards
                                   ? search->current.parts[shard].contiguous_from
                                   : search->split_indexes[shard] + 1;
    return search->probe.parts[shard].contiguous_from != contiguous_from;
}

static bool ends_gapless_range(const struct gap_search *search) {
    bool ends = search->probe.n_shards == 0;
    for (unsigned i = 0; i < search->probe.n_shards && !ends; i++) {
        ends = shard_has_gap(search, i);
    }
    return ends;
}

/* Moves *at to the first file after the current stretch and reads it into the probe. Every header
 * says since when each shard is continuous, so a binary search is enough. */
static enum error_code find_next_gapless_range(struct gap_search *search, size_t *at,
                                               struct error *error) {
    size_t low = *at + 1;
    size_t high = search->files.n;
    enum error_code code = ERROR_NONE;
    while (low < high && code == ERROR_NONE) {
        size_t middle = low + (high - low) / 2;
        code = read_probe(search, middle, error);
        if (code == ERROR_NONE && ends_gapless_range(search)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    *at = low;
    return code == ERROR_NONE ? read_probe(search, low, error) : code;
}

static enum error_code find_gapless_ranges(struct gap_search *search, const char *dir,
                                           struct error *error) {
    const struct archive_file *probe = &search->probe;
    size_t at = 0;
    enum error_code code = archived_list(search->store, dir, &search->files, error);
    code = code == ERROR_NONE ? read_probe(search, at, error) : code;
    for (unsigned i = 0; code == ERROR_NONE && i < probe->n_shards; i++) {
        add_start(search, i, probe->parts[i].first); /* older files may have been deleted */
    }
    while (code == ERROR_NONE && probe->n_shards > 0) {
        search->current = *probe;
        code = find_next_gapless_range(search, &at, error);
        for (unsigned i = 0; code == ERROR_NONE && i < probe->n_shards; i++) {
            if (shard_has_gap(search, i)) {
                add_start(search, i, probe->parts[i].contiguous_from);
            }
        }
    }
    return code;
}

static size_t gapless_range_of(const struct gap_search *search,
                               const struct backup_manifest *manifest) {
    size_t n = 0;
    for (size_t i = 0; i < search->n_starts; i++) {
        const struct gapless_range_start *start = &search->starts[i];
        n += start->shard < manifest->n_shards &&
             start->index <= manifest->shards[start->shard].index + 1;
    }
    return n;
}

/* --- manifests -------------------------------------------------------------------------------- */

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

static enum error_code fill_retention_details(const struct gap_search *search,
                                              const struct backups_entry *backup,
                                              const struct backup_manifest *manifest,
                                              struct retention_backup *details,
                                              struct error *error) {
    const struct backup_shard *shards = manifest->shards;
    details->restorable_from_s = backup->begun_s + duration_of(manifest);
    details->gapless_range = gapless_range_of(search, manifest);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        details->level = shards[i].level > details->level ? shards[i].level : details->level;
    }
    /* Shard 0 is the first to enable a level, and the last shard has the newest snapshot. */
    enum error_code code =
        infer_level(search->store, backup->path, &shards[0], &details->level, error);
    return code == ERROR_NONE ? infer_level(search->store, backup->path,
                                            &shards[manifest->n_shards - 1], &details->level, error)
                              : code;
}

enum error_code retention_read(struct store *store, const char *cluster,
                               const struct backups *backups,
                               const uint64_t split_indexes[LIMIT_SHARDS],
                               struct retention_input *input, struct error *error) {
    char dir[BACKUPS_PATH_SIZE];
    struct gap_search *search = mem_zalloc(1, sizeof *search);
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    search->store = store;
    search->split_indexes = split_indexes;
    snprintf(dir, sizeof dir, "archive/%s/", cluster);
    enum error_code code = find_gapless_ranges(search, dir, error);
    *input = (struct retention_input){.backups = backups,
                                      .details = mem_zalloc(backups->n + 1, sizeof *input->details),
                                      .has_archive = search->files.n > 0};
    size_t n_bases = 0;
    for (size_t i = 0; i < backups->n && code == ERROR_NONE; i++) {
        const struct backups_entry *backup = &backups->entries[i];
        n_bases += backup->is_base;
        if (backups_is_usable(backup)) {
            code = backups_read_manifest(store, backup->path, manifest, error);
            code = code == ERROR_NONE
                       ? fill_retention_details(search, backup, manifest, &input->details[i], error)
                       : code;
            input->details[i].gapless_range += n_bases;
            input->unreadable = code != ERROR_NONE ? backup : NULL;
        }
    }
    store_list_free(&search->files);
    mem_free(search->starts);
    mem_free(search);
    mem_free(manifest);
    return code;
}
