/* `invoke-kvd export` and `downgrade` write shards in the legacy single-file format
 * (node/machine/persist/legacy_format.c), which plain SQLite and releases of feature level 2 can
 * read. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/number.h"
#include "node/lsm/lsm.h"
#include "node/machine/machine.h"
#include "node/offline/log_tool.h"
#include "node/offline/offline.h"
#include "node/process/release.h"
#include "node/worker/snapshot_file.h"
#include "os/files.h"
#include "raft/identity.h"

enum { PATH_SIZE = CONFIG_PATH_SIZE + 64, DONE = 0, NOT_DONE = 1, CACHE = 16 << 20 };

struct shard_file {
    char path[PATH_SIZE];
    struct machine_options options;
};

static struct machine_options *describe(struct shard_file *file, const char *dir,
                                        const struct identity *identity, unsigned shard) {
    snprintf(file->path, sizeof file->path, "%s/shard-%u.db", dir, shard);
    file->options = (struct machine_options){.path = file->path,
                                             .cluster = identity->cluster,
                                             .shard = shard,
                                             .filter_bytes = CACHE,
                                             .rows_bytes = CACHE,
                                             .level_max = release_level()};
    return &file->options;
}

unsigned offline_count_shards(const char *dir, unsigned n_founded) {
    char path[PATH_SIZE];
    const struct machine_options options = {.path = path};
    unsigned n = LIMIT_SHARDS;
    for (; n > n_founded; n--) {
        snprintf(path, sizeof path, "%s/shard-%u.db", dir, n - 1);
        if (machine_exists(&options) || machine_has_pending_child(path)) {
            break;
        }
    }
    return n;
}

/* Runs `work` under the data directory's lock, so that no node uses it meanwhile. */
static int run_locked(const char *dir,
                      enum error_code (*work)(const char *dir, const struct identity *identity,
                                              const void *data, struct error *error),
                      const void *data) {
    struct identity identity;
    struct error error = {0};
    int lock = -1;
    enum error_code code = identity_read(dir, &identity, &error);
    code = code == ERROR_NONE ? identity_lock(dir, &lock, &error) : code;
    code = code == ERROR_NONE ? work(dir, &identity, data, &error) : code;
    if (lock >= 0) {
        (void)close(lock);
    }
    if (code != ERROR_NONE) {
        fprintf(stderr, "invoke-kvd: %s\n", error.message);
    }
    return code == ERROR_NONE ? DONE : NOT_DONE;
}

/* --- export ----------------------------------------------------------------------------------- */

struct wish {
    const char *shard;
    const char *file;
};

static enum error_code check_wish(const struct wish *wish, unsigned n_shards, int64_t *shard,
                                  struct error *error) {
    if (!number_parse_integer(slice_of(wish->shard), shard) || *shard < 0 || *shard >= n_shards) {
        return error_set(error, ERROR_INVALID, "there is no shard %s: the node has shards 0 to %u",
                         wish->shard, n_shards - 1);
    }
    if (files_exists(wish->file, "")) {
        return error_set(error, ERROR_INVALID, "%s already exists", wish->file);
    }
    return ERROR_NONE;
}

static enum error_code export_shard(const char *dir, const struct identity *identity,
                                    const void *data, struct error *error) {
    const struct wish *wish = data;
    struct machine *machine = NULL;
    struct shard_file file;
    int64_t shard;
    unsigned n_shards = offline_count_shards(dir, identity->n_shards);
    enum error_code code = check_wish(wish, n_shards, &shard, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct machine_options *options = describe(&file, dir, identity, (unsigned)shard);
    file.options.must_exist = true;
    if (machine_has_pending_child(options->path)) {
        return error_set(error, ERROR_MISSING,
                         "shard %u has an incomplete split: start the node, and stop it again",
                         options->shard);
    }
    if (!machine_exists(options)) {
        return error_set(error, ERROR_MISSING, "%s is missing%s", options->path,
                         n_shards > LIMIT_FEW_SHARDS || shard >= identity->n_shards
                             ? ": invoke-kv cluster plan --json shows which nodes store the shard"
                             : "");
    }
    code = machine_open(&machine, options, error);
    /* An initial member has every initial shard until its replica is removed. */
    bool has_it = shard < identity->n_shards && identity->standing == IDENTITY_FOUNDER &&
                  identity->floors[shard].index == 0;
    if (code == ERROR_NONE && machine_state(machine).applied_index == 0 && !has_it) {
        code = error_set(
            error, ERROR_MISSING,
            "this node has no replica of shard %u: invoke-kv cluster plan shows which nodes do",
            (unsigned)shard);
    }
    code = code == ERROR_NONE ? machine_export(machine, wish->file, error) : code;
    if (code == ERROR_NONE) {
        struct machine_state state = machine_state(machine);
        printf("shard %u: %" PRIu64 " keys as of entry %" PRIu64 ": sqlite3 %s\n", (unsigned)shard,
               state.keys, state.applied_index, wish->file);
    }
    machine_close(machine);
    return code;
}

int offline_export(const char *dir, const char *shard, const char *file) {
    struct wish wish = {.shard = shard, .file = file};
    return run_locked(dir, export_shard, &wish);
}

/* --- downgrade -------------------------------------------------------------------------------- */

/* Whether the shard is in the legacy format, because it was downgraded already or never
 * converted. */
static bool is_old(const struct machine_options *options) {
    struct machine *machine = NULL;
    bool is_old = !files_exists(options->path, ".received") &&
                  machine_open_to_read(&machine, options, NULL) == ERROR_NONE &&
                  machine_is_legacy(machine);
    if (machine != NULL) {
        machine_abandon(machine);
    }
    return is_old;
}

/* Raises the level that `data` points to if the entry enables a higher one. */
static enum error_code note_raised_level(void *data, const struct machine_entry *entry,
                                         struct error *error) {
    uint64_t *level = data;
    struct command_batch batch;
    if (entry->kind != MACHINE_COMMANDS) {
        return ERROR_NONE;
    }
    enum error_code code = command_batch_decode(entry->payload, &batch, error);
    for (uint32_t i = 0; code == ERROR_NONE && i < batch.count; i++) {
        struct command_origin origin;
        struct command command;
        code = command_batch_next(&batch, &origin, &command, error);
        if (code == ERROR_NONE && command.kind == COMMAND_RAISE_LEVEL) {
            struct reader args = reader_make(command.args);
            uint64_t raised = bytes_get_u64(command_next_arg(&args).data);
            *level = raised > *level ? raised : *level;
        }
    }
    return code;
}

/* Raises *level to the shard's feature level. After a crash, only the log may record that level. */
static enum error_code find_level(const struct machine_options *options, struct log_tool *tool,
                                  uint64_t *level, struct error *error) {
    struct machine *machine = NULL;
    /* Opening a legacy file for writing would convert it. */
    enum error_code code = is_old(options) ? machine_open_to_read(&machine, options, error)
                                           : machine_open(&machine, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct machine_state state = machine_state(machine);
    const struct log_group_state log = log_state(tool->log, options->shard);
    machine_abandon(machine);
    *level = state.level > *level ? state.level : *level;
    uint64_t first = log.first > state.applied_index ? log.first : state.applied_index + 1;
    return log_tool_walk(tool, options->shard, first, log.last, note_raised_level, level, error);
}

/* Finds the highest level of all shards, including those created by splits. */
static enum error_code check_levels(const struct config *config, const struct identity *identity,
                                    uint64_t *level, struct error *error) {
    struct shard_file file;
    struct log_tool tool;
    unsigned n_shards = offline_count_shards(config->data_dir, identity->n_shards);
    enum error_code code = log_tool_open(&tool, config, identity, error);
    if (code != ERROR_NONE) {
        return code;
    }
    log_add_groups(tool.log, n_shards);
    for (unsigned i = 0; i < n_shards && code == ERROR_NONE; i++) {
        const struct machine_options *options = describe(&file, config->data_dir, identity, i);
        file.options.must_exist = log_state(tool.log, i).first > 1;
        code = machine_exists(options) ? find_level(options, &tool, level, error) : ERROR_NONE;
        if (code == ERROR_NONE && *level >= release_level()) {
            code = error_set(error, ERROR_VERSION,
                             "shard %u uses feature level %" PRIu64
                             ", which the previous release cannot read: to roll back, restore a "
                             "backup taken before that level was enabled. Nothing was changed",
                             i, *level);
        }
    }
    log_tool_close(&tool);
    return code;
}

static enum error_code write_old(const struct machine_options *options, struct error *error) {
    struct machine *machine = NULL;
    /* Earlier releases would keep these. */
    (void)files_remove_all(options->path, SNAPSHOT_SUFFIX, NULL);
    if (is_old(options)) {
        /* Remove what a crash may have left. */
        enum error_code code = files_remove_all(options->path, ".converted", error);
        return code == ERROR_NONE ? lsm_remove_files(options->path, error) : code;
    }
    enum error_code code = machine_open(&machine, options, error);
    return code == ERROR_NONE ? machine_close_to_file(machine, error) : code;
}

/* Checks every shard before it converts the first one. */
static enum error_code go_back(const char *dir, const struct identity *identity, const void *data,
                               struct error *error) {
    struct shard_file file;
    uint64_t level = 0;
    if (identity->standing == IDENTITY_RESTORING) {
        return error_set(error, ERROR_VERSION,
                         "%s was restored by this release: to roll back, restore the backup with "
                         "the previous release. Nothing was changed",
                         dir);
    }
    enum error_code code = check_levels(data, identity, &level, error);
    if (level >= MACHINE_LEVEL_3) {
        return code; /* every release that knows this level opens the files as they are */
    }
    for (unsigned i = 0; i < identity->n_shards && code == ERROR_NONE; i++) {
        const struct machine_options *options = describe(&file, dir, identity, i);
        code = machine_exists(options) ? write_old(options, error) : ERROR_NONE;
    }
    return code;
}

int offline_go_back(const struct config *config) {
    int status = run_locked(config->data_dir, go_back, config);
    if (status == DONE) {
        printf("%s is ready for a downgrade; this release can also still open it\n",
               config->data_dir);
    }
    return status;
}
