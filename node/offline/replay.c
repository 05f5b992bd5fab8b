#include "node/offline/replay.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/mem.h"
#include "node/machine/machine.h"
#include "node/offline/until.h"
#include "node/process/release.h"
#include "store/archived.h"

enum {
    BATCH = 256,
    LOOKS = 5, /* for files that an archiver joined while they were read ... */
    LOOK_S = 1 /* ... so far apart */
};
#define CACHE_ALL (256 * MIB)   /* of all shards together */
#define COMMIT_BYTES (64 * MIB) /* of entries: what a transaction gathers */

struct replayed {
    unsigned number;
    struct machine *machine; /* NULL: it is left as it is */
    struct backup_shard *described;
    uint64_t applied;
    uint64_t time_ms;    /* of the newest entry that has one */
    uint64_t covered_ms; /* what was acknowledged before this is there */
    uint64_t uncommitted_bytes;
    bool is_done; /* entries of a later time follow */
};

struct replaying {
    uint64_t until_ms;
    unsigned n_shards;
    struct replayed shards[LIMIT_SHARDS];
    struct machine_entry batch[BATCH];
    unsigned n;
    bool lacks_file; /* the list is too old, or a file is gone */
};

/* --- entries ---------------------------------------------------------------------------------- */

static enum error_code apply_batch(struct replaying *all, struct replayed *shard,
                                   struct error *error) {
    unsigned n = all->n;
    all->n = 0;
    if (n == 0) {
        return ERROR_NONE;
    }
    enum error_code code = machine_apply(shard->machine, all->batch, n, NULL, NULL, error);
    shard->applied = code == ERROR_NONE ? all->batch[n - 1].index : shard->applied;
    if (code == ERROR_NONE && machine_state(shard->machine).has_many_rows) {
        code = machine_commit(shard->machine, error);
    }
    return code;
}

/* Cluster time of an entry; 0: it has none. */
static enum error_code time_of(const struct archive_entry *entry, uint64_t *time_ms,
                               struct error *error) {
    struct command_batch batch;
    *time_ms = 0;
    if (entry->kind != ARCHIVE_COMMANDS) {
        return ERROR_NONE;
    }
    enum error_code code = command_batch_decode(entry->payload, &batch, error);
    *time_ms = code == ERROR_NONE ? batch.time_ms : 0;
    return code;
}

/* The entries of one file that the shard does not have, up to the moment. */
static enum error_code apply_part(struct replaying *all, struct replayed *shard,
                                  const struct archive_part *part, struct error *error) {
    struct reader reader = reader_make(part->entries);
    struct archive_entry entry;
    uint64_t next = shard->applied + 1;
    enum error_code code = ERROR_NONE;
    while (reader.rest.size > 0 && !shard->is_done && code == ERROR_NONE) {
        uint64_t time_ms;
        code = archive_next_entry(&reader, &entry, error);
        if (code != ERROR_NONE || entry.index < next) {
            continue;
        }
        if (entry.index != next) {
            return error_set(error, ERROR_CORRUPT, "an archived entry is missing");
        }
        code = time_of(&entry, &time_ms, error);
        if (code == ERROR_NONE && time_ms > all->until_ms) {
            shard->is_done = true;
            break;
        }
        all->batch[all->n++] = (struct machine_entry){.index = entry.index,
                                                      .term = entry.term,
                                                      .kind = (enum machine_entry_kind)entry.kind,
                                                      .payload = entry.payload};
        shard->time_ms = time_ms > shard->time_ms ? time_ms : shard->time_ms;
        shard->uncommitted_bytes += entry.payload.size;
        next++;
        code = code == ERROR_NONE && all->n == BATCH ? apply_batch(all, shard, error) : code;
    }
    return code == ERROR_NONE ? apply_batch(all, shard, error) : code;
}

/* --- what can be reached ---------------------------------------------------------------------- */

/* Entries follow in the order of their times, so all that is older than the newest one is there. */
static uint64_t reached_ms(const struct replayed *shard) {
    uint64_t before_ms = shard->time_ms > 0 ? shard->time_ms - 1 : 0;
    return shard->covered_ms > before_ms ? shard->covered_ms : before_ms;
}

static enum error_code refuse_missing(struct replaying *all, const struct replayed *shard,
                                      const struct archive_part *part, struct error *error) {
    all->lacks_file = true;
    return error_set(error, ERROR_MISSING,
                     "a file of the archive is missing: entries %" PRIu64 " to %" PRIu64
                     " of shard %u, which were archived",
                     shard->applied + 1, part->first - 1, shard->number);
}

static enum error_code refuse_gap(const struct replayed *shard, const struct archive_part *part,
                                  struct error *error) {
    char reached[UNTIL_TEXT_SIZE];
    until_format(reached, reached_ms(shard));
    return error_set(error, ERROR_MISSING,
                     "entries %" PRIu64 " to %" PRIu64
                     " of shard %u were never archived: a gap that begins at %s. Name a moment "
                     "before, or one after the next backup",
                     shard->applied + 1, part->first - 1, shard->number, reached);
}

static enum error_code refuse_end(const struct replayed *shard, struct error *error) {
    char reached[UNTIL_TEXT_SIZE];
    until_format(reached, reached_ms(shard));
    return error_set(error, ERROR_MISSING,
                     "the archive of shard %u ends at %s: name that moment or one before, or say "
                     "latest for all that there is",
                     shard->number, reached);
}

static enum error_code take_part(struct replaying *all, struct replayed *shard,
                                 const struct archive_part *part, struct error *error) {
    if (shard->machine == NULL || shard->is_done) {
        return ERROR_NONE;
    }
    if (part->since > shard->applied + 1) {
        /* What was acknowledged before the moment may be there all the same. */
        shard->is_done = shard->covered_ms >= all->until_ms;
        return shard->is_done ? ERROR_NONE : refuse_gap(shard, part, error);
    }
    if (part->last > shard->applied && part->first > shard->applied + 1) {
        return refuse_missing(all, shard, part, error);
    }
    enum error_code code =
        part->last > shard->applied ? apply_part(all, shard, part, error) : ERROR_NONE;
    if (code == ERROR_NONE && !shard->is_done && part->covered_ms > shard->covered_ms) {
        shard->covered_ms = part->covered_ms;
    }
    return code;
}

static bool is_over(const struct replaying *all) {
    for (unsigned i = 0; i < all->n_shards; i++) {
        if (all->shards[i].machine != NULL && !all->shards[i].is_done) {
            return false;
        }
    }
    return true;
}

static enum error_code take_file(struct replaying *all, const struct archive_file *file,
                                 struct error *error) {
    enum error_code code = ERROR_NONE;
    if (file->n_shards != all->n_shards) {
        return error_set(error, ERROR_MISMATCH, "the archive has %u shards, the backup %u",
                         file->n_shards, all->n_shards);
    }
    for (unsigned i = 0; i < all->n_shards && code == ERROR_NONE; i++) {
        code = take_part(all, &all->shards[i], &file->parts[i], error);
    }
    return code;
}

/* `reached` says as a backup would what is there already. */
static enum error_code read_listed(struct replaying *all, struct store *store,
                                   const struct backup_manifest *reached, struct error *error) {
    char dir[ARCHIVED_DIR_SIZE];
    struct store_list list = {0};
    struct archived archived = {.bytes = {0}};
    uint64_t id = strtoull(reached->cluster_id, NULL, 16);
    size_t at = 0;
    archived_dir(dir, reached->cluster, id);
    enum error_code code = archived_list(store, dir, &list, error);
    if (code == ERROR_NONE) {
        code = archived_find(store, &list, reached, &at, error);
        all->lacks_file = code == ERROR_MISSING;
    }
    for (; at < list.n && code == ERROR_NONE && !is_over(all); at++) {
        code = archived_get(store, list.entries[at].name, id, &archived, error);
        all->lacks_file = code == ERROR_MISSING;
        if (code == ERROR_CORRUPT && at + 1 < list.n) {
            /* What is in it may have been archived again; else the next file shows what is missing.
             */
            fprintf(stderr, "invoke-kvd: %s; going on without it\n", error->message);
            code = ERROR_NONE;
            continue;
        }
        code = code == ERROR_NONE ? take_file(all, &archived.file, error) : code;
    }
    archived_free(&archived);
    store_list_free(&list);
    return code;
}

/* An archiver may join files while they are listed and read, after which others have their entries:
 * a new list shows these. */
static enum error_code read_files(struct replaying *all, struct store *store,
                                  struct backup_manifest *reached, struct error *error) {
    const struct timespec pause = {.tv_sec = LOOK_S};
    enum error_code code = read_listed(all, store, reached, error);
    for (unsigned looks = 1; code == ERROR_MISSING && all->lacks_file && looks < LOOKS; looks++) {
        for (unsigned i = 0; i < all->n_shards; i++) {
            const struct replayed *shard = &all->shards[i];
            uint64_t *index = &reached->shards[i].index;
            looks = shard->machine != NULL && shard->applied > *index ? 0 : looks;
            *index = shard->machine != NULL ? shard->applied : UINT64_MAX - 1;
        }
        all->lacks_file = false;
        nanosleep(&pause, NULL);
        code = read_listed(all, store, reached, error);
    }
    return code;
}

/* --- the backup ------------------------------------------------------------------------------- */

static enum error_code open_shard(struct replayed *shard, const char *dir,
                                  struct backup_manifest *manifest, uint64_t cache_bytes,
                                  struct error *error) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", dir, shard->described->file);
    struct machine_options options = {.path = path,
                                      .cluster = manifest->cluster,
                                      .shard = shard->number,
                                      .filter_bytes = cache_bytes / 2,
                                      .rows_bytes = cache_bytes / 2,
                                      .level_max = release_level()};
    enum error_code code = machine_open(&shard->machine, &options, error);
    if (code == ERROR_NONE) {
        shard->applied = machine_state(shard->machine).applied_index;
        shard->time_ms = machine_state(shard->machine).clock_ms;
    }
    return code;
}

/* The manifest says of the file what it now holds. */
static enum error_code close_shard(struct replayed *shard, const char *dir, struct error *error) {
    char path[PATH_MAX];
    struct backup_shard *to = shard->described;
    struct machine_state state = machine_state(shard->machine);
    snprintf(path, sizeof path, "%s/%s", dir, to->file);
    enum error_code code = machine_close_to_file(shard->machine, path, error);
    shard->machine = NULL;
    to->parts_size = 0;
    to->parts_sha256[0] = '\0';
    to->index = state.applied_index;
    to->term = state.applied_term;
    to->clock_ms = state.clock_ms;
    to->keys = state.keys;
    to->used_bytes = state.used_bytes;
    snprintf(to->digest, sizeof to->digest, "%016" PRIx64, state.digest);
    return code == ERROR_NONE ? backup_hash_file(path, to->sha256, &to->size, error) : code;
}

static enum error_code finish_shard(const struct replaying *all, struct replayed *shard,
                                    const char *dir, FILE *told, struct error *error) {
    char text[UNTIL_TEXT_SIZE];
    bool is_there = shard->is_done || reached_ms(shard) >= all->until_ms;
    if (!is_there && all->until_ms != UNTIL_LATEST) {
        return refuse_end(shard, error);
    }
    until_format(text, is_there ? all->until_ms : reached_ms(shard));
    enum error_code code = close_shard(shard, dir, error);
    if (code == ERROR_NONE) {
        fprintf(told, "shard %u: as of %s, entry %" PRIu64 "\n", shard->number, text,
                shard->described->index);
    }
    return code;
}

/* Nodes that were carried on to the same entries are one cluster, whatever backups they began with,
 * and others are not. */
static void name_anew(struct backup_manifest *manifest) {
    uint64_t id = strtoull(manifest->cluster_id, NULL, 16);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        id = (id ^ manifest->shards[i].index) * UINT64_C(0x100000001b3);
    }
    snprintf(manifest->id, sizeof manifest->id, "%016" PRIx64, id);
}

static void date_anew(struct backup_manifest *manifest, uint64_t until_ms) {
    time_t seconds = (time_t)(until_ms / 1000);
    struct tm parts;
    if (until_ms != UNTIL_LATEST && gmtime_r(&seconds, &parts) != NULL) {
        strftime(manifest->created, sizeof manifest->created, "%Y-%m-%dT%H:%M:%SZ", &parts);
    }
}

enum error_code replay(struct store *store, const char *dir, struct backup_manifest *manifest,
                       uint64_t until_ms, unsigned only, FILE *told, struct error *error) {
    struct replaying *all = mem_zalloc(1, sizeof *all);
    struct backup_manifest *before = mem_dup(manifest, sizeof *manifest);
    enum error_code code = ERROR_NONE;
    all->until_ms = until_ms;
    all->n_shards = manifest->n_shards;
    for (unsigned i = 0; i < all->n_shards && code == ERROR_NONE; i++) {
        all->shards[i].number = i;
        all->shards[i].described = &manifest->shards[i];
        if (only == i || only == REPLAY_ALL_SHARDS) {
            uint64_t n = only == i ? 1 : all->n_shards;
            code = open_shard(&all->shards[i], dir, manifest, CACHE_ALL / n, error);
        }
    }
    code = code == ERROR_NONE ? read_files(all, store, before, error) : code;
    for (unsigned i = 0; i < all->n_shards; i++) {
        struct replayed *shard = &all->shards[i];
        if (shard->machine != NULL && code == ERROR_NONE) {
            code = finish_shard(all, shard, dir, told, error);
        }
        if (shard->machine != NULL) {
            machine_close(shard->machine);
        }
    }
    name_anew(manifest);
    date_anew(manifest, until_ms);
    mem_free(before);
    mem_free(all);
    return code;
}
