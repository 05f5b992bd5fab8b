#include "node/offline/offline.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "backup/format/backup.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/plural.h"
#include "base/prng.h"
#include "base/redact.h"
#include "node/cluster/join/initial_members.h"
#include "node/cluster/join/restore_file.h"
#include "node/cluster/upgrade/timer_file.h"
#include "node/lsm/lsm.h"
#include "node/machine/machine.h"
#include "node/offline/log_tool.h"
#include "node/offline/replay.h"
#include "node/offline/reshard.h"
#include "node/offline/shard_check.h"
#include "node/offline/summary.h"
#include "node/offline/survivor.h"
#include "node/offline/until.h"
#include "node/process/release.h"
#include "os/clock.h"
#include "os/files.h"
#include "raft/core/group.h"
#include "raft/core/rescue.h"

enum {
    PATH_SIZE = CONFIG_PATH_SIZE + 128,
    EXIT_OK = 0,
    EXIT_FAILED = 1,
    EXIT_CORRUPT = 2,
    CACHE_BYTES = 16 << 20
};

static int refuse(const struct error *error) {
    fprintf(stderr, "invoke-kvd: %s\n", redact(error->message).text);
    return EXIT_FAILED;
}

static void path_of(char path[PATH_SIZE], const char *dir, const char *name) {
    snprintf(path, PATH_SIZE, "%s/%s", dir, name);
}

/* --- restore ---------------------------------------------------------------------------------- */

static enum error_code check_shard(const char *backup_dir, const struct backup_manifest *manifest,
                                   unsigned shard, struct restore_floor *floor,
                                   struct error *error) {
    struct machine_state state;
    enum error_code code = backup_check_file(backup_dir, &manifest->shards[shard], error);
    if (code == ERROR_NONE) {
        code = shard_check(backup_dir, manifest->cluster, manifest, shard, SHARD_CHECK_RECOUNT,
                           &state, error);
    }
    if (code == ERROR_NONE) {
        restore_floor_add(floor, &state);
    }
    return code;
}

int offline_verify_partial(const char *dir) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    struct restore_floor floor = {0};
    struct error error = {0};
    enum error_code code = backup_read_manifest(dir, manifest, &error);
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        bool is_present = backup_has_shard(manifest, i);
        code = is_present ? check_shard(dir, manifest, i, &floor, &error) : code;
        if (code == ERROR_NONE) {
            printf("shard %u: %s\n", i, is_present ? "OK" : "not in this partial backup");
        }
    }
    mem_free(manifest);
    if (code != ERROR_NONE) {
        (void)refuse(&error);
    }
    return code == ERROR_NONE ? EXIT_OK : code == ERROR_CORRUPT ? EXIT_CORRUPT : EXIT_FAILED;
}

/* With `replicas`, a node starts with only the shards that are placed on it. */
static struct shard_set initial_local_shards(const struct config *config) {
    struct shard_set share = {0};
    for (unsigned i = 0; i < config->shards; i++) {
        bool is_held;
        payload_unref(initial_members_placed(config, i, &is_held));
        if (is_held) {
            shard_set_add(&share, i);
        }
    }
    return share;
}

static enum error_code check_backup(const char *backup_dir, const struct config *config,
                                    const struct backup_manifest *manifest, struct layout *layout,
                                    struct restore_floor *floor, struct error *error) {
    if (manifest->is_partial) {
        return error_set(error, ERROR_INVALID,
                         "%s is a partial backup: restore the cluster from a complete backup, then "
                         "use invoke-kv project restore for the projects in this one",
                         backup_dir);
    }
    enum error_code code = layout_read(backup_dir, manifest, layout, error);
    const struct shard_set needed =
        code == ERROR_NONE ? reshard_sources(initial_local_shards(config), config->shards, layout)
                           : (struct shard_set){0};
    SHARD_SET_EACH (i, &needed) {
        code = code == ERROR_NONE ? check_shard(backup_dir, manifest, i, floor, error) : code;
    }
    /* The base must also exceed the shards that only other nodes hold. */
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        uint64_t index = manifest->shards[i].index;
        floor->index = index > floor->index ? index : floor->index;
    }
    code = code == ERROR_NONE ? restore_floor_check(*floor, error) : code;
    /* Unlike a database, the manifest records which release wrote it. */
    return code == ERROR_VERSION && manifest->release[0] != '\0'
               ? error_wrap(error, "the backup was made with release %s", manifest->release)
               : code;
}

static enum error_code copy_parts(const char *backup_dir, const struct config *config,
                                  const struct backup_shard *described, struct error *error) {
    struct backup_parts parts;
    enum error_code code = backup_read_parts(backup_dir, described, &parts, error);
    for (size_t i = 0; i < parts.n && code == ERROR_NONE; i++) {
        char from[PATH_SIZE];
        char to[PATH_SIZE];
        path_of(from, backup_dir, parts.items[i].file);
        path_of(to, config->data_dir, parts.items[i].file);
        code = files_copy(from, to, error);
    }
    backup_parts_free(&parts);
    return code;
}

/* Each shard begins with the configuration of the new cluster, as of its last entry. */
static enum error_code install_shard(const char *backup_dir, bool moves,
                                     const struct config *config,
                                     const struct backup_shard *described, unsigned shard,
                                     struct error *error) {
    bool is_held;
    struct payload *members = initial_members_placed(config, shard, &is_held);
    char from[PATH_SIZE];
    char unfinished[PATH_SIZE];
    char path[PATH_SIZE];
    path_of(from, backup_dir, described->file);
    snprintf(path, sizeof path, "%s/shard-%u.db", config->data_dir, shard);
    int length = snprintf(unfinished, sizeof unfinished, "%s.restored", path);
    ASSERT(length > 0 && (size_t)length < sizeof unfinished);
    struct machine_options options = {.path = unfinished,
                                      .cluster = config->cluster,
                                      .shard = shard,
                                      .filter_bytes = CACHE_BYTES,
                                      .level_max = release_level()};
    enum error_code code = moves ? lsm_move_files(from, path, error)
                                 : copy_parts(backup_dir, config, described, error);
    if (code == ERROR_NONE) {
        code = moves ? files_rename(from, unfinished, error) : files_copy(from, unfinished, error);
    }
    code =
        code == ERROR_NONE ? machine_set_identity(&options, payload_slice(members), error) : code;
    payload_unref(members);
    code = code == ERROR_NONE ? files_rename(unfinished, path, error) : code;
    return code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
}

/* The backup has passed its check, so a failure here must not mark it as corrupt. */
static enum error_code verify_installed_shard(const struct config *config,
                                              const struct backup_manifest *manifest,
                                              unsigned shard, struct error *error) {
    struct error found = {0};
    if (shard_check(config->data_dir, config->cluster, manifest, shard, SHARD_CHECK_RESTORED, NULL,
                    &found) == ERROR_NONE) {
        return ERROR_NONE;
    }
    return error_set(error, ERROR_IO, "the restored copy of shard %u failed verification: %s",
                     shard, found.message);
}

/* Nodes that differ in backup, members or --versions-above get different ids and refuse each other.
 */
static uint64_t provisional_id(const struct backup_manifest *manifest, const struct config *config,
                               struct restore_floor floor) {
    bool is_held;
    struct payload *members = initial_members_placed(config, 0, &is_held);
    struct prng prng;
    uint64_t id = floor.index;
    for (const char *at = manifest->id; *at != '\0'; at++) {
        prng_seed(&prng, id ^ (uint8_t)*at);
        id = prng_next(&prng);
    }
    for (size_t i = 0; i < members->size; i++) {
        prng_seed(&prng, id ^ members->data[i]);
        id = prng_next(&prng);
    }
    payload_unref(members);
    return id != 0 ? id : 1;
}

/* The nodes choose their base index together when they first start: see
 * node/cluster/join/restore.c. */
static enum error_code mark_restoring(const struct config *config,
                                      const struct backup_manifest *manifest,
                                      struct restore_floor floor, struct identity *identity,
                                      struct error *error) {
    struct restore_record record = {.provisional_id = provisional_id(manifest, config, floor),
                                    .floor = floor};
    unsigned order[LIMIT_NODES];
    record.poll.n_voters = initial_members_order(config, order);
    for (unsigned i = 0; i < record.poll.n_voters; i++) {
        record.poll.voters[i].id = config->nodes[order[i]].id;
    }
    enum error_code code = restore_file_save(config->data_dir, &record, error);
    return code == ERROR_NONE ? identity_join(config->data_dir, identity, record.provisional_id,
                                              IDENTITY_RESTORING, error)
                              : code;
}

static enum error_code init_raft_logs(const struct config *config,
                                      const struct backup_manifest *manifest,
                                      struct identity *identity, struct error *error) {
    struct log_tool tool;
    enum error_code code = log_tool_open(&tool, config, identity, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct shard_set share = initial_local_shards(config);
    SHARD_SET_EACH (i, &share) {
        rescue_reconcile(tool.log, i, manifest->shards[i].index, manifest->shards[i].term);
    }
    log_tool_sync(&tool);
    log_tool_close(&tool);
    return ERROR_NONE;
}

/* Locks the data directory, which must not belong to a node yet. */
static enum error_code lock_empty_data_dir(const struct config *config, int *lock,
                                           struct error *error) {
    struct identity identity;
    struct error none = {0};
    enum error_code code = config_check_data_dir(config, error);
    code = code == ERROR_NONE ? identity_lock(config->data_dir, lock, error) : code;
    if (code == ERROR_NONE && identity_read(config->data_dir, &identity, &none) == ERROR_NONE) {
        code = error_set(error, ERROR_INVALID,
                         "%s belongs to node %" PRIu64
                         " of cluster %s: restore requires an empty directory; move this one away",
                         config->data_dir, identity.node_id, identity.cluster);
    }
    if (code == ERROR_NONE && files_exists(config->data_dir, "/identity")) {
        *error = none; /* The file is unreadable, but the directory still belongs to a node. */
        return none.code;
    }
    return code == ERROR_NONE ? restore_mark_incomplete(config->data_dir, error) : code;
}

/* With `moves`, the backup's files are moved instead of copied. */
static enum error_code restore(const char *backup_dir, bool moves, const struct config *config,
                               const struct backup_manifest *manifest, struct restore_floor floor,
                               struct error *error) {
    struct identity identity;
    enum error_code code = identity_open(config->data_dir, config->cluster, config->node_id,
                                         config->shards, &identity, error);
    const struct shard_set share = initial_local_shards(config);
    SHARD_SET_EACH (i, &share) {
        code = code == ERROR_NONE
                   ? install_shard(backup_dir, moves, config, &manifest->shards[i], i, error)
                   : code;
        code = code == ERROR_NONE ? verify_installed_shard(config, manifest, i, error) : code;
        if (code == ERROR_NONE) {
            printf("shard %u: %s as of entry %" PRIu64 "\n", i,
                   COUNTED(manifest->shards[i].keys, "key"), manifest->shards[i].index);
        }
    }
    code = code == ERROR_NONE ? init_raft_logs(config, manifest, &identity, error) : code;
    code = code == ERROR_NONE ? mark_restoring(config, manifest, floor, &identity, error) : code;
    code = code == ERROR_NONE ? identity_increment_boot(config->data_dir, &identity, error) : code;
    /* The new cluster has no earlier release to roll back to. */
    const struct upgrade_timer word = {.known_ms = UPGRADE_FOREVER,
                                       .after_ms = UPGRADE_DEFAULT_AFTER_MS};
    return code == ERROR_NONE
               ? upgrade_timer_save(config->data_dir, identity.boot, release_level(), &word, error)
               : code;
}

static enum error_code restore_resharded(const char *backup_dir, const struct config *config,
                                         struct backup_manifest *manifest,
                                         const struct layout *layout, struct restore_floor floor,
                                         struct error *error) {
    char dir[CONFIG_PATH_SIZE + 16];
    snprintf(dir, sizeof dir, "%s/resharding", config->data_dir);
    printf("distributing the projects of %s over %s\n", COUNTED(manifest->n_shards, "shard"),
           COUNTED(config->shards, "shard"));
    backups_drop_fetched(dir); /* left by an interrupted restore */
    enum error_code code = reshard(backup_dir, manifest, layout, dir, initial_local_shards(config),
                                   config->shards, error);
    code = code == ERROR_NONE ? restore(dir, true, config, manifest, floor, error) : code;
    backups_drop_fetched(dir);
    return code;
}

/* Fetches a backup from the target into `dir` and `manifest`, and replays it to the requested
 * time. */
static enum error_code fetch_and_replay_backup(const struct source_request *selection,
                                               const struct config *config, const char *dir,
                                               struct backup_manifest *manifest,
                                               uint64_t *reached_ms, int *lock,
                                               struct error *error) {
    const char *until = selection->until;
    struct source *source = mem_zalloc(1, sizeof *source);
    uint64_t until_ms = UNTIL_LATEST;
    enum error_code code = until != NULL ? until_parse(until, &until_ms, error) : ERROR_NONE;
    code = code == ERROR_NONE ? source_open(source, selection, config, until_ms, error) : code;
    code = code == ERROR_NONE ? lock_empty_data_dir(config, lock, error) : code;
    code = code == ERROR_NONE ? source_fetch(source, NULL, dir, error) : code;
    if (code == ERROR_NONE && until != NULL) {
        code = replay(source->store, dir, &source->manifest, until_ms, source_branch(source), NULL,
                      source->discards, stdout, reached_ms, error);
    }
    *manifest = source->manifest;
    source_close(source);
    mem_free(source);
    return code;
}

static struct origin origin_of_backup(const struct backup_manifest *manifest) {
    struct origin origin = {.restored_ms = clock_wall_ms(), .n_shards = manifest->n_shards};
    origin_set_parent(&origin, strtoull(manifest->cluster_id, NULL, 16), manifest->origin);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        origin.indexes[i] = manifest->shards[i].index;
    }
    return origin;
}

static enum error_code save_origin(const struct config *config, const struct origin *origin,
                                   struct error *error) {
    struct identity identity;
    enum error_code code = identity_read(config->data_dir, &identity, error);
    return code == ERROR_NONE
               ? restore_origin_save(config->data_dir, identity.cluster_id, origin, error)
               : code;
}

int offline_restore(const struct source_request *selection, uint64_t versions_above,
                    const struct config *config) {
    struct restore_floor floor = {.index = versions_above};
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    struct error error = {0};
    struct layout layout = {0};
    char scratch[CONFIG_PATH_SIZE + 16];
    uint64_t reached_ms = 0;
    int lock = -1;
    bool is_backup = selection->until == NULL && source_is_single_backup(selection->place);
    const char *dir = is_backup ? selection->place : scratch;
    snprintf(scratch, sizeof scratch, "%s/restoring", config->data_dir);
    enum error_code code = is_backup ? backup_read_manifest(dir, manifest, &error)
                                     : fetch_and_replay_backup(selection, config, scratch, manifest,
                                                               &reached_ms, &lock, &error);
    if (code == ERROR_NONE && is_backup) {
        code = source_check_single(selection, manifest, &error);
    }
    code = code == ERROR_NONE ? check_backup(dir, config, manifest, &layout, &floor, &error) : code;
    code = code == ERROR_NONE && lock < 0 ? lock_empty_data_dir(config, &lock, &error) : code;
    if (code == ERROR_NONE) {
        uint64_t n_keys = 0;
        for (unsigned i = 0; i < manifest->n_shards; i++) {
            n_keys += manifest->shards[i].keys;
        }
        summary_print(stdout, manifest, NULL, reached_ms, n_keys);
        const struct origin origin = origin_of_backup(manifest); /* resharding changes it */
        code = manifest->n_shards == config->shards && !layout.knows_splits
                   ? restore(dir, !is_backup, config, manifest, floor, &error)
                   : restore_resharded(dir, config, manifest, &layout, floor, &error);
        code = code == ERROR_NONE ? save_origin(config, &origin, &error) : code;
    }
    if (!is_backup && lock >= 0) {
        backups_drop_fetched(scratch);
    }
    if (code == ERROR_NONE) {
        code = restore_clear_incomplete(config->data_dir, &error);
    } else if (lock >= 0 && !files_exists(config->data_dir, "/identity")) {
        /* The restore was refused before it had put anything in place. */
        (void)restore_clear_incomplete(config->data_dir, NULL);
    }
    if (lock >= 0) {
        close(lock);
    }
    if (code == ERROR_NONE) {
        printf("restored node %u of cluster %s from the backup of %s: %s\n", config->node_id,
               config->cluster, manifest->created,
               config->n_nodes > 1
                   ? "restore the other nodes from the same backup, then start all nodes"
                   : "the data directory is ready");
    }
    mem_free(manifest);
    if (code != ERROR_NONE) {
        (void)refuse(&error);
    }
    return code == ERROR_NONE ? EXIT_OK : code == ERROR_CORRUPT ? EXIT_CORRUPT : EXIT_FAILED;
}

/* --- recover ---------------------------------------------------------------------------------- */

static enum error_code assign_new_cluster_id(const struct survivor *survivor,
                                             struct identity *identity, struct error *error) {
    const char *dir = survivor->config->data_dir;
    struct origin origin = {.restored_ms = clock_wall_ms(),
                            .n_shards = log_groups(survivor->tool->log)};
    char parent_origin[ORIGIN_TEXT_SIZE];
    restore_origin_load(dir, identity->cluster_id, parent_origin);
    origin_set_parent(&origin, identity->cluster_id, parent_origin);
    for (unsigned i = 0; i < origin.n_shards; i++) {
        origin.indexes[i] = log_state(survivor->tool->log, i).last;
    }
    uint64_t cluster_id = 0;
    if (getrandom(&cluster_id, sizeof cluster_id, 0) != sizeof cluster_id) {
        return error_set_errno(error, errno, "cannot get random bytes");
    }
    cluster_id |= 1;
    while (origin_shares_tag(&origin, cluster_id)) {
        cluster_id += 2;
    }
    enum error_code code = restore_origin_save(dir, cluster_id, &origin, error);
    return code == ERROR_NONE ? identity_join(dir, identity, cluster_id, IDENTITY_MEMBER, error)
                              : code;
}

/* The only voter needs no agreement on the base index. */
static enum error_code become_sole_voter(const struct survivor *survivor,
                                         struct restore_floor floor, struct error *error) {
    const struct config *config = survivor->config;
    char address[CONFIG_HOST_SIZE + 8];
    uint64_t wall_ms = clock_wall_ms();
    uint64_t base = restore_base(floor, wall_ms);
    if (!restore_clock_is_plausible(floor, wall_ms)) {
        fputs("invoke-kvd: " RESTORE_CLOCK_WARNING "\n", stderr);
    }
    const struct config_node *self = config_find_node(config, config->node_id);
    config_format_address(&self->peer, address, sizeof address);
    struct group_server server = {.id = config->node_id, .address = address, .voter = true};
    struct payload *alone = group_encode_config(&server, 1);
    enum error_code code = survivor_become_sole_voter(survivor, payload_slice(alone), base, error);
    payload_unref(alone);
    if (code != ERROR_NONE) {
        return error_wrap(error, "the recovery is incomplete and must be run again");
    }
    printf("new versions are above %" PRIu64 "\n", base);
    return ERROR_NONE;
}

static enum error_code recover_shards(const struct config *config, uint64_t versions_above,
                                      bool allows_corrupt, const struct discard_list *discards,
                                      struct identity *identity, struct error *error) {
    struct log_tool tool;
    struct restore_floor floor = {.index = versions_above};
    enum error_code code = restore_floor_check(floor, error);
    code = code == ERROR_NONE ? log_tool_open(&tool, config, identity, error) : code;
    if (code != ERROR_NONE) {
        return code;
    }
    const struct survivor survivor = {.config = config,
                                      .identity = identity,
                                      .tool = &tool,
                                      .allows_corrupt = allows_corrupt,
                                      .discards = discards};
    code = survivor_prepare_shards(&survivor, &floor, error);
    code = code == ERROR_NONE ? restore_floor_check(floor, error) : code;
    /* The id changes first, so that the old cluster never accepts a partly recovered node. */
    code = code == ERROR_NONE ? assign_new_cluster_id(&survivor, identity, error) : code;
    code = code == ERROR_NONE ? become_sole_voter(&survivor, floor, error) : code;
    if (code == ERROR_NONE) { /* otherwise the process ends without writing to the log */
        log_tool_sync(&tool);
        log_tool_close(&tool);
    }
    return code;
}

static enum error_code recover(const struct config *config, uint64_t versions_above,
                               bool allows_corrupt, const struct discard_list *discards,
                               struct error *error) {
    struct identity identity;
    struct known_peers peers = {.dir = NULL};
    int lock = -1;
    if (config->role == CONFIG_ROLE_READER) {
        return error_set(error, ERROR_INVALID,
                         "node %" PRIu32
                         " is a read replica, but recovery requires a voter: remove "
                         "`reader` from its configuration first",
                         config->node_id);
    }
    enum error_code code = restore_check_complete(config->data_dir, error);
    code = code == ERROR_NONE ? identity_read(config->data_dir, &identity, error) : code;
    code = code == ERROR_NONE ? identity_lock(config->data_dir, &lock, error) : code;
    code = code == ERROR_NONE ? identity_open(config->data_dir, config->cluster, config->node_id,
                                              config->shards, &identity, error)
                              : code;
    code = code == ERROR_NONE ? known_peers_load(config->data_dir, &identity, &peers, error) : code;
    code = code == ERROR_NONE
               ? recover_shards(config, versions_above, allows_corrupt, discards, &identity, error)
               : code;
    code = code == ERROR_NONE ? known_peers_forget_all(&peers, error) : code;
    known_peers_free(&peers);
    if (lock >= 0) {
        close(lock);
    }
    return code;
}

int offline_recover(const struct config *config, uint64_t versions_above, bool allows_corrupt,
                    const struct discard_list *discards) {
    struct error error = {0};
    if (recover(config, versions_above, allows_corrupt, discards, &error) != ERROR_NONE) {
        return refuse(&error);
    }
    printf("node %u is now a single-node cluster: start it, then add other nodes with empty data "
           "directories (invoke-kv cluster add)\n",
           config->node_id);
    return EXIT_OK;
}
