#include "backup/archive_ranges.h"

#include <stdio.h>

#include "backup/archived.h"
#include "backup/backups.h"
#include "base/mem.h"

struct gap_search {
    struct store *store;
    const uint64_t *split_indexes;
    struct archive_ranges *found;
    struct archive_file current; /* header of a file in the current stretch */
    struct archive_file probe;
};

static void add_start(struct gap_search *search, unsigned shard, uint64_t index) {
    struct archive_ranges *found = search->found;
    found->starts = mem_realloc(found->starts, (found->n_starts + 1) * sizeof *found->starts);
    found->starts[found->n_starts++] = (struct gapless_range_start){.shard = shard, .index = index};
}

static void end_range(struct archive_ranges *found, size_t last_file) {
    found->ranges = mem_realloc(found->ranges, (found->n_ranges + 1) * sizeof *found->ranges);
    found->ranges[found->n_ranges++] =
        (struct gapless_range){.n_starts = found->n_starts, .last_file = last_file};
}

/* Reads the first intact header at or after `at`. The header has no shards if there is none. */
static enum error_code read_probe(struct gap_search *search, size_t at, struct error *error) {
    enum error_code code = ERROR_CORRUPT;
    for (; at < search->found->files.n && code == ERROR_CORRUPT; at++) {
        code = archived_get_header(search->store, search->found->files.entries[at].name,
                                   &search->probe, error);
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
    size_t high = search->found->files.n;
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
    enum error_code code = archived_list(search->store, dir, &search->found->files, error);
    code = code == ERROR_NONE ? read_probe(search, at, error) : code;
    for (unsigned i = 0; code == ERROR_NONE && i < probe->n_shards; i++) {
        add_start(search, i, probe->parts[i].first); /* older files may have been deleted */
    }
    while (code == ERROR_NONE && probe->n_shards > 0) {
        search->current = *probe;
        code = find_next_gapless_range(search, &at, error);
        end_range(search->found, at - 1);
        for (unsigned i = 0; code == ERROR_NONE && i < probe->n_shards; i++) {
            if (shard_has_gap(search, i)) {
                add_start(search, i, probe->parts[i].contiguous_from);
            }
        }
    }
    return code;
}

enum error_code archive_ranges_find(struct store *store, const char *cluster,
                                    const uint64_t split_indexes[LIMIT_SHARDS],
                                    struct archive_ranges *found, struct error *error) {
    char dir[BACKUPS_PATH_SIZE];
    struct gap_search *search = mem_zalloc(1, sizeof *search);
    *found = (struct archive_ranges){0};
    search->store = store;
    search->split_indexes = split_indexes;
    search->found = found;
    snprintf(dir, sizeof dir, "archive/%s/", cluster);
    enum error_code code = find_gapless_ranges(search, dir, error);
    mem_free(search);
    return code;
}

void archive_ranges_free(struct archive_ranges *found) {
    store_list_free(&found->files);
    mem_free(found->starts);
    mem_free(found->ranges);
}

bool archive_ranges_is_reached(const struct gapless_range_start *start,
                               const struct backup_manifest *manifest) {
    return start->shard < manifest->n_shards &&
           start->index <= manifest->shards[start->shard].index + 1;
}
