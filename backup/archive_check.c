#include "backup/archive_check.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/mem.h"

struct archive_check {
    const struct backup_manifest *newer;
    uint64_t reached[LIMIT_SHARDS]; /* 0 for the child of a split, until a file lists it */
    bool has_skipped_file;
    struct archived archived;
};

static bool has_reached_newer_backup(const struct archive_check *check, unsigned shard) {
    return check->reached[shard] >= check->newer->shards[shard].index;
}

static bool all_reached_newer_backup(const struct archive_check *check) {
    for (unsigned i = 0; i < check->newer->n_shards; i++) {
        if (!has_reached_newer_backup(check, i)) {
            return false;
        }
    }
    return true;
}

static enum error_code verify_shard_entries(struct archive_check *check, unsigned shard,
                                            struct error *error) {
    const struct archive_part *part = &check->archived.file.parts[shard];
    uint64_t *reached = &check->reached[shard];
    struct reader entries = reader_make(part->entries);
    *reached = *reached != 0 ? *reached : part->contiguous_from - 1;
    if (part->first > check->newer->shards[shard].index + 1 && !check->has_skipped_file) {
        *reached = part->last; /* The archive continues neither backup. */
    }
    if (has_reached_newer_backup(check, shard) || part->last <= *reached) {
        return ERROR_NONE;
    }
    if (part->first > *reached + 1) {
        return error_set(error, ERROR_CORRUPT,
                         "entries %" PRIu64 " to %" PRIu64 " of shard %u are corrupt or missing",
                         *reached + 1, part->first - 1, shard);
    }
    while (*reached < part->last && !has_reached_newer_backup(check, shard)) {
        struct archive_entry entry;
        if (archive_next_entry(&entries, &entry, error) != ERROR_NONE) {
            return error_wrap(error, "entry %" PRIu64 " of shard %u", *reached + 1, shard);
        }
        *reached += entry.index == *reached + 1;
    }
    return ERROR_NONE;
}

static enum error_code verify_archive_file(struct archive_check *check, struct store *store,
                                           const char *name, uint64_t cluster_id,
                                           struct error *error) {
    enum error_code code = archived_get(store, name, cluster_id, &check->archived, error);
    if (code == ERROR_CORRUPT || code == ERROR_MISMATCH) {
        check->has_skipped_file = true; /* Later files may contain the same entries. */
        return ERROR_NONE;
    }
    for (unsigned i = 0;
         code == ERROR_NONE && i < check->archived.file.n_shards && i < check->newer->n_shards;
         i++) {
        code = verify_shard_entries(check, i, error);
    }
    return code;
}

enum error_code archive_check_between(struct store *store, const struct backup_manifest *older,
                                      const struct backup_manifest *newer, struct error *error) {
    char dir[ARCHIVED_DIR_SIZE];
    struct store_list list = {0};
    struct archive_check *check = mem_zalloc(1, sizeof *check);
    uint64_t cluster_id = strtoull(older->cluster_id, NULL, 16);
    size_t at = 0;
    check->newer = newer;
    for (unsigned i = 0; i < older->n_shards; i++) {
        check->reached[i] = older->shards[i].index;
    }
    archived_dir(dir, older->cluster, cluster_id);
    enum error_code code = archived_list(store, dir, &list, error);
    code = code == ERROR_NONE ? archived_find(store, &list, older, &at, error) : code;
    for (; at < list.n && code == ERROR_NONE && !all_reached_newer_backup(check); at++) {
        code = verify_archive_file(check, store, list.entries[at].name, cluster_id, error);
    }
    if (code == ERROR_NONE && check->has_skipped_file && !all_reached_newer_backup(check)) {
        code = error_set(error, ERROR_CORRUPT, "a file in %s is corrupt", dir);
    }
    archived_free(&check->archived);
    store_list_free(&list);
    mem_free(check);
    return code;
}
