#include "client/cli/migration/import_redis.h"

#include <inttypes.h>
#include <unistd.h>

#include "base/json.h"
#include "base/plural.h"
#include "client/cli/dump/dump_server.h"
#include "client/cli/migration/connect.h"
#include "client/cli/migration/findings.h"
#include "client/cli/migration/follow.h"
#include "client/cli/migration/scan.h"
#include "client/cli/migration/source_options.h"
#include "client/cli/transfer/import_eviction.h"

enum {
    QUIET_MS = 2000,
    RECONNECT_MS = 5 * 60 * 1000,
    INTERACTIVE_WITHIN_MS = 60 * 60 * 1000,
    KEYS_MAX = 100 * 1000 * 1000 /* Their hashes fill a table of 1 GiB. */
};

static bool is_refused_as_stale(const struct migration *migration) {
    const struct import_tally tally = migration_tally(migration);
    return import_tally_check(&tally, migration->mode.consent) == OBJECTION_STALE;
}

/* --- starting --------------------------------------------------------------------------------- */

/* Without a stage, the old keys are deleted first, so a dry run must find any objection before. */
static int clear_project(struct migration *migration) {
    ikv_bytes flush = ikv_text(migration->selection.has_all_databases ? "FLUSHALL" : "FLUSHDB");
    migration->mode.is_dry = true;
    int code = scan_copy_all(migration);
    migration->mode.is_dry = false;
    code = code == EXIT_OK ? scan_check_replacement(migration) : code;
    if (code != EXIT_OK) {
        return code;
    }
    int error = ikv_command(migration->cli->project, 1, &flush, migration->runner.timeout_ms, NULL);
    return error == IKV_OK ? EXIT_OK : cli_fail_reply(migration->cli, error, NULL, "clear");
}

static int begin_replacement(struct migration *migration) {
    struct cli *cli = migration->cli;
    enum staging staging = STAGING_UNAVAILABLE;
    char scope[32] = "";
    if (is_refused_as_stale(migration)) { /* The check before the commit would come much later. */
        return scan_check_replacement(migration);
    }
    if (!migration->selection.has_all_databases) {
        snprintf(scope, sizeof scope, "database %u of ", cli->database);
    }
    int code = cli_confirm(cli, migration->mode.is_confirmed,
                           "Delete all keys of %sproject %s, and copy those of %s?", scope,
                           ikv_project_name(cli->project), migration->selection.url.label);
    code = code == EXIT_OK
               ? import_limits_get_staging(&migration->limits, migration->mode.overdraft, &staging)
               : code;
    if (staging != STAGING_UNAVAILABLE) {
        stage_init(&migration->stage, &migration->runner.base);
        migration->stage.overdraws = staging == STAGING_OVERDRAWS;
        migration->loader = (struct loader){.runner = &migration->stage.base, .has_level_6 = true};
    } else if (code == EXIT_OK) {
        code = clear_project(migration);
    }
    return code;
}

static int prepare_writing(struct migration *migration) {
    bool is_filtered =
        migration->selection.pattern != NULL || migration->keyv_converter.kind != KEYV_NONE;
    int code = migration->is_dump ? EXIT_OK : connect_feeds(migration);
    if (code == EXIT_OK && !migration->is_untracked && !is_filtered) {
        code = migration_check_key_count(migration, migration->n_source_keys);
    }
    code = code == EXIT_OK ? migration_read_space(migration, &migration->space) : code;
    return code == EXIT_OK && migration->mode.replaces ? begin_replacement(migration) : code;
}

/* --- copying ---------------------------------------------------------------------------------- */

static int copy_while_connected(struct migration *migration) {
    int code = scan_copy_all(migration);
    if (code == EXIT_OK && migration->phase == PHASE_SCAN) {
        migration->phase = PHASE_CATCH_UP;
        migration->state.done = migration->state.total;
        progress_end(&migration->progress, &migration->state, false);
        if (migration->follows &&
            !migration->mode.is_dry) { /* The user must know these before the applications stop. */
            findings_report(migration, false);
        }
    }
    return code == EXIT_OK && migration_is_tracking(migration) ? follow_source(migration) : code;
}

/* The advice is never another strategy, because a replacement would delete the project's own keys.
 */
static const char *repeat_advice(const struct migration *migration) {
    return migration->mode.replaces || migration->is_dump
               ? "run the same import again"
               : "run the same import again. Keys that Redis deletes in between stay in the "
                 "project, and invoke-kv compare lists them as extra";
}

static int copy(struct migration *migration) {
    int code = copy_while_connected(migration);
    for (bool is_connected = true; is_connected && connect_may_retry(migration, code);) {
        code = connect_again(migration);
        is_connected = code == EXIT_OK;
        code = is_connected ? copy_while_connected(migration) : code;
    }
    /* A replacement evicts only after its commit. */
    if (code != EXIT_OK && migration->space.evicting_databases != 0 &&
        (!migration_is_staged(migration) || code == EXIT_OUTCOME_UNKNOWN)) {
        if (!migration->runner.base.has_failed && migration_count_evictions(migration) == EXIT_OK) {
            (void)import_eviction_report(migration->cli, &migration->evictions, false);
        } else {
            cli_note(migration->cli, "warning: " IMPORT_EVICTIONS_UNKNOWN);
        }
    }
    if (code == EXIT_INTERRUPTED) {
        return cli_fail(migration->cli, code, "interrupted: not all keys are copied");
    }
    if (code == EXIT_UNREACHABLE && !migration->mode.is_dry) {
        cli_note(migration->cli, "not all keys are copied, so %s", repeat_advice(migration));
    }
    return code;
}

/* --- the report ------------------------------------------------------------------------------- */

static void announce_success(const struct migration *migration) {
    const struct import_tally tally = migration_tally(migration);
    const char *doubt = migration_doubt(migration);
    const char *scope = import_tally_has_all_keys(&tally) ? "all keys of" : "the keys of";
    if (migration->has_unknown_databases) {
        scope = "the keys in the visible databases of";
    } else if (migration->nodes.is_cluster && migration->selection.is_single_node) {
        scope = "only the keys of the primary";
    }
    cli_note(migration->cli, "%s %s are copied%s%s%s", scope, migration->selection.url.label,
             tally.n_excluded > 0 ? " (except those excluded on request)" : "",
             doubt != NULL ? ", but " : "", doubt != NULL ? doubt : "");
}

static int conclude(const struct migration *migration) {
    const struct cli *cli = migration->cli;
    const char *label = migration->selection.url.label;
    const struct import_tally tally = migration_tally(migration);
    bool is_exact = migration->late_keys.count == 0;
    int code = import_eviction_report(cli, &migration->evictions, migration->mode.is_dry);
    if (is_refused_as_stale(migration)) {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "%s " SOURCE_IS_STALE ", so do not switch. Restore its link or import from "
                        "the primary. If the primary is lost, pass --allow-stale",
                        label);
    }
    if (!is_exact && migration->follows) {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "%s is still receiving writes, so do not switch. Stop its writers, and %s",
                        label, repeat_advice(migration));
    }
    if (!is_exact) {
        cli_note(cli,
                 "%s is still receiving writes: later changes are not copied, and a large "
                 "collection that is being written may be inconsistent",
                 label);
    }
    if (tally.n_skipped > 0) {
        char others[96] = "";
        if (!migration->mode.is_dry && is_exact && code == EXIT_OK) {
            snprintf(others, sizeof others, "; %s others are copied%s",
                     tally.source == SOURCE_COMPLETE ? "all" : "the",
                     migration->mode.replaces ? ", and have replaced the project's keys" : "");
        }
        return cli_fail(cli, EXIT_NEGATIVE_RESULT, "%s of %s cannot be imported%s",
                        COUNTED(tally.n_skipped, "key"), label, others);
    }
    if (!migration->mode.is_dry && is_exact && code == EXIT_OK) {
        announce_success(migration);
    }
    return code;
}

/* Makes the checks of a real import at the end of a dry run, so that they hide no other finding. */
static int predict_refusal(struct migration *migration) {
    int code = migration->is_dump ? EXIT_OK : connect_feeds(migration);
    if (code == EXIT_OK && !migration->is_untracked) {
        code = migration_check_key_count(migration, migration->tally.n_copied);
    }
    return code == EXIT_OK && migration->mode.replaces ? scan_check_replacement(migration) : code;
}

static int report(struct migration *migration) {
    const struct import_tally tally = migration_tally(migration);
    char text[TALLY_TEXT_SIZE];
    struct cli *cli = migration->cli;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, migration->mode.is_dry ? "checked" : "imported",
                          migration->state.count);
        json_put_unsigned(&cli->out, "changes", migration->changes);
        json_put_unsigned(&cli->out, "bytes", migration->state.bytes);
        json_put_bool(&cli->out, "still_written", migration->late_keys.count > 0);
        import_tally_put(&tally, &cli->out);
        skipped_keys_put(&migration->skipped_keys, cli);
    }
    findings_report(migration, true);
    cli_note(cli, "the scan found %s",
             import_tally_describe(&tally, !migration->mode.is_dry, text));
    if (migration->changes > 0) {
        cli_note(cli, "%s copied after the scan", COUNTED(migration->changes, "change"));
    }
    follow_report_writers(migration, true);
    int code = migration->mode.is_dry ? findings_check_quota(migration)
                                      : migration_count_evictions(migration);
    if (cli->json) {
        import_evictions_put(&migration->evictions, &cli->out);
        cli_json_close(cli);
    }
    int predicted = migration->mode.is_dry ? predict_refusal(migration) : EXIT_OK;
    code = code == EXIT_OK ? predicted : code;
    return code == EXIT_OK ? conclude(migration) : code;
}

/* --- options ---------------------------------------------------------------------------------- */

static int choose_notifications(struct migration *migration, const char *text) {
    if (text == NULL) {
        return EXIT_OK;
    }
    bool enables = strcmp(text, "enable") == 0;
    migration->notifications.mode = enables ? NOTIFICATIONS_ENABLE : NOTIFICATIONS_ASSUME;
    return enables || strcmp(text, "assume") == 0
               ? EXIT_OK
               : cli_fail(migration->cli, EXIT_USAGE,
                          "--notifications must be enable or assume, not '%s'", text);
}

static int read_options(struct migration *migration, const struct arguments *arguments) {
    struct cli *cli = migration->cli;
    migration->follows =
        !migration->is_untracked && argument_option(arguments, "until-caught-up") == NULL;
    migration->within_ms =
        migration->follows && isatty(STDERR_FILENO) == 1 ? INTERACTIVE_WITHIN_MS : 0;
    int code = keyv_choose(&migration->keyv_converter, cli, arguments);
    migration->selection.has_all_databases =
        !cli->has_database && migration->keyv_converter.kind == KEYV_NONE;
    code = code == EXIT_OK ? import_choose_keys_max(cli, arguments, &migration->keys_max) : code;
    code = code == EXIT_OK ? argument_within(cli, arguments, &migration->within_ms) : code;
    code = code == EXIT_OK ? argument_duration(cli, arguments, "quiet-period", &migration->quiet_ms)
                           : code;
    code = code == EXIT_OK
               ? argument_duration(cli, arguments, "reconnect", &migration->reconnect_ms)
               : code;
    code = code == EXIT_OK
               ? choose_notifications(migration, argument_option(arguments, "notifications"))
               : code;
    return code == EXIT_OK
               ? progress_start(&migration->progress, cli, argument_option(arguments, "progress"),
                                migration->mode.is_dry ? "checked" : "imported", "key")
               : code;
}

int import_redis(struct cli *cli, const struct arguments *arguments, const char *source,
                 const struct import_mode *mode) {
    bool is_dump = !is_redis_url(source);
    struct dump_server server = {0};
    struct migration migration = {.cli = cli,
                                  .mode = *mode,
                                  .is_dump = is_dump,
                                  .is_untracked = is_dump,
                                  .notifications.is_dry = mode->is_dry,
                                  .keys_max = KEYS_MAX,
                                  .quiet_ms = QUIET_MS,
                                  .reconnect_ms = RECONNECT_MS};
    cli_runner_init(&migration.runner, cli, false);
    migration.loader.runner = &migration.runner.base;
    migration.limits = (struct import_limits){
        .cli = cli, .is_optional = mode->is_dry, .timeout_ms = migration.runner.timeout_ms};
    int code = read_options(&migration, arguments);
    if (code == EXIT_OK) {
        code = source_options_read(&migration.selection, cli, arguments, is_dump ? NULL : source);
    }
    if (code == EXIT_OK && is_dump) {
        const char *path = mode->unpacked_path != NULL ? mode->unpacked_path : source;
        code = dump_server_start(&server, cli, source, path, &migration.selection.url);
        migration.is_aof = server.is_aof;
        code = code == EXIT_OK ? source_choose_dump_database(&migration.selection, cli) : code;
    }
    code = code == EXIT_OK ? connect_source(&migration) : code;
    code = code == EXIT_OK && !mode->is_dry ? prepare_writing(&migration) : code;
    code = code == EXIT_OK ? copy(&migration) : code;
    code = code == EXIT_OK ? report(&migration) : code;
    connect_restore_settings(&migration);
    stage_abort(&migration.stage);
    migration_free(&migration);
    dump_server_stop(&server);
    return code;
}
