#include "client/cli/backup/backup_target.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "backup/lineage.h"
#include "backup/order.h"
#include "backup/schedule.h"
#include "base/crc32c.h"
#include "base/json.h"
#include "base/mem.h"
#include "client/cli/backup/archive_source.h"
#include "client/cli/backup/backup_verify.h"
#include "client/cli/units.h"
#include "os/clock.h"

bool target_is_url_or_file(const char *word) {
    struct stat status;
    return store_is_url(word) || (stat(word, &status) == 0 && S_ISREG(status.st_mode));
}

static int fail(const struct cli *cli, const struct error *error) {
    int code = error->code == ERROR_INVALID ? EXIT_USAGE : EXIT_LOCAL_ERROR;
    return cli_fail(cli, cli_interrupted ? EXIT_INTERRUPTED : code, "%s", error->message);
}

int target_open(const struct cli *cli, const char *location, struct store **store) {
    struct error error;
    if (store_open(location, store, &error) != ERROR_NONE) {
        return fail(cli, &error);
    }
    store_set_cancel_flag(*store, &cli_interrupted);
    return EXIT_OK;
}

int target_connect(struct cli *cli, const struct backup_settings *settings) {
    return settings->client != NULL ? cli_reconnect(cli, settings->client) : EXIT_OK;
}

int target_find_cluster(struct cli *cli, const struct backup_settings *settings,
                        char cluster[BACKUPS_CLUSTER_DIR_SIZE]) {
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    int code = target_connect(cli, settings);
    code = code == EXIT_OK ? fetch_description(cli, manifest) : code;
    backups_cluster_dir_name(manifest, cluster);
    mem_free(manifest);
    return code;
}

/* --- detecting an unmounted target ------------------------------------------------------------ */

uint64_t target_id(const struct store *store) {
    const char *path = store_path(store);
    size_t size = path != NULL ? strlen(path) : 0;
    while (size > 1 && path[size - 1] == '/') {
        size--;
    }
    return path != NULL ? (uint64_t)crc32c(0, path, size) + 1 : 0;
}

enum error_code target_check(struct store *store, uint64_t number, struct error *error) {
    struct store_list list;
    if (number == 0 || number != target_id(store)) {
        return ERROR_NONE;
    }
    enum error_code code = store_list(store, "archive/", &list, error);
    if (code == ERROR_NONE && list.n == 0) {
        code = error_set(
            error, ERROR_IO,
            "the archive is missing from %s: is its disk mounted? The target must be shared by all "
            "hosts. If it was emptied on purpose, run: invoke-kv backup --forget SETTINGS",
            store_path(store));
    }
    store_list_free(&list);
    return code;
}

int target_check_mounted(struct cli *cli, struct store *store) {
    struct source *source = mem_zalloc(1, sizeof *source);
    struct source_state *state = mem_zalloc(1, sizeof *state);
    struct error error;
    source->cli = cli;
    /* Nodes of earlier releases do not support archives. */
    bool has_state =
        target_id(store) != 0 && source_find_nodes(source) && source_query_state(source, state);
    bool ok = !has_state || target_check(store, state->location, &error) == ERROR_NONE;
    mem_free(source);
    mem_free(state);
    return ok ? EXIT_OK : fail(cli, &error);
}

void target_read_splits(struct cli *cli, uint64_t split_indexes[LIMIT_SHARDS]) {
    struct source *source = mem_zalloc(1, sizeof *source);
    struct source_state *state = mem_zalloc(1, sizeof *state);
    source->cli = cli;
    if (source_find_nodes(source) && source_query_state(source, state)) {
        for (unsigned i = 0; i < state->n_shards; i++) {
            split_indexes[i] = state->shards[i].split;
        }
    }
    mem_free(source);
    mem_free(state);
}

/* --- creating a backup ------------------------------------------------------------------------ */

/* Finds the base for an incremental backup. Without one, the backup is full. */
static void find_incremental_base(struct earlier_backup *earlier, const char *cluster) {
    struct backups backups;
    bool is_listed = order_list_history(earlier->store, cluster, &backups, NULL) == ERROR_NONE;
    const struct backups_entry *entry =
        is_listed ? schedule_incremental_base(&backups, clock_wall_s()) : NULL;
    if (entry != NULL && backups_read_manifest(earlier->store, entry->path, &earlier->manifest,
                                               NULL) == ERROR_NONE) {
        memcpy(earlier->path, entry->path, sizeof earlier->path);
    }
    backups_free(&backups);
}

static int fetch_missing_files(struct cli *cli, struct store *store, const char *dir,
                               struct fetch_options options, struct backup_manifest *manifest,
                               struct uploaded_backup *uploaded) {
    char cluster[BACKUPS_CLUSTER_DIR_SIZE];
    struct earlier_backup *earlier = mem_zalloc(1, sizeof *earlier);
    earlier->store = store;
    earlier->new_path = uploaded->path;
    options.earlier = earlier;
    backups_cluster_dir_name(manifest, cluster);
    if (!uploaded->is_full) {
        find_incremental_base(earlier, cluster);
    }
    int code = fetch_backup(cli, dir, &options, manifest);
    uploaded->reused_bytes = earlier->reused_bytes;
    mem_free(earlier);
    return code;
}

int target_put(struct cli *cli, struct store *store, const struct scratch *scratch,
               const struct fetch_options *options, struct backup_manifest *manifest,
               struct uploaded_backup *uploaded) {
    char *path = uploaded->path;
    char dir[PATH_MAX];
    char cluster[BACKUPS_CLUSTER_DIR_SIZE];
    struct error error;
    int code = target_check_mounted(cli, store);
    code = code == EXIT_OK ? fetch_description(cli, manifest) : code;
    if (code != EXIT_OK) {
        return code;
    }
    backups_cluster_dir_name(manifest, cluster);
    snprintf(dir, sizeof dir, "%s/backup", scratch->path);
    int64_t now_ms = (int64_t)clock_wall_ms();
    /* backups_begin() shows other hosts that a backup is in progress. */
    if (backups_new_path(cluster, now_ms, path, &error) != ERROR_NONE ||
        backups_begin(store, path, &error) != ERROR_NONE) {
        return fail(cli, &error);
    }
    code = fetch_missing_files(cli, store, dir, *options, manifest, uploaded);
    if (code == EXIT_OK && backups_put(store, path, dir, manifest, &error) != ERROR_NONE) {
        code = fail(cli, &error);
    }
    scratch_remove(dir);
    if (code != EXIT_OK) {
        store_set_cancel_flag(store, NULL);
        (void)backups_remove(store, path, NULL);
    }
    return code;
}

/* --- listing ---------------------------------------------------------------------------------- */

/* The JSON values are part of the released interface, so they keep their former names. */
static const char *state_of(const struct backups_entry *backup, bool is_json) {
    enum backup_state state = backups_state(backup);
    return is_json && state == BACKUP_STATE_VERIFIED     ? "proved"
           : is_json && state == BACKUP_STATE_UNVERIFIED ? "whole"
                                                         : backup_state_name(state);
}

static void print_backup(struct cli *cli, const struct backups_entry *backup) {
    char begun[32] = "";
    char size[UNITS_TEXT_SIZE];
    clock_format(begun, sizeof begun, CLOCK_ISO_8601, backup->begun_s);
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "backup", backup->path);
        json_put_text(&cli->out, "begun", begun);
        json_put_text(&cli->out, "state", state_of(backup, cli->json));
        json_put_unsigned(&cli->out, "bytes", backup->size);
        cli_json_close(cli);
    } else {
        cli_print(cli, "%s  %-10s  %10s  %s\n", begun, state_of(backup, cli->json),
                  units_format_size(backup->size, size), backup->path);
    }
}

/* Reads the newest backup's manifest, which detects a wrong encryption key. */
static enum error_code read_newest_manifest(struct store *store, const struct backups *backups,
                                            struct error *error) {
    enum error_code code = ERROR_NONE;
    for (size_t i = backups->n; i-- > 0 && code == ERROR_NONE;) {
        if (backups_is_usable(&backups->entries[i])) {
            struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
            code = backups_read_manifest(store, backups->entries[i].path, manifest, error);
            mem_free(manifest);
            break;
        }
    }
    return code;
}

int target_check_key(const struct cli *cli, struct store *store, const char *cluster) {
    struct backups backups;
    struct error error;
    enum error_code code = order_list_history(store, cluster, &backups, &error);
    code = code == ERROR_NONE ? read_newest_manifest(store, &backups, &error) : code;
    backups_free(&backups);
    return code == ERROR_MISMATCH ? cli_fail(cli, EXIT_LOCAL_ERROR,
                                             "%s; keep the key_file setting of the existing "
                                             "backups, or choose a new backup "
                                             "target to change the encryption key",
                                             error.message)
                                  : EXIT_OK;
}

/* The caller frees the list, even on failure. */
static int list_readable(const struct cli *cli, struct store *store, struct backups *backups) {
    struct error error;
    return backups_list(store, NULL, backups, &error) == ERROR_NONE &&
                   read_newest_manifest(store, backups, &error) == ERROR_NONE
               ? EXIT_OK
               : fail(cli, &error);
}

int target_check_readable(const struct cli *cli, struct store *store) {
    struct backups backups;
    int code = list_readable(cli, store, &backups);
    backups_free(&backups);
    return code;
}

int target_list(struct cli *cli, const char *location) {
    struct store *store;
    struct backups backups = {0};
    int code = target_open(cli, location, &store);
    code = code == EXIT_OK ? list_readable(cli, store, &backups) : code;
    if (code == EXIT_OK) {
        order_all_histories(store, &backups);
    }
    for (size_t i = 0; i < backups.n && code == EXIT_OK; i++) {
        print_backup(cli, &backups.entries[i]);
    }
    if (code == EXIT_OK && backups.n == 0) {
        cli_note(cli, "invoke-kv: there are no backups in the backup target");
    }
    backups_free(&backups);
    store_close(store);
    return code;
}

/* --- checking --------------------------------------------------------------------------------- */

/* Finds the newest complete backup of the history that a restore would use. By default, that is a
 * history of the cluster that made the target's newest complete backup. */
static enum error_code find_newest_backup(struct store *store, struct backups *backups,
                                          const char *cluster, char path[BACKUPS_PATH_SIZE],
                                          struct error *error) {
    char name[BACKUP_NAME_SIZE] = "";
    struct lineage lineage;
    for (size_t i = 0; i < backups->n; i++) {
        if (backups->entries[i].is_complete) {
            slice_to_text(lineage_name(backups_history_of(&backups->entries[i])), name,
                          sizeof name);
        }
    }
    if (name[0] == '\0') {
        return ERROR_NONE;
    }
    const struct lineage_request request = {.selected = cluster != NULL ? cluster : "",
                                            .name = name,
                                            .own = "",
                                            .own_origin = "",
                                            .until_ms = UINT64_MAX};
    enum error_code code = lineage_choose(store, backups, &request, &lineage, error);
    lineage_print_choices(&lineage, "invoke-kv", stderr);
    for (size_t step = 0; step < lineage.n_steps && path[0] == '\0'; step++) {
        for (size_t i = 0; i < backups->n; i++) {
            const struct backups_entry *backup = &backups->entries[i];
            if (backup->is_complete &&
                slice_equal(backups_history_of(backup), slice_of(lineage.steps[step].history))) {
                memcpy(path, backup->path, BACKUPS_PATH_SIZE);
            }
        }
    }
    lineage_free(&lineage);
    return code;
}

/* The path is "" if the target is itself a single backup. */
static int choose_newest_backup(const struct cli *cli, struct store *store, const char *cluster,
                                char path[BACKUPS_PATH_SIZE], struct backup_manifest *manifest) {
    struct backups backups;
    struct error error;
    path[0] = '\0';
    enum error_code code = backups_read_manifest(store, path, manifest, &error);
    if (code == ERROR_NONE && cluster != NULL) {
        return cli_fail(cli, EXIT_USAGE, "--cluster does not apply to a single backup");
    }
    if (code != ERROR_MISSING) {
        return code == ERROR_NONE ? EXIT_OK : fail(cli, &error);
    }
    code = backups_list(store, NULL, &backups, &error);
    code = code == ERROR_NONE ? find_newest_backup(store, &backups, cluster, path, &error) : code;
    backups_free(&backups);
    if (code == ERROR_NONE && path[0] == '\0') {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "there are no backups to verify in the backup target");
    }
    code = code == ERROR_NONE ? backups_read_manifest(store, path, manifest, &error) : code;
    return code == ERROR_NONE ? EXIT_OK : fail(cli, &error);
}

static int fetch(const struct cli *cli, struct store *store, const char *path) {
    struct scratch scratch = {0};
    struct error error;
    char dir[PATH_MAX];
    int code = scratch_open(cli, NULL, &scratch);
    if (code != EXIT_OK) {
        return code;
    }
    snprintf(dir, sizeof dir, "%s/fetched", scratch.path);
    if (backups_fetch(store, path, dir, &error) != ERROR_NONE) {
        code = fail(cli, &error);
        if (backups_is_corruption(error.code)) {
            target_mark_suspect(cli, store, path);
        }
    }
    scratch_close(&scratch);
    return code;
}

int target_verify(struct cli *cli, const char *location, const char *cluster,
                  struct backup_manifest *manifest) {
    struct store *store;
    char path[BACKUPS_PATH_SIZE];
    int code = target_open(cli, location, &store);
    code = code == EXIT_OK ? choose_newest_backup(cli, store, cluster, path, manifest) : code;
    code = code == EXIT_OK ? fetch(cli, store, path) : code;
    store_close(store);
    return code;
}
