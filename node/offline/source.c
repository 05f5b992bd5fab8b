#include "node/offline/source.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/cluster/join/restore_file.h"
#include "node/offline/layout.h"
#include "node/offline/shard_check.h"
#include "node/offline/until.h"
#include "os/fs.h"
#include "raft/identity.h"

bool source_is_single_backup(const char *place) {
    char path[PATH_MAX];
    struct stat there;
    int length = snprintf(path, sizeof path, "%s/backups", place);
    return !store_is_url(place) && (stat(place, &there) != 0 || S_ISDIR(there.st_mode)) &&
           (length < 0 || (size_t)length >= sizeof path || access(path, F_OK) != 0);
}

/* --- choosing the history --------------------------------------------------------------------- */

/* The data directory may be missing, or belong to another user. */
static void find_own_history(const struct source_request *selection, const struct config *config,
                             char history[BACKUPS_CLUSTER_DIR_SIZE],
                             char origin[ORIGIN_TEXT_SIZE]) {
    struct identity identity;
    struct error ignored;
    if (config->data_dir[0] != '\0' &&
        identity_read(config->data_dir, &identity, &ignored) == ERROR_NONE) {
        snprintf(history, BACKUPS_CLUSTER_DIR_SIZE, "%s-%016" PRIx64, identity.cluster,
                 identity.cluster_id);
        restore_origin_load(config->data_dir, identity.cluster_id, origin);
    }
    if (selection->own_history != NULL && strcmp(selection->own_history, history) != 0) {
        snprintf(history, BACKUPS_CLUSTER_DIR_SIZE, "%s", selection->own_history);
        origin[0] = '\0';
    }
}

static enum error_code choose_history(struct source *source, const struct source_request *selection,
                                      const struct config *config, struct error *error) {
    struct lineage *lineage = &source->lineage;
    char own[BACKUPS_CLUSTER_DIR_SIZE] = "";
    char origin[ORIGIN_TEXT_SIZE] = "";
    if (selection->is_for_one_shard) {
        find_own_history(selection, config, own, origin);
    }
    if (selection->own_history != NULL && lineage_name(slice_of(own)).size == 0) {
        return error_set(error, ERROR_INVALID, "--own-history takes NAME-ID");
    }
    const struct lineage_request request = {
        .selected = selection->cluster != NULL ? selection->cluster : "",
        .name = config->cluster,
        .own = own,
        .own_origin = origin,
        .until_ms = source->until_ms};
    enum error_code code =
        lineage_choose(source->store, &source->backups, &request, lineage, error);
    lineage_print_choices(lineage, "invoke-kvd", stderr);
    if (lineage->n_steps == 0 || selection->cluster != NULL ||
        strcmp(lineage->steps[0].history, own) == 0) {
        return code;
    }
    if (strcmp(lineage->name, config->cluster) != 0) {
        fprintf(stderr, "invoke-kvd: the target has backups of cluster %s only; using those\n",
                lineage->name);
    } else if (own[0] != '\0') {
        fprintf(stderr, "invoke-kvd: the target has no backups of %s; using those of %s\n", own,
                lineage->steps[0].history);
    }
    return code;
}

const struct origin *source_branch(const struct source *source) {
    return source->lineage.steps[source->step].branch;
}

/* --- choosing the backup ---------------------------------------------------------------------- */

static bool is_in_step(const struct source *source, const struct backups_entry *entry) {
    return slice_equal(backups_history_of(entry),
                       slice_of(source->lineage.steps[source->step].history));
}

static bool needs_verified(const struct source *source) {
    bool found = false;
    for (size_t i = 0; i < source->backups.n && source->prefers_verified && !found; i++) {
        const struct backups_entry *entry = &source->backups.entries[i];
        found = entry->restore_verified && is_in_step(source, entry);
    }
    return found;
}

static enum error_code refuse(const struct source *source, uint64_t oldest_ms,
                              struct error *error) {
    char text[UNTIL_TEXT_SIZE];
    const char *advice = "";
    for (size_t i = 0; i < source->backups.n && source->lineage.n_steps > 0; i++) {
        struct slice history = backups_history_of(&source->backups.entries[i]);
        if (slice_equal(lineage_name(history), slice_of(source->lineage.name)) &&
            !slice_equal(history, slice_of(source->lineage.steps[0].history))) {
            advice = "; to use another history of that name, find it with invoke-kv backup --list "
                     "and pass --cluster NAME-ID";
        }
    }
    until_format(text, oldest_ms);
    return oldest_ms == UINT64_MAX
               ? error_set(error, ERROR_MISSING, "the target has no usable backup of cluster %s%s",
                           source->lineage.name, advice)
               : error_set(error, ERROR_MISSING,
                           "the oldest backup of cluster %s is from %s: earlier times cannot be "
                           "restored%s",
                           source->lineage.name, text, advice);
}

/* Looks for the newest suitable backup before source->at in the current history. Lowers *oldest_ms
 * to the time of each backup that is too new. */
static enum error_code choose_in_step(struct source *source, uint64_t *oldest_ms, bool *found,
                                      struct error *error) {
    const bool is_verified_only = needs_verified(source);
    while (source->at > 0 && !*found) {
        const struct backups_entry *entry = &source->backups.entries[--source->at];
        bool is_eligible = entry->partial     ? source->accepts_partial
                           : is_verified_only ? entry->restore_verified
                                              : entry->is_complete;
        if (!is_in_step(source, entry)) {
            continue;
        }
        if (!is_eligible) {
            if (entry->partial) {
                fprintf(stderr,
                        "invoke-kvd: skipping the partial backup %s; use invoke-kv project restore "
                        "for its projects\n",
                        entry->path);
            }
            continue;
        }
        enum error_code code =
            backups_read_manifest(source->store, entry->path, &source->manifest, error);
        if (code == ERROR_CORRUPT) {
            fprintf(stderr, "invoke-kvd: %s; trying the previous backup\n", error->message);
        } else if (code != ERROR_NONE) {
            return code;
        } else if (lineage_includes(&source->lineage.steps[source->step], &source->manifest)) {
            *oldest_ms = backup_newest_wall_ms(&source->manifest);
            *found = *oldest_ms <= source->until_ms;
        }
    }
    return ERROR_NONE;
}

/* Chooses the newest suitable backup that precedes the current one in the lineage. */
static enum error_code choose(struct source *source, struct error *error) {
    uint64_t oldest_ms = UINT64_MAX;
    bool found = false;
    for (; source->step < source->lineage.n_steps; source->step++) {
        enum error_code code = choose_in_step(source, &oldest_ms, &found, error);
        if (found && source->backups.entries[source->at].corruption_found_s != 0) {
            fprintf(stderr,
                    "invoke-kvd: %s is marked as corrupt; it is used only if the files that "
                    "this restore needs match their checksums\n",
                    source->backups.entries[source->at].path);
        }
        if (found && source->step > 0) {
            fprintf(stderr, "invoke-kvd: using a backup of %s, from which %s was restored\n",
                    source->lineage.steps[source->step].history, source->lineage.steps[0].history);
        }
        if (found || code != ERROR_NONE) {
            return code;
        }
        source->at = source->backups.n;
    }
    return refuse(source, oldest_ms, error);
}

enum error_code source_go_back(struct source *source, uint64_t time_ms, struct error *error) {
    struct source *older = mem_dup(source, sizeof *source);
    enum error_code code = ERROR_NONE;
    for (bool found = true; found && backup_newest_wall_ms(&source->manifest) > time_ms;) {
        found = false;
        code = choose_in_step(older, &(uint64_t){0}, &found, error);
        if (found) {
            *source = *older;
        }
    }
    mem_free(older);
    return code;
}

enum error_code source_check_single(const struct source_request *selection,
                                    const struct backup_manifest *manifest, struct error *error) {
    const char *selected = selection->cluster;
    char history[BACKUPS_CLUSTER_DIR_SIZE];
    backups_cluster_dir_name(manifest, history);
    if (selected == NULL || strcmp(selected, manifest->cluster) == 0 ||
        strcmp(selected, history) == 0) {
        return ERROR_NONE;
    }
    return error_set(
        error, ERROR_MISSING,
        "the backup belongs to %s, not to %s: choose another backup, or omit --cluster", history,
        selected);
}

/* Lists the target itself as the only backup, if it is one. Its path and history are empty. */
static enum error_code find_single(struct source *source, struct error *error) {
    enum error_code code = backups_read_manifest(source->store, "", &source->manifest, error);
    if (code == ERROR_NONE) {
        source->is_single = true;
        source->backups.entries = mem_zalloc(1, sizeof *source->backups.entries);
        source->backups.entries[0].is_complete = true;
        source->backups.n = 1;
        source->lineage.steps = mem_zalloc(1, sizeof *source->lineage.steps);
        source->lineage.n_steps = 1;
        memcpy(source->lineage.name, source->manifest.cluster, sizeof source->lineage.name);
    }
    return code == ERROR_MISSING ? ERROR_NONE : code;
}

enum error_code source_open(struct source *source, const struct source_request *selection,
                            const struct config *config, uint64_t until_ms, struct error *error) {
    memset(source, 0, sizeof *source);
    source->until_ms = until_ms;
    source->discards = selection->discards;
    source->accepts_partial = selection->is_for_one_shard;
    source->prefers_verified = selection->until == NULL;
    enum error_code code = store_open(selection->place, &source->store, error);
    code = code == ERROR_NONE ? backups_list(source->store, NULL, &source->backups, error) : code;
    code = code == ERROR_NONE ? choose_history(source, selection, config, error) : code;
    if (code == ERROR_NONE && source->backups.n == 0 && selection->is_for_one_shard) {
        code = find_single(source, error);
        code = source->is_single ? source_check_single(selection, &source->manifest, error) : code;
    }
    source->at = source->backups.n;
    return code == ERROR_NONE ? choose(source, error) : code;
}

void source_close(struct source *source) {
    lineage_free(&source->lineage);
    backups_free(&source->backups);
    store_close(source->store);
    source->store = NULL;
}

/* --- fetching --------------------------------------------------------------------------------- */

static enum error_code fetch_shard(const struct source *source, const struct backup_shard *shard,
                                   const char *dir, struct error *error) {
    return backups_fetch_shard(source->store, source->backups.entries[source->at].path, dir, shard,
                               error);
}

static enum error_code fetch_all(const struct source *source, const char *dir,
                                 struct error *error) {
    const struct backup_manifest *manifest = &source->manifest;
    struct layout layout;
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        code = fetch_shard(source, &manifest->shards[i], dir, error);
        if (code == ERROR_NONE) {
            /* The restore recounts the shards that it needs, after any replay. */
            code =
                shard_check(dir, manifest->cluster, manifest, i, SHARD_CHECK_METADATA, NULL, error);
        }
    }
    return code == ERROR_NONE ? layout_read(dir, manifest, &layout, error) : code;
}

static enum error_code find_owner(const struct backup_manifest *manifest,
                                  const struct layout *layout, struct replay_slot_filter *only,
                                  struct error *error) {
    only->shard = layout->owners[only->slot];
    return backup_has_shard(manifest, only->shard)
               ? ERROR_NONE
               : error_set(error, ERROR_MISSING, "the partial backup of %s lacks shard %u",
                           manifest->created, only->shard);
}

/* The last shard's metadata database identifies the slot's owner, so its data files are not
 * needed. */
static enum error_code fetch_slot_owner(const struct source *source,
                                        struct replay_slot_filter *only, const char *dir,
                                        struct error *error) {
    const struct backup_manifest *manifest = &source->manifest;
    unsigned last = layout_last_shard(manifest);
    struct backup_shard database = manifest->shards[last];
    struct layout layout;
    database.parts_sha256[0] = '\0';
    database.parts_size = 0;
    enum error_code code = fetch_shard(source, &database, dir, error);
    code = code == ERROR_NONE ? layout_read_for(dir, manifest, last, &layout, error) : code;
    code = code == ERROR_NONE ? find_owner(manifest, &layout, only, error) : code;
    if (code != ERROR_NONE) {
        return code;
    }
    if (only->shard == last && !backup_has_parts(&manifest->shards[last])) {
        return ERROR_NONE;
    }
    if (only->shard == last) { /* it is fetched again, with its data files */
        char path[PATH_MAX];
        snprintf(path, sizeof path, "%s/%s", dir, database.file);
        (void)fs_unlink(path);
    }
    code = fetch_shard(source, &manifest->shards[only->shard], dir, error);
    code = code == ERROR_NONE ? layout_read_for(dir, manifest, only->shard, &layout, error) : code;
    /* Only this shard may know that it gave the slot to a child that the backup lacks. */
    return code == ERROR_NONE ? find_owner(manifest, &layout, only, error) : code;
}

static enum error_code fetch(const struct source *source, struct replay_slot_filter *only,
                             const char *dir, struct error *error) {
    backups_drop_fetched(dir);
    if (mkdir(dir, 0700) != 0) {
        return error_set_errno(error, errno, "cannot create %s", dir);
    }
    if (only == NULL) {
        return fetch_all(source, dir, error);
    }
    enum error_code code = fetch_slot_owner(source, only, dir, error);
    return code == ERROR_NONE ? shard_check(dir, source->manifest.cluster, &source->manifest,
                                            only->shard, SHARD_CHECK_RECOUNT, NULL, error)
                              : code;
}

enum error_code source_fetch(struct source *source, struct replay_slot_filter *only,
                             const char *dir, struct error *error) {
    enum error_code code = fetch(source, only, dir, error);
    while (!source->is_single && (code == ERROR_CORRUPT || code == ERROR_MISSING)) {
        fprintf(stderr, "invoke-kvd: %s; trying the previous backup\n", error->message);
        code = choose(source, error);
        if (code != ERROR_NONE) {
            return code;
        }
        code = fetch(source, only, dir, error);
    }
    return code;
}
