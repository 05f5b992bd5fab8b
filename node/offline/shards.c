/* `invoke-kvd export` and `downgrade` write shards in the legacy single-file format
 * (node/machine/persist/legacy_format.c), which plain SQLite and releases of feature level 2 can
 * read. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/number.h"
#include "base/plural.h"
#include "base/redact.h"
#include "node/lsm/lsm.h"
#include "node/machine/machine.h"
#include "node/offline/log_tool.h"
#include "node/offline/offline.h"
#include "node/process/release.h"
#include "node/worker/snapshot_file.h"
#include "os/files.h"
#include "raft/identity.h"

enum { PATH_SIZE = CONFIG_PATH_SIZE + 64, EXIT_OK = 0, EXIT_FAILED = 1, CACHE_BYTES = 16 << 20 };

struct shard_file {
    char path[PATH_SIZE];
    struct machine_options options;
};

static struct machine_options *init_shard_options(struct shard_file *file, const char *dir,
                                                  const struct identity *identity, unsigned shard) {
    snprintf(file->path, sizeof file->path, "%s/shard-%u.db", dir, shard);
    file->options = (struct machine_options){.path = file->path,
                                             .cluster = identity->cluster,
                                             .shard = shard,
                                             .filter_bytes = CACHE_BYTES,
                                             .rows_bytes = CACHE_BYTES,
                                             .level_max = release_level()};
    return &file->options;
}

unsigned offline_count_shards(const char *dir, unsigned n_bootstrap_shards) {
    char path[PATH_SIZE];
    const struct machine_options options = {.path = path};
    unsigned n = LIMIT_SHARDS;
    for (; n > n_bootstrap_shards; n--) {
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
        fprintf(stderr, "invoke-kvd: %s\n", redact(error.message).text);
    }
    return code == ERROR_NONE ? EXIT_OK : EXIT_FAILED;
}

/* --- export ----------------------------------------------------------------------------------- */

struct selection {
    const char *shard;
    const char *file;
};

static enum error_code check_export_request(const struct selection *selection, unsigned n_shards,
                                            int64_t *shard, struct error *error) {
    if (!number_parse_integer(slice_of(selection->shard), shard) || *shard < 0 ||
        *shard >= n_shards) {
        return error_set(error, ERROR_INVALID, "there is no shard %s: the node has shards 0 to %u",
                         selection->shard, n_shards - 1);
    }
    if (files_exists(selection->file, "")) {
        return error_set(error, ERROR_INVALID, "%s already exists", selection->file);
    }
    return ERROR_NONE;
}

static enum error_code export_shard(const char *dir, const struct identity *identity,
                                    const void *data, struct error *error) {
    const struct selection *selection = data;
    struct machine *machine = NULL;
    struct shard_file file;
    int64_t shard;
    unsigned n_shards = offline_count_shards(dir, identity->n_shards);
    enum error_code code = check_export_request(selection, n_shards, &shard, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct machine_options *options =
        init_shard_options(&file, dir, identity, (unsigned)shard);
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
    bool has_it = shard < identity->n_shards &&
                  identity->membership_state == IDENTITY_INITIAL_MEMBER &&
                  identity->floors[shard].index == 0;
    if (code == ERROR_NONE && machine_state(machine).applied_index == 0 && !has_it) {
        code = error_set(
            error, ERROR_MISSING,
            "this node has no replica of shard %u: invoke-kv cluster plan shows which nodes do",
            (unsigned)shard);
    }
    code = code == ERROR_NONE ? machine_export(machine, selection->file, error) : code;
    if (code == ERROR_NONE) {
        struct machine_state state = machine_state(machine);
        printf("shard %u: %s as of entry %" PRIu64 ": sqlite3 %s\n", (unsigned)shard,
               COUNTED(state.keys, "key"), state.applied_index, selection->file);
    }
    machine_close(machine);
    return code;
}

int offline_export(const char *dir, const char *shard, const char *file) {
    struct selection selection = {.shard = shard, .file = file};
    return run_locked(dir, export_shard, &selection);
}

/* --- downgrade -------------------------------------------------------------------------------- */

/* Whether the shard is in the legacy format, because it was downgraded already or never
 * converted. */
static bool is_legacy_format(const struct machine_options *options) {
    struct machine *machine = NULL;
    bool is_legacy_format =
        machine_open_to_read(&machine, options, NULL) == ERROR_NONE && machine_is_legacy(machine);
    if (machine != NULL) {
        machine_abandon(machine);
    }
    return is_legacy_format;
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
        struct gateway_request_id request_id;
        struct command command;
        code = command_batch_next(&batch, &request_id, &command, error);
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
    /* The format is known only after an interrupted replacement is complete. */
    enum error_code code = machine_clean_up(options, error);
    if (code == ERROR_NONE) {
        /* Opening a legacy file for writing would convert it. */
        code = is_legacy_format(options) ? machine_open_to_read(&machine, options, error)
                                         : machine_open(&machine, options, error);
    }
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
        const struct machine_options *options =
            init_shard_options(&file, config->data_dir, identity, i);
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

static enum error_code convert_to_legacy(const struct machine_options *options,
                                         struct error *error) {
    struct machine *machine = NULL;
    /* Earlier releases would keep these. */
    (void)files_remove_all(options->path, SNAPSHOT_SUFFIX, NULL);
    if (is_legacy_format(options)) {
        return lsm_remove_files(options->path, error); /* A crash may have left them. */
    }
    enum error_code code = machine_open(&machine, options, error);
    return code == ERROR_NONE ? machine_close_to_file(machine, error) : code;
}

/* Checks every shard before it converts the first one. */
static enum error_code downgrade(const char *dir, const struct identity *identity, const void *data,
                                 struct error *error) {
    struct shard_file file;
    uint64_t level = 0;
    if (identity->membership_state == IDENTITY_RESTORING) {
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
        const struct machine_options *options = init_shard_options(&file, dir, identity, i);
        code = machine_exists(options) ? convert_to_legacy(options, error) : ERROR_NONE;
    }
    return code;
}

int offline_downgrade(const struct config *config) {
    int status = run_locked(config->data_dir, downgrade, config);
    if (status == EXIT_OK) {
        printf("%s is ready for a downgrade; this release can also still open it\n",
               config->data_dir);
    }
    return status;
}
