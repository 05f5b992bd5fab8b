#include "node/offline/source.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/offline/layout.h"
#include "node/offline/shard_check.h"
#include "node/offline/until.h"
#include "os/fs.h"

bool source_is_single_backup(const char *place) {
    char path[PATH_MAX];
    struct stat there;
    int length = snprintf(path, sizeof path, "%s/backups", place);
    return !store_is_url(place) && (stat(place, &there) != 0 || S_ISDIR(there.st_mode)) &&
           (length < 0 || (size_t)length >= sizeof path || access(path, F_OK) != 0);
}

/* The wall time of the newest entry in any shard. */
static uint64_t newest_entry_wall_ms(const struct backup_manifest *manifest) {
    uint64_t clock_ms = 0;
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        uint64_t own_ms = backup_wall_ms(&manifest->shards[i]);
        clock_ms = own_ms > clock_ms ? own_ms : clock_ms;
    }
    return clock_ms;
}

/* Returns the cluster's name without its ID, which a restore changes. The name is empty for an
 * unfinished backup. */
static struct slice name_of(const struct backups_entry *entry) {
    enum { ID = 1 + 16 };
    struct slice cluster;
    int64_t begun_s;
    bool good = (entry->is_complete || entry->partial) &&
                backups_parse_path(entry->path, &cluster, &begun_s) && cluster.size > ID &&
                cluster.data[cluster.size - ID] == '-';
    return good ? slice_make(cluster.data, cluster.size - ID) : slice_of("");
}

static bool is_candidate(const struct source *source, const struct backups_entry *entry) {
    bool is_eligible = entry->partial ? source->accepts_partial
                                      : entry->restore_verified || !source->needs_verified;
    return source->is_single ||
           (is_eligible && slice_equal(name_of(entry), slice_of(source->cluster)));
}

/* --- choosing the cluster --------------------------------------------------------------------- */

static bool has_cluster_backup(const struct source *source, struct slice name) {
    bool found = false;
    for (size_t i = 0; i < source->backups.n && !found; i++) {
        found = name.size > 0 && slice_equal(name_of(&source->backups.entries[i]), name);
    }
    return found;
}

/* Lists the distinct cluster names, and returns their number. */
static unsigned list_names(const struct source *source, struct buffer *names) {
    enum { SHOWN = 10 };
    unsigned n = 0;
    for (size_t i = 0; i < source->backups.n; i++) {
        struct slice name = name_of(&source->backups.entries[i]);
        bool is_new = name.size > 0;
        for (size_t k = 0; k < i && is_new; k++) {
            is_new = !slice_equal(name_of(&source->backups.entries[k]), name);
        }
        n += is_new;
        if (is_new && n <= SHOWN) {
            buffer_printf(names, "%s%.*s", n > 1 ? ", " : "", (int)name.size,
                          (const char *)name.data);
        }
    }
    if (n > SHOWN) {
        buffer_printf(names, " and %u more", n - SHOWN);
    }
    buffer_put_u8(names, '\0');
    return n;
}

static enum error_code choose_cluster(struct source *source, const char *wished, const char *own,
                                      struct error *error) {
    struct buffer names = {0};
    enum error_code code = ERROR_NONE;
    const char *cluster = wished != NULL ? wished : own;
    unsigned n = list_names(source, &names);
    if (wished == NULL && n == 1 && !has_cluster_backup(source, slice_of(own))) {
        cluster = (const char *)names.data;
        fprintf(stderr, "invoke-kvd: the target has backups of cluster %s only; using those\n",
                cluster);
    } else if (n > 0 && !has_cluster_backup(source, slice_of(cluster))) {
        code = error_set(
            error, ERROR_MISSING,
            "the target has no backup of cluster %s, only of %s: choose one with --cluster NAME",
            cluster, (const char *)names.data);
    }
    snprintf(source->cluster, sizeof source->cluster, "%s", cluster);
    buffer_free(&names);
    return code;
}

/* --- choosing the backup ---------------------------------------------------------------------- */

static enum error_code refuse(const struct source *source, uint64_t oldest_ms,
                              struct error *error) {
    char text[UNTIL_TEXT_SIZE];
    until_format(text, oldest_ms);
    return oldest_ms == UINT64_MAX
               ? error_set(error, ERROR_MISSING, "the target has no usable backup of cluster %s",
                           source->cluster)
               : error_set(
                     error, ERROR_MISSING,
                     "the oldest backup of cluster %s is from %s: earlier times cannot be restored",
                     source->cluster, text);
}

/* Chooses the newest suitable backup before source->at. */
static enum error_code choose(struct source *source, struct error *error) {
    uint64_t oldest_ms = UINT64_MAX;
    while (source->at > 0) {
        const struct backups_entry *entry = &source->backups.entries[--source->at];
        if (!is_candidate(source, entry)) {
            if (entry->partial && slice_equal(name_of(entry), slice_of(source->cluster))) {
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
            continue;
        }
        oldest_ms = code == ERROR_NONE ? newest_entry_wall_ms(&source->manifest) : 0;
        if (code != ERROR_NONE || oldest_ms <= source->until_ms) {
            if (entry->corruption_found_s != 0) {
                fprintf(stderr,
                        "invoke-kvd: %s is marked as corrupt; it is used only if the files that "
                        "this restore needs match their checksums\n",
                        entry->path);
            }
            return code;
        }
    }
    return refuse(source, oldest_ms, error);
}

/* Lists the target itself as the only backup, if it is one. */
static enum error_code find_single(struct source *source, struct error *error) {
    enum error_code code = backups_read_manifest(source->store, "", &source->manifest, error);
    if (code == ERROR_NONE) {
        source->is_single = true;
        source->backups.entries = mem_zalloc(1, sizeof *source->backups.entries);
        source->backups.n = 1;
        memcpy(source->cluster, source->manifest.cluster, sizeof source->cluster);
    }
    return code == ERROR_MISSING ? ERROR_NONE : code;
}

enum error_code source_open(struct source *source, const struct source_request *selection,
                            const char *own, uint64_t until_ms, struct error *error) {
    memset(source, 0, sizeof *source);
    source->until_ms = until_ms;
    source->discards = selection->discards;
    enum error_code code = store_open(selection->place, &source->store, error);
    code = code == ERROR_NONE ? backups_list(source->store, NULL, &source->backups, error) : code;
    code = code == ERROR_NONE ? choose_cluster(source, selection->cluster, own, error) : code;
    source->accepts_partial = selection->accepts_partial;
    if (code == ERROR_NONE && source->backups.n == 0 && selection->accepts_partial) {
        code = find_single(source, error);
    }
    source->at = source->backups.n;
    for (size_t i = 0; i < source->backups.n && selection->until == NULL; i++) {
        const struct backups_entry *entry = &source->backups.entries[i];
        source->needs_verified =
            source->needs_verified || (entry->restore_verified && is_candidate(source, entry));
    }
    return code == ERROR_NONE ? choose(source, error) : code;
}

void source_close(struct source *source) {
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
