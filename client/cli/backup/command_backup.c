/* The `backup` command writes to a directory, or to a target with all backups of a cluster. */
#include <stdio.h>

#include "backup/store/settings.h"
#include "base/json.h"
#include "base/mem.h"
#include "base/plural.h"
#include "client/cli/backup/backup_partial.h"
#include "client/cli/backup/backup_recheck.h"
#include "client/cli/backup/backup_target.h"
#include "client/cli/backup/backup_timer.h"
#include "client/cli/backup/backup_verify.h"
#include "client/cli/backup/target_probe.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"

/* --- --check ---------------------------------------------------------------------------------- */

/* --check quickly tests whether backups would work with a new settings file. */

/* Returns advice for errors whose message from the target gives none. */
static const char *advice_for_error(enum error_code code) {
    switch (code) {
    case ERROR_NOPERM:
        return "; check the access keys (credentials) and their permissions on the target";
    case ERROR_INVALID:
        return "; check the target setting";
    default:
        return "";
    }
}

static int probe_target(const struct cli *cli, struct store *store, const char *cluster) {
    struct error error;
    const char *step = target_probe(store, cluster, &error);
    if (store_unreclaimed_warning(store) != NULL) {
        cli_note(cli, "invoke-kv: %s", store_unreclaimed_warning(store));
    }
    return step == NULL ? EXIT_OK
                        : cli_fail(cli, EXIT_LOCAL_ERROR, "%s: %s%s", step, error.message,
                                   advice_for_error(error.code));
}

/* Tests the scratch directory, in which backups are assembled and verified. */
static int probe_scratch(const struct cli *cli, const char *base) {
    struct scratch scratch = {0};
    int code = scratch_open(cli, base, &scratch);
    if (code == EXIT_OK) {
        scratch_close(&scratch);
    }
    return code;
}

static void report_check(struct cli *cli, const struct backup_settings *settings,
                         const char *cluster) {
    char at[sizeof "00:00"];
    unsigned minute = settings->at_minute % (24 * 60);
    snprintf(at, sizeof at, "%02u:%02u", minute / 60, minute % 60);
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "target", settings->target);
        json_put_text(&cli->out, "cluster", cluster);
        json_put_text(&cli->out, "at", at);
        cli_json_close(cli);
    } else {
        cli_print(cli, "OK: backups of %s can be written to %s and run daily from %s\n", cluster,
                  settings->target, at);
    }
}

static int check(struct cli *cli, const char *path, const struct backup_settings *settings) {
    char cluster[BACKUPS_CLUSTER_DIR_SIZE];
    struct store *store = NULL;
    int code = target_find_cluster(cli, settings, cluster);
    code = code == EXIT_OK ? target_open(cli, path, &store) : code;
    code = code == EXIT_OK ? target_check_mounted(cli, store) : code;
    code = code == EXIT_OK ? probe_target(cli, store, cluster) : code;
    code = code == EXIT_OK ? target_check_key(cli, store, cluster) : code;
    code = code == EXIT_OK ? probe_scratch(cli, settings->scratch) : code;
    if (code == EXIT_OK) {
        report_check(cli, settings, cluster);
    }
    store_close(store);
    return code;
}

/* A drill checks its settings before it has a cluster, so this needs none. */
static int check_read_only(struct cli *cli, const char *path,
                           const struct backup_settings *settings) {
    struct store *store = NULL;
    int code = target_open(cli, path, &store);
    code = code == EXIT_OK ? target_check_readable(cli, store) : code;
    if (code == EXIT_OK && cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "target", settings->target);
        json_put_bool(&cli->out, "read_only", true);
        cli_json_close(cli);
    } else if (code == EXIT_OK) {
        cli_print(cli,
                  "OK: %s is read-only: it can be restored from, and nothing is written to it\n",
                  settings->target);
    }
    store_close(store);
    return code;
}

/* Prints the target and schedule and returns 0, or prints the error and returns an exit code. */
static int backup_check(struct cli *cli, const char *path) {
    struct backup_settings settings;
    struct error error;
    char failure[CLI_FAILURE_SIZE] = "";
    int code = EXIT_OK;
    if (store_is_url(path)) {
        return cli_fail(cli, EXIT_USAGE,
                        "--check requires a settings file that sets the backup target");
    }
    cli->failure = failure;
    if (backup_settings_read(path, &settings, &error) != ERROR_NONE) {
        code = cli_fail(cli, EXIT_USAGE, "%s", error.message);
        (void)target_connect(cli, &settings);
    } else if (settings.target == NULL) {
        cli_print(cli, "%s does not set a backup target: backups are disabled\n", path);
    } else {
        code = settings.read_only ? check_read_only(cli, path, &settings)
                                  : check(cli, path, &settings);
    }
    backup_recheck_tag(failure);
    cli->failure = NULL;
    /* The nodes now learn that backups are expected. */
    if (!settings.read_only && (code != EXIT_OK || settings.target != NULL)) {
        backup_report_failure(cli, "backup", code != EXIT_OK ? failure : NULL);
    }
    backup_settings_free(&settings);
    return code;
}

/* --- the command ------------------------------------------------------------------------------ */

static void put_missing_shards(struct buffer *out, const struct backup_manifest *manifest) {
    json_open(out, "missing_shards", '[');
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        if (!backup_has_shard(manifest, i)) {
            json_put_unsigned(out, NULL, i);
        }
    }
    json_close(out, ']');
}

static void report(struct cli *cli, const struct backup_manifest *manifest, const char *what) {
    uint64_t keys = 0;
    unsigned n_shards = 0;
    uint64_t bytes = backup_bytes(manifest);
    for (unsigned i = 0; i < manifest->n_shards; i++) {
        keys += manifest->shards[i].keys;
        n_shards += backup_has_shard(manifest, i);
    }
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_text(&cli->out, "backup", what);
        json_put_text(&cli->out, "cluster", manifest->cluster);
        json_put_text(&cli->out, "created", manifest->created);
        json_put_unsigned(&cli->out, "shards", n_shards);
        if (manifest->is_partial) {
            put_missing_shards(&cli->out, manifest);
        }
        json_put_unsigned(&cli->out, "keys", keys);
        json_put_unsigned(&cli->out, "bytes", bytes);
        cli_json_close(cli);
    } else {
        cli_print(cli, "%s: cluster %s at %s, %s, %s, %s\n", what, manifest->cluster,
                  manifest->created, COUNTED(n_shards, "shard"), COUNTED(keys, "key"),
                  COUNTED(bytes, "byte"));
    }
}

static int verify_directory(const struct cli *cli, const char *dir,
                            struct backup_manifest *manifest) {
    struct error error = {0};
    enum error_code code = backup_read_manifest(dir, manifest, &error);
    for (unsigned i = 0; i < manifest->n_shards && code == ERROR_NONE; i++) {
        if (backup_has_shard(manifest, i)) {
            code = backup_check_file(dir, &manifest->shards[i], &error);
        }
    }
    struct store *store;
    if (code != ERROR_NONE && manifest->n_shards > 0 &&
        store_open(dir, &store, NULL) == ERROR_NONE) {
        target_mark_suspect(cli, store, "");
        store_close(store);
    }
    return code == ERROR_NONE ? EXIT_OK : cli_fail(cli, EXIT_LOCAL_ERROR, "%s", error.message);
}

static int upload_backup(struct cli *cli, struct store *store, const char *base,
                         const struct fetch_options *options, struct backup_manifest *manifest) {
    struct scratch scratch = {0};
    struct uploaded_backup uploaded = {.is_full = false};
    int code = scratch_open(cli, base, &scratch);
    if (code == EXIT_OK) {
        store_set_rate(store, options->rate);
        code = target_put(cli, store, &scratch, options, manifest, &uploaded);
        scratch_close(&scratch);
    }
    return code;
}

/* A settings file also supplies the rate limit and the scratch directory. A URL may be a one-off
 * target, so its backups do not replace the list that the nodes show. */
static int back_up_to_target(struct cli *cli, const char *location, struct fetch_options *options,
                             struct backup_manifest *manifest) {
    struct backup_settings settings = {.rate = 0};
    struct store *store;
    int code = target_open(cli, location, &store);
    if (code == EXIT_OK && !store_is_url(location)) {
        (void)backup_settings_read(location, &settings, NULL); /* target_open() validated it */
    }
    options->rate = options->rate != 0 ? options->rate : settings.rate;
    options->reserve = SCRATCH_RESERVE;
    code = code == EXIT_OK ? upload_backup(cli, store, settings.scratch, options, manifest) : code;
    if (code == EXIT_OK && settings.target != NULL) {
        char cluster[BACKUPS_CLUSTER_DIR_SIZE];
        backups_cluster_dir_name(manifest, cluster);
        backup_report_listing(cli, store, cluster);
    }
    store_close(store);
    backup_settings_free(&settings);
    return code;
}

static int run(struct cli *cli, const struct arguments *arguments,
               struct backup_manifest *manifest) {
    const char *to = arguments->words[0];
    const char *rate = argument_option(arguments, "rate");
    struct fetch_options options = {.progress = argument_option(arguments, "progress")};
    if (rate != NULL && (!units_parse_size(rate, &options.rate) || options.rate == 0)) {
        return cli_fail(cli, EXIT_USAGE, "--rate %s: expected bytes per second, such as 20MiB",
                        rate);
    }
    if (argument_option(arguments, "verify") != NULL) {
        return target_is_url_or_file(to)
                   ? target_verify(cli, to, argument_option(arguments, "cluster"), manifest)
                   : verify_directory(cli, to, manifest);
    }
    return target_is_url_or_file(to) ? back_up_to_target(cli, to, &options, manifest)
                                     : fetch_backup(cli, to, &options, manifest);
}

int run_backup(struct cli *cli, const struct arguments *arguments) {
    const char *where = arguments->words[0];
    if (argument_option(arguments, "cluster") != NULL &&
        (argument_option(arguments, "verify") == NULL || !target_is_url_or_file(where))) {
        return cli_fail(cli, EXIT_USAGE,
                        "--cluster requires --verify and a target's URL or settings file");
    }
    if (argument_option(arguments, "forget") != NULL) {
        return backup_timer_forget(cli, where);
    }
    if (argument_option(arguments, "remove-corrupt") != NULL) {
        return backup_remove_corrupt(cli, where);
    }
    if (argument_option(arguments, "check") != NULL) {
        return backup_check(cli, where);
    }
    if (argument_option(arguments, "list") != NULL) {
        return target_list(cli, where);
    }
    if (argument_option(arguments, "scheduled") != NULL) {
        const struct timer_options options = {.settings = where,
                                              .program = argument_option(arguments, "program"),
                                              .is_due = argument_option(arguments, "now") != NULL};
        return backup_timer(cli, &options);
    }
    struct backup_manifest *manifest = mem_zalloc(1, sizeof *manifest);
    int code = run(cli, arguments, manifest);
    bool verifies = argument_option(arguments, "verify") != NULL;
    if (code == EXIT_OK && manifest->is_partial) {
        report(cli, manifest, "partial");
        code = partial_fail(cli, verifies ? EXIT_NEGATIVE_RESULT : EXIT_UNREACHABLE, manifest);
    } else if (code == EXIT_OK) {
        report(cli, manifest, verifies ? "good" : "complete");
    }
    mem_free(manifest);
    return code;
}
