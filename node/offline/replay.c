#include "node/offline/replay.h"

#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <time.h>

#include "backup/archived.h"
#include "backup/backups.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"
#include "node/machine/machine.h"
#include "node/offline/apply_entry.h"
#include "node/offline/until.h"
#include "node/process/release.h"
#include "node/replica/wall_time.h"
#include "os/clock.h"

enum {
    LAGGING_SHARD_MS = 60000, /* a shard that ends this much before the others is lagging */
    CLOCK_JUMP_MIN_MS = 1000, /* smaller steps of the wall clocks are not reported */
    SEARCH_POLL_MS = 500,     /* while a search waits for new files */
    LIST_ATTEMPTS = 5,        /* for files that an archiver joined while they were read ... */
    LIST_RETRY_S = 1          /* ... so far apart */
};
#define TOTAL_CACHE_BYTES (256 * MIB) /* of all shards together */

/* All times are wall times. described->lag_ms follows the entries as they are applied. */
struct replayed_shard {
    unsigned number;
    struct machine *machine; /* NULL: it is left as it is */
    struct backup_shard *manifest_entry;
    uint64_t applied;
    uint64_t time_ms;    /* of the newest entry that has one */
    uint64_t covered_ms; /* what was acknowledged before this is there */
    uint64_t omitted_ms; /* the latest time covered by a file that omits this shard */
    bool is_unlisted;    /* a replayed split created it, and no file has listed it since */
    bool is_done;        /* entries of a later time follow */
};

struct replay_state {
    const char *dir;
    struct backup_manifest *manifest;
    const struct discard_list *discards;
    struct replay_slot_filter *only;
    const struct replay_observer *observer; /* may be NULL */
    uint64_t until_ms;
    uint64_t reached_ms;         /* the earliest time among the finished shards */
    const struct origin *branch; /* may be NULL */
    uint64_t covered_ms;         /* the latest time that the archive covers for any shard */
    uint64_t backup_ms;          /* when the backup began; 0: unknown */
    struct replayed_shard shards[LIMIT_SHARDS];
    bool lacks_file; /* the list is too old, or a file is gone */
};

/* --- shards ----------------------------------------------------------------------------------- */

static void path_of(const struct replay_state *all, unsigned number, char path[PATH_MAX]) {
    char file[BACKUP_FILE_NAME_SIZE];
    backup_file_name(number, file);
    snprintf(path, PATH_MAX, "%s/%s", all->dir, file);
}

static bool is_past_branch(const struct replay_state *all, const struct replayed_shard *shard,
                           uint64_t index) {
    return all->branch != NULL && index > all->branch->indexes[shard->number];
}

/* The latest state of a history that branched from the archive is the state at the branch. */
static void stop_at_branch(const struct replay_state *all, struct replayed_shard *shard) {
    if (all->until_ms == UNTIL_LATEST && is_past_branch(all, shard, shard->applied + 1)) {
        shard->is_done = true;
    }
}

static enum error_code open_shard(struct replay_state *all, unsigned number, struct error *error) {
    struct replayed_shard *shard = &all->shards[number];
    uint64_t cache_bytes = TOTAL_CACHE_BYTES / (all->only != NULL ? 1 : all->manifest->n_shards);
    char path[PATH_MAX];
    path_of(all, number, path);
    struct machine_options options = {.path = path,
                                      .cluster = all->manifest->cluster,
                                      .shard = number,
                                      .filter_bytes = cache_bytes / 2,
                                      .rows_bytes = cache_bytes / 2,
                                      .level_max = release_level()};
    shard->number = number;
    shard->manifest_entry = &all->manifest->shards[number];
    backup_file_name(number, shard->manifest_entry->file);
    enum error_code code = machine_open(&shard->machine, &options, error);
    if (code == ERROR_NONE) {
        shard->applied = machine_state(shard->machine).applied_index;
        shard->time_ms =
            machine_state(shard->machine).clock_ms + (uint64_t)shard->manifest_entry->lag_ms;
        stop_at_branch(all, shard);
    }
    return code;
}

/* --- splits ----------------------------------------------------------------------------------- */

/* The child that this entry makes, if it is wanted; else 0. */
static unsigned child_of(const struct replay_state *all, const struct machine_entry *entry) {
    const struct replay_slot_filter *only = all->only;
    struct slot_map told;
    if (entry->kind != MACHINE_COMMANDS || !machine_read_split(entry->payload, &told)) {
        return 0;
    }
    unsigned child = slot_map_newest(&told);
    const struct split *split = slot_map_find_split(&told, child);
    bool is_wanted = split != NULL &&
                     (only == NULL || (only->slot >= split->first && only->slot <= split->last));
    slot_map_free(&told);
    return is_wanted ? child : 0;
}

/* With all entries before this one applied. A second entry for the same split makes nothing. */
static enum error_code make_child(struct replay_state *all, struct replayed_shard *parent,
                                  unsigned child, const struct machine_entry *entry,
                                  struct error *error) {
    struct backup_manifest *manifest = all->manifest;
    char path[PATH_MAX];
    path_of(all, child, path);
    enum error_code code = machine_flush(parent->machine, error);
    if (code == ERROR_NONE) {
        code = machine_make_child(parent->machine, path, entry, error);
    }
    if (code != ERROR_NONE || !machine_has_pending_child(path)) {
        return code;
    }
    manifest->n_shards = child < manifest->n_shards ? manifest->n_shards : child + 1;
    if (all->only != NULL) {
        all->only->shard = child;
        machine_abandon(parent->machine);
        parent->machine = NULL;
        parent->is_done = true;
    }
    all->shards[child].is_unlisted = true;
    manifest->shards[child].lag_ms = parent->manifest_entry->lag_ms;
    code = machine_install_child(path, error);
    return code == ERROR_NONE ? open_shard(all, child, error) : code;
}

/* --- entries ---------------------------------------------------------------------------------- */

/* Memory is checked after every entry, because a small one can change many pages. */
static enum error_code apply_entry(const struct replay_state *all, struct replayed_shard *shard,
                                   const struct machine_entry *entry, struct error *error) {
    const struct replay_observer *observer = all->observer;
    enum error_code code =
        observer != NULL
            ? observer->apply(observer->data, shard->machine, shard->number, entry, &shard->is_done,
                              error)
            : offline_apply_entry(shard->machine, shard->number, entry, all->discards, NULL, error);
    shard->applied = code == ERROR_NONE ? entry->index : shard->applied;
    stop_at_branch(all, shard);
    if (code == ERROR_NONE && machine_state(shard->machine).has_many_rows) {
        code = machine_flush(shard->machine, error);
    }
    return code;
}

/* If the clocks jumped over the requested time, they were wrong before or after the jump, and the
 * archive does not say which. `batch` is the first one that is too late. */
static void warn_of_clock_jump(const struct replay_state *all, const struct replayed_shard *shard,
                               const struct command_batch *batch) {
    char from[UNTIL_TEXT_SIZE];
    char to[UNTIL_TEXT_SIZE];
    uint64_t from_ms = batch->time_ms + (uint64_t)shard->manifest_entry->lag_ms;
    if (from_ms + CLOCK_JUMP_MIN_MS < all->until_ms) {
        until_format(from, from_ms);
        until_format(to, batch->time_ms + (uint64_t)batch->lag_ms);
        fprintf(stderr,
                "invoke-kvd: warning: the clocks of shard %u jumped from %s to %s, past the "
                "requested time; writes after that jump are not restored\n",
                shard->number, from, to);
    }
}

static enum error_code refuse_branch(const struct replay_state *all, uint64_t entry_ms,
                                     struct error *error) {
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    char reached[UNTIL_TEXT_SIZE];
    backups_cluster_dir_name(all->manifest, history);
    until_format(reached, entry_ms - 1);
    return error_set(error, ERROR_MISSING,
                     "the cluster was restored from %s without the writes after %s: choose that "
                     "time or an earlier one, or pass --cluster %s to get those writes",
                     history, reached, history);
}

/* Advances the shard's time to that of the entry, or sets is_done if the entry is too late. */
static enum error_code advance_shard_time(const struct replay_state *all,
                                          struct replayed_shard *shard,
                                          const struct archive_entry *entry, struct error *error) {
    struct command_batch batch;
    if (entry->kind != ARCHIVE_COMMANDS) {
        return ERROR_NONE;
    }
    enum error_code code = command_batch_decode(entry->payload, &batch, error);
    if (code != ERROR_NONE) {
        return code;
    }
    uint64_t wall_ms = batch.time_ms + (uint64_t)batch.lag_ms;
    shard->is_done = wall_ms > all->until_ms;
    if (shard->is_done) {
        warn_of_clock_jump(all, shard, &batch);
    } else if (is_past_branch(all, shard, entry->index)) {
        return refuse_branch(all, wall_ms, error);
    } else {
        shard->time_ms = wall_ms;
        shard->manifest_entry->lag_ms = batch.lag_ms;
    }
    return ERROR_NONE;
}

static enum error_code add_entry(struct replay_state *all, struct replayed_shard *shard,
                                 const struct archive_entry *archived, struct error *error) {
    const struct machine_entry entry = {.index = archived->index,
                                        .term = archived->term,
                                        .kind = (enum machine_entry_kind)archived->kind,
                                        .payload = archived->payload};
    unsigned child = child_of(all, &entry);
    enum error_code code = child > 0 ? make_child(all, shard, child, &entry, error) : ERROR_NONE;
    return code == ERROR_NONE && shard->machine != NULL ? apply_entry(all, shard, &entry, error)
                                                        : code;
}

/* The entries of one file that the shard does not have, up to the moment. */
static enum error_code apply_part(struct replay_state *all, struct replayed_shard *shard,
                                  const struct archive_part *part, struct error *error) {
    struct reader reader = reader_make(part->entries);
    struct archive_entry entry;
    uint64_t next = shard->applied + 1;
    enum error_code code = ERROR_NONE;
    while (reader.rest.size > 0 && !shard->is_done && code == ERROR_NONE) {
        code = archive_next_entry(&reader, &entry, error);
        if (code != ERROR_NONE || entry.index < next) {
            continue;
        }
        if (entry.index != next) {
            return error_set(error, ERROR_CORRUPT,
                             "log entry %" PRIu64
                             " is missing from the archive; choose an earlier time with --until",
                             next);
        }
        code = advance_shard_time(all, shard, &entry, error);
        if (shard->is_done) {
            break;
        }
        next++;
        code = code == ERROR_NONE ? add_entry(all, shard, &entry, error) : code;
    }
    return code;
}

/* --- what can be reached ---------------------------------------------------------------------- */

/* Entries follow in the order of their times, so all that is older than the newest one is there. */
static uint64_t complete_until_ms(const struct replayed_shard *shard) {
    uint64_t before_ms = shard->time_ms > 0 ? shard->time_ms - 1 : 0;
    return shard->covered_ms > before_ms ? shard->covered_ms : before_ms;
}

/* Converts the cluster time that a part covers. A lag may have shrunk since the last entry. */
static uint64_t part_covered_wall_ms(const struct archive_part *part,
                                     const struct backup_shard *shard) {
    int64_t lag_ms = shard->lag_ms > 0 ? shard->lag_ms - WALL_TIME_LOG_STEP_MS : shard->lag_ms;
    return part->covered_ms != 0 ? part->covered_ms + (uint64_t)lag_ms : 0;
}

static enum error_code refuse_missing(struct replay_state *all, const struct replayed_shard *shard,
                                      const struct archive_part *part, struct error *error) {
    all->lacks_file = true;
    return error_set(error, ERROR_MISSING,
                     "an archive file is missing: it contained entries %" PRIu64 " to %" PRIu64
                     " of shard %u",
                     shard->applied + 1, part->first - 1, shard->number);
}

static enum error_code refuse_gap(const struct replayed_shard *shard,
                                  const struct archive_part *part, struct error *error) {
    char reached[UNTIL_TEXT_SIZE];
    until_format(reached, complete_until_ms(shard));
    return error_set(error, ERROR_MISSING,
                     "entries %" PRIu64 " to %" PRIu64
                     " of shard %u were never archived: a gap that begins at %s. Choose an earlier "
                     "time, or a time after the next backup",
                     shard->applied + 1, part->first - 1, shard->number, reached);
}

static enum error_code refuse_end(const struct replayed_shard *shard, struct error *error) {
    char reached[UNTIL_TEXT_SIZE];
    until_format(reached, complete_until_ms(shard));
    return error_set(error, ERROR_MISSING,
                     "the archive of shard %u ends at %s: choose that time or an earlier one, or "
                     "use --until latest",
                     shard->number, reached);
}

/* An archiver that predates splits continues without the shards that they create. The end of such
 * an archive says nothing about the last write to these shards. */
static bool is_omitted(const struct replay_state *all, const struct replayed_shard *shard) {
    /* While a current archiver takes over, the old one may still write a slightly later file. */
    uint64_t slack_ms = shard->covered_ms > 0 ? LAGGING_SHARD_MS : 0;
    return shard->is_unlisted || (shard->omitted_ms > complete_until_ms(shard) + slack_ms &&
                                  shard->omitted_ms > all->backup_ms);
}

static enum error_code refuse_omitted(const struct replayed_shard *shard, struct error *error) {
    char reached[UNTIL_TEXT_SIZE];
    until_format(reached, complete_until_ms(shard));
    return error_set(error, ERROR_MISSING,
                     "the archive lacks shard %u, which a split created, after %s. Run a current "
                     "archiver until it has caught up, or restore an earlier time, or restore "
                     "only the backup (invoke-kvd restore without --until)",
                     shard->number, reached);
}

static enum error_code replay_part(struct replay_state *all, struct replayed_shard *shard,
                                   const struct archive_part *part, struct error *error) {
    if (shard->machine == NULL || shard->is_done) {
        return ERROR_NONE;
    }
    if (part->contiguous_from > shard->applied + 1) {
        /* What was acknowledged before the moment may be there all the same. */
        shard->is_done = shard->covered_ms >= all->until_ms;
        return shard->is_done ? ERROR_NONE : refuse_gap(shard, part, error);
    }
    if (part->last > shard->applied && part->first > shard->applied + 1) {
        return refuse_missing(all, shard, part, error);
    }
    enum error_code code =
        part->last > shard->applied ? apply_part(all, shard, part, error) : ERROR_NONE;
    uint64_t covered_ms = part_covered_wall_ms(part, shard->manifest_entry);
    if (code == ERROR_NONE && !shard->is_done && covered_ms > shard->covered_ms) {
        shard->covered_ms = covered_ms;
    }
    return code;
}

static bool all_shards_done(const struct replay_state *all) {
    for (unsigned i = 0; i < all->manifest->n_shards; i++) {
        if (all->shards[i].machine != NULL && !all->shards[i].is_done) {
            return false;
        }
    }
    return true;
}

/* Parents come before their children. */
static enum error_code replay_file(struct replay_state *all, const struct archive_file *file,
                                   struct error *error) {
    enum error_code code = ERROR_NONE;
    uint64_t covered_ms = 0;
    for (unsigned i = 0; i < file->n_shards && code == ERROR_NONE; i++) {
        const struct archive_part *part = &file->parts[i];
        all->shards[i].is_unlisted = false;
        code = replay_part(all, &all->shards[i], part, error);
        /* Only the lag of a replayed shard is known, but the other shards' lags are similar. */
        unsigned known = all->only != NULL ? all->only->shard : i;
        uint64_t own_ms = part_covered_wall_ms(part, &all->manifest->shards[known]);
        covered_ms = own_ms > covered_ms ? own_ms : covered_ms;
    }
    all->covered_ms = covered_ms > all->covered_ms ? covered_ms : all->covered_ms;
    for (unsigned i = file->n_shards; i < all->manifest->n_shards; i++) {
        struct replayed_shard *shard = &all->shards[i];
        shard->omitted_ms = covered_ms > shard->omitted_ms ? covered_ms : shard->omitted_ms;
    }
    return code;
}

/* `reached` says as a backup would what is there already. */
static enum error_code read_listed(struct replay_state *all, struct store *store,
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
    for (; at < list.n && code == ERROR_NONE && !all_shards_done(all); at++) {
        code = archived_get(store, list.entries[at].name, id, &archived, error);
        all->lacks_file = code == ERROR_MISSING;
        if (code == ERROR_CORRUPT && at + 1 < list.n) {
            /* What is in it may have been archived again; else the next file shows what is missing.
             */
            fprintf(stderr,
                    "invoke-kvd: %s; continuing without it, because later archive files may "
                    "contain the same entries\n",
                    error->message);
            code = ERROR_NONE;
            continue;
        }
        code = code == ERROR_NONE ? replay_file(all, &archived.file, error) : code;
    }
    archived_free(&archived);
    store_list_free(&list);
    return code;
}

/* Updates `reached` for another reading. Returns whether any shard has advanced since the last. */
static bool note_progress(const struct replay_state *all, struct backup_manifest *reached) {
    bool has_advanced = false;
    reached->n_shards = all->manifest->n_shards;
    for (unsigned i = 0; i < reached->n_shards; i++) {
        const struct replayed_shard *shard = &all->shards[i];
        uint64_t *index = &reached->shards[i].index;
        has_advanced |= shard->machine != NULL && shard->applied > *index;
        *index = shard->machine != NULL ? shard->applied : UINT64_MAX - 1;
    }
    return has_advanced;
}

/* An archiver may join files while they are listed and read, after which others have their entries:
 * a new list shows these. */
static enum error_code read_files(struct replay_state *all, struct store *store,
                                  struct backup_manifest *reached, struct error *error) {
    enum error_code code = read_listed(all, store, reached, error);
    for (unsigned looks = 1; code == ERROR_MISSING && all->lacks_file && looks < LIST_ATTEMPTS;
         looks++) {
        looks = note_progress(all, reached) ? 0 : looks;
        all->lacks_file = false;
        clock_sleep_ms(LIST_RETRY_S * UINT64_C(1000));
        code = read_listed(all, store, reached, error);
    }
    return code;
}

static enum error_code search_files(struct replay_state *all, struct store *store,
                                    struct backup_manifest *reached, struct error *error) {
    enum error_code code = read_files(all, store, reached, error);
    while (code == ERROR_NONE && all->observer->needs_more(all->observer->data)) {
        (void)note_progress(all, reached);
        clock_sleep_ms(SEARCH_POLL_MS);
        code = read_files(all, store, reached, error);
    }
    return code;
}

/* --- the backup ------------------------------------------------------------------------------- */

/* The manifest says of the file what it now holds. */
static enum error_code close_shard(struct replayed_shard *shard, const char *dir,
                                   struct error *error) {
    char path[PATH_MAX];
    struct backup_shard *to = shard->manifest_entry;
    struct machine_state state = machine_state(shard->machine);
    snprintf(path, sizeof path, "%s/%s", dir, to->file);
    enum error_code code = machine_close_to_file(shard->machine, error);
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

static enum error_code finish_shard(struct replay_state *all, struct replayed_shard *shard,
                                    const char *dir, FILE *told, struct error *error) {
    char text[UNTIL_TEXT_SIZE];
    bool is_there = shard->is_done || complete_until_ms(shard) >= all->until_ms;
    if (!is_there && is_omitted(all, shard)) {
        return refuse_omitted(shard, error);
    }
    if (!is_there && all->until_ms != UNTIL_LATEST) {
        return refuse_end(shard, error);
    }
    bool has_time = is_there && all->until_ms != UNTIL_LATEST;
    uint64_t reached_ms = has_time ? all->until_ms : complete_until_ms(shard);
    until_format(text, reached_ms);
    /* Without an archive, an idle shard's last entry can be much older than the backup. */
    if (!is_there && shard->covered_ms == 0 && reached_ms < all->backup_ms) {
        reached_ms = all->backup_ms;
    }
    all->reached_ms = reached_ms < all->reached_ms ? reached_ms : all->reached_ms;
    /* This is no error: a shard that lost its quorum ends early too, and must be restorable. */
    if (!is_there && all->covered_ms > complete_until_ms(shard) + LAGGING_SHARD_MS &&
        all->covered_ms > all->backup_ms) {
        fprintf(stderr,
                "invoke-kvd: warning: the archive of shard %u ends at %s, before that of other "
                "shards; any later writes to it are not restored\n",
                shard->number, text);
    }
    enum error_code code = close_shard(shard, dir, error);
    if (code == ERROR_NONE && told != NULL) {
        fprintf(told, "shard %u: as of %s, entry %" PRIu64 "\n", shard->number, text,
                shard->manifest_entry->index);
    }
    return code;
}

/* Nodes that were carried on to the same entries are one cluster, whatever backups they began with,
 * and others are not. They must also have discarded the same operations, in any order. */
static void derive_manifest_id(struct backup_manifest *manifest,
                               const struct discard_list *discards) {
    uint64_t id = strtoull(manifest->cluster_id, NULL, 16);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        id = (id ^ manifest->shards[i].index) * UINT64_C(0x100000001b3);
    }
    for (unsigned i = 0; discards != NULL && i < discards->n; i++) {
        const struct discard *item = &discards->items[i];
        id += digest_mix(digest_mix(item->index) ^ ((uint64_t)item->shard << 32 | item->operation));
    }
    snprintf(manifest->id, sizeof manifest->id, "%016" PRIx64, id);
}

static void set_manifest_time(struct backup_manifest *manifest, uint64_t until_ms) {
    if (until_ms != UNTIL_LATEST) {
        clock_format(manifest->created, sizeof manifest->created, CLOCK_ISO_8601,
                     (time_t)(until_ms / 1000));
    }
}

enum error_code replay(struct store *store, const char *dir, struct backup_manifest *manifest,
                       uint64_t until_ms, const struct origin *branch,
                       struct replay_slot_filter *only, const struct discard_list *discards,
                       FILE *told, uint64_t *reached_ms, struct error *error) {
    struct replay_state *all = mem_zalloc(1, sizeof *all);
    struct backup_manifest *before = mem_dup(manifest, sizeof *manifest);
    enum error_code code = ERROR_NONE;
    all->until_ms = until_ms;
    if (until_parse(manifest->created, &all->backup_ms, &(struct error){0}) != ERROR_NONE) {
        all->backup_ms = 0;
    }
    all->branch = branch;
    all->dir = dir;
    all->manifest = manifest;
    all->only = only;
    all->observer = only != NULL ? only->observer : NULL;
    all->reached_ms = UINT64_MAX;
    all->discards = discards;
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        code = only == NULL || only->shard == i ? open_shard(all, i, error) : code;
        if (!backup_has_shard(manifest, i)) {
            before->shards[i].index = UINT64_MAX - 1; /* no archive file is needed for this shard */
        }
    }
    bool is_search = all->observer != NULL && all->observer->needs_more != NULL;
    if (code == ERROR_NONE) {
        code = is_search ? search_files(all, store, before, error)
                         : read_files(all, store, before, error);
    }
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        struct replayed_shard *shard = &all->shards[i];
        if (shard->machine != NULL && is_search) {
            machine_abandon(shard->machine);
            shard->machine = NULL;
        }
        if (shard->machine != NULL && code == ERROR_NONE) {
            code = finish_shard(all, shard, dir, told, error);
        }
        if (shard->machine != NULL) {
            machine_close(shard->machine);
        }
    }
    derive_manifest_id(manifest, discards);
    set_manifest_time(manifest, until_ms);
    *reached_ms = all->reached_ms;
    mem_free(before);
    mem_free(all);
    return code;
}
