/* Restores one shard into the data directory of a running node, as a staged copy for
 * `invoke-kv cluster recover`. The node uses it only if a confirmed plan says so. */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "base/redact.h"
#include "node/machine/persist/recovery.h"
#include "node/offline/offline.h"
#include "node/offline/owner.h"
#include "node/offline/until.h"
#include "raft/identity.h"

/* An earlier cluster of the same name may have had other shards, and its indexes mean nothing. */
static enum error_code check_origin(const struct backup_manifest *manifest, uint64_t cluster_id,
                                    struct error *error) {
    if (strtoull(manifest->cluster_id, NULL, 16) == cluster_id) {
        return ERROR_NONE;
    }
    return error_set(error, ERROR_MISMATCH,
                     "the backup of %s belongs to cluster ID %s, not %016" PRIx64
                     "; recover with --allow-empty, and then use invoke-kv project restore",
                     manifest->created, manifest->cluster_id, cluster_id);
}

/* An interrupted recovery may have left the only copy of a child's projects in its staged file.
 * Such a copy of an ancestor has no Raft configuration. */
static enum error_code check_replaceable(const char *restored, unsigned shard, const char *data_dir,
                                         struct error *error) {
    char *path = machine_staged_path(data_dir, shard);
    struct machine_state existing = {0};
    struct machine_state state = {0};
    struct error ignored = {0};
    enum error_code code = ERROR_NONE;
    if (machine_peek_state(path, &existing, &ignored) == ERROR_NONE && existing.config_index == 0) {
        code = machine_peek_state(restored, &state, error);
        if (code == ERROR_NONE && state.applied_index < existing.applied_index) {
            code = error_set(error, ERROR_MISMATCH,
                             "%s is newer than the backup, and may be the only copy of its data; "
                             "to use the backup anyway, move that file away",
                             path);
        }
    }
    mem_free(path);
    return code;
}

static enum error_code put_in_place(const char *dir, const char *file, unsigned shard,
                                    bool is_ancestor, const struct config *config,
                                    struct error *error) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", dir, file);
    const struct machine_options options = {
        .path = path, .cluster = config->cluster, .shard = shard};
    const struct owner owner = owner_of(config->data_dir);
    enum error_code code = check_replaceable(path, shard, config->data_dir, error);
    if (code != ERROR_NONE) {
        return code;
    }
    return owner_chown_directory(&owner, path)
               ? machine_stage(&options, is_ancestor, config->data_dir, error)
               : error_set(error, ERROR_IO,
                           "cannot change the owner of %s to the node's user; "
                           "run the command as that user or as root",
                           path);
}

static enum error_code stage(struct source *source, struct replay_slot_filter wanted,
                             const char *dir, const struct config *config, struct error *error) {
    struct backup_manifest *manifest = &source->manifest;
    struct replay_slot_filter found = wanted;
    struct identity identity;
    enum error_code code = identity_read(config->data_dir, &identity, error);
    code = code == ERROR_NONE ? source_fetch(source, &found, dir, error) : code;
    code = code == ERROR_NONE ? check_origin(manifest, identity.cluster_id, error) : code;
    if (code == ERROR_NONE) {
        code = replay(source->store, dir, manifest, source->until_ms, NULL, &found, NULL, stderr,
                      &(uint64_t){0}, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    /* A lower number is an ancestor from before the split, which has the shard's projects too. */
    if (found.shard > wanted.shard) {
        return error_set(error, ERROR_MISMATCH,
                         "slot %u belongs to shard %u in the backup, not to shard %u; choose an "
                         "earlier time with --until",
                         wanted.slot, found.shard, wanted.shard);
    }
    return put_in_place(dir, manifest->shards[found.shard].file, wanted.shard,
                        found.shard != wanted.shard, config, error);
}

int offline_stage(const struct source_request *selection, struct replay_slot_filter wanted,
                  const struct config *config) {
    struct source *source = mem_zalloc(1, sizeof *source);
    struct source_request one_shard = *selection;
    struct error error = {0};
    uint64_t until_ms = UNTIL_LATEST;
    char dir[CONFIG_PATH_SIZE + 32];
    snprintf(dir, sizeof dir, "%s/recovery-%u.download", config->data_dir, wanted.shard);
    one_shard.until = selection->until != NULL ? selection->until : "latest";
    one_shard.is_for_one_shard = true;
    enum error_code code = until_parse(one_shard.until, &until_ms, &error);
    if (code == ERROR_NONE) {
        code = source_open(source, &one_shard, config, until_ms, &error);
    }
    code = code == ERROR_NONE ? stage(source, wanted, dir, config, &error) : code;
    backups_drop_fetched(dir);
    source_close(source);
    mem_free(source);
    if (code != ERROR_NONE) {
        fprintf(stderr, "invoke-kvd: %s\n", redact(error.message).text);
    }
    return code == ERROR_NONE ? 0 : 1;
}
