#include "client/cli/migration/import_redis.h"

#include <inttypes.h>
#include <unistd.h>

#include "base/json.h"
#include "base/plural.h"
#include "client/cli/migration/findings.h"
#include "client/cli/migration/follow.h"
#include "client/cli/migration/scan.h"
#include "client/cli/redis/rdb_server.h"
#include "client/cli/redis/redis_info.h"
#include "client/cli/transfer/import_eviction.h"
#include "client/cli/units.h"
#include "os/clock.h"

enum {
    QUIET_MS = 2000,
    RECONNECT_MS = 5 * 60 * 1000,
    RETRY_MS = 250,
    FAILURES_MAX = 10,
    INTERACTIVE_WITHIN_MS = 60 * 60 * 1000
};

/* --- connecting ------------------------------------------------------------------------------- */

/* DBSIZE fails while the server is loading its data. */
static enum error_code open_source(struct migration *migration, struct error *error) {
    uint64_t n_keys;
    redis_source_close(&migration->source);
    enum error_code code =
        redis_source_open(&migration->source, &migration->url, migration->pattern, error);
    return code == ERROR_NONE ? redis_source_count(&migration->source, &n_keys, error) : code;
}

static enum error_code open_feed(struct migration *migration, struct error *error) {
    migration->n_flushes = redis_source_count_flushes(&migration->source);
    return redis_source_follow(&migration->source, &migration->url, &migration->notifications,
                               error);
}

/* Returns whether the server is certainly the same process as at the previous call. */
static bool update_run_id(struct migration *migration) {
    struct buffer info = redis_info(&migration->source, "server");
    struct slice id = redis_info_field(&info, "run_id");
    bool is_same = id.size > 0 && slice_equal(id, slice_of(migration->run_id));
    slice_to_text(id, migration->run_id, sizeof migration->run_id);
    buffer_free(&info);
    return is_same;
}

static int start_following(struct migration *migration) {
    struct error error = {0};
    enum error_code result = open_feed(migration, &error);
    if (result != ERROR_NONE && result != ERROR_GENERIC) {
        return migration_fail(migration, &error);
    }
    (void)update_run_id(migration);
    migration->is_untracked = result != ERROR_NONE;
    if (migration->is_untracked && migration->follows) {
        return cli_fail(
            migration->cli, EXIT_REFUSED,
            "%s does not support change tracking (CLIENT TRACKING, since Redis 6: %s), and "
            "notify-keyspace-events is unreadable or lacks EA. Pass --notifications enable to set "
            "it during the import, or set it yourself and pass --notifications assume. Otherwise "
            "stop its writers, and copy it with --until-caught-up",
            migration->url.label, error.message);
    }
    if (migration->is_untracked || migration->source.uses_notifications) {
        cli_note(migration->cli, "%s does not support change tracking: %s", migration->url.label,
                 migration->is_untracked ? "do not write to it during the import"
                                         : "using keyspace notifications");
    }
    return EXIT_OK;
}

static int begin_replacement(struct migration *migration) {
    struct cli *cli = migration->cli;
    enum staging staging = STAGING_UNAVAILABLE;
    int code = cli_confirm(cli, migration->mode.is_confirmed,
                           "Delete all keys of %sproject %s, and copy those of %s?",
                           cli->has_database ? "this database of " : "",
                           ikv_project_name(cli->project), migration->url.label);
    code = code == EXIT_OK
               ? import_limits_get_staging(&migration->limits, migration->mode.overdraft, &staging)
               : code;
    if (staging != STAGING_UNAVAILABLE) {
        stage_init(&migration->stage, &migration->runner.base);
        migration->stage.overdraws = staging == STAGING_OVERDRAWS;
        migration->loader = (struct loader){.runner = &migration->stage.base, .has_level_6 = true};
    } else if (code == EXIT_OK) {
        ikv_bytes flush = ikv_text(migration->copies_all_databases ? "FLUSHALL" : "FLUSHDB");
        int error = ikv_command(cli->project, 1, &flush, migration->runner.timeout_ms, NULL);
        code = error == IKV_OK ? EXIT_OK : cli_fail_reply(cli, error, NULL, "clear");
    }
    return code;
}

static int start(struct migration *migration) {
    struct error error = {0};
    if (open_source(migration, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    const char *warning = redis_source_warning(&migration->source);
    if (warning != NULL) {
        cli_note(migration->cli, "%s %s", migration->url.label, warning);
    }
    int code = migration->is_untracked ? EXIT_OK : start_following(migration);
    if (code == EXIT_OK && !migration->mode.is_dry) {
        code = migration_read_space(migration, &migration->space);
    }
    return code == EXIT_OK && migration->mode.replaces && !migration->mode.is_dry
               ? begin_replacement(migration)
               : code;
}

/* --- reconnecting ----------------------------------------------------------------------------- */

/* An import that has never written anything probably has a wrong address. */
static bool may_reconnect(const struct migration *migration, int code) {
    const struct redis_source *source = &migration->source;
    bool has_written = migration->phase > PHASE_SCAN || migration->state.count > 0 ||
                       migration->loader.next_piece > 0 || migration->n_failures > 0;
    return (code == EXIT_UNREACHABLE || code == EXIT_OUTCOME_UNKNOWN) &&
           (source->data.is_lost || source->feed.is_lost ||
            (migration->runner.base.has_failed && has_written)) &&
           !migration->is_untracked && !source->was_flushed && migration->n_failures < FAILURES_MAX;
}

static bool try_to_connect(struct migration *migration, struct error *error) {
    const ikv_bytes probe = ikv_text("DBSIZE");
    int result = ikv_command(migration->cli->project, 1, &probe, 0, NULL);
    if (result != IKV_OK) {
        error_set(error, ERROR_IO, "the cluster: %s", ikv_strerror(result));
        return false;
    }
    migration->runner.base.has_failed = false;
    return open_source(migration, error) == ERROR_NONE && open_feed(migration, error) == ERROR_NONE;
}

static int reconnect(struct migration *migration) {
    struct error error = {0};
    char limit[UNITS_TEXT_SIZE];
    uint64_t until_ms = clock_monotonic_ms() + (uint64_t)migration->reconnect_ms;
    uint64_t n_keys = migration->n_source_keys;
    migration->n_failures++;
    cli_note(migration->cli, "reconnecting for up to %s; do not switch yet",
             units_format_duration((uint64_t)migration->reconnect_ms, limit));
    while (!try_to_connect(migration, &error)) {
        if (cli_interrupted || clock_monotonic_ms() >= until_ms) {
            return cli_fail(migration->cli, EXIT_UNREACHABLE, "cannot reconnect: %s",
                            error.message);
        }
        clock_sleep_ms(RETRY_MS);
    }
    int code = scan_find_databases(migration);
    /* After a restart without persistence, the project has the only copy. */
    if (code == EXIT_OK && !update_run_id(migration) && 2 * migration->n_source_keys < n_keys) {
        return cli_fail(migration->cli, EXIT_REFUSED,
                        "%s has come back with %" PRIu64
                        " of its %s; the import stops so that the project keeps its copy",
                        migration->url.label, migration->n_source_keys, COUNTED(n_keys, "key"));
    }
    return code == EXIT_OK ? loader_clean_up(&migration->loader) : code;
}

/* --- copying ---------------------------------------------------------------------------------- */

static int copy_while_connected(struct migration *migration) {
    int code = scan_copy_all(migration);
    if (code == EXIT_OK && migration->phase == PHASE_SCAN) {
        migration->phase = PHASE_CATCH_UP;
        migration->state.done = migration->state.total;
        progress_end(&migration->progress, &migration->state, false);
        if (migration->follows) { /* The user must know these before the applications stop. */
            findings_report(migration, false);
        }
    }
    return code == EXIT_OK && !migration->is_untracked ? follow_source(migration) : code;
}

static int copy(struct migration *migration) {
    int code = copy_while_connected(migration);
    for (bool is_connected = true; is_connected && may_reconnect(migration, code);) {
        code = reconnect(migration);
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
        cli_note(migration->cli,
                 "not all keys are copied, so run the import again with --strategy replace");
    }
    return code;
}

static int conclude(const struct migration *migration, bool is_file) {
    const struct cli *cli = migration->cli;
    const char *label = migration->url.label;
    uint64_t left = skipped_keys_count(&migration->skipped_keys) + migration->n_in_other_databases;
    bool is_exact = migration->late_keys.count == 0;
    int code = import_eviction_report(cli, &migration->evictions, migration->mode.is_dry);
    if (!is_exact && migration->follows) {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT,
                        "%s is still receiving writes, so do not switch. Stop its writers, and run "
                        "the import again with --strategy replace",
                        label);
    }
    if (!is_exact) {
        cli_note(cli,
                 "%s is still receiving writes: later changes are not copied, and a large "
                 "collection that is being written may be inconsistent",
                 label);
    }
    if (left > 0) {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT, "%s of %s cannot be imported%s",
                        COUNTED(left, "key"), label,
                        migration->mode.is_dry || !is_exact || code != EXIT_OK ? ""
                        : migration->mode.replaces
                            ? "; all others are copied, and have replaced the project's keys"
                            : "; all others are copied");
    }
    bool is_assumed = migration->source.uses_notifications &&
                      migration->notifications.mode == NOTIFICATIONS_ASSUME;
    if (!migration->mode.is_dry && is_exact && code == EXIT_OK) {
        cli_note(cli, "all keys of %s are copied%s", label,
                 migration->is_untracked && !is_file
                     ? ", but changes made during the import may be missing"
                 : is_assumed ? " if its notifications were complete; check with invoke-kv compare"
                              : "");
    }
    return code;
}

static int report(struct migration *migration, bool is_file) {
    struct cli *cli = migration->cli;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, migration->mode.is_dry ? "checked" : "imported",
                          migration->state.count);
        json_put_unsigned(&cli->out, "changes", migration->changes);
        json_put_unsigned(&cli->out, "bytes", migration->state.bytes);
        json_put_bool(&cli->out, "still_written", migration->late_keys.count > 0);
        skipped_keys_put(&migration->skipped_keys, cli);
    }
    findings_report(migration, true);
    follow_report_writers(migration, true);
    int code = migration->mode.is_dry ? findings_check_quota(migration)
                                      : migration_count_evictions(migration);
    if (cli->json) {
        import_evictions_put(&migration->evictions, &cli->out);
        cli_json_close(cli);
    }
    return code == EXIT_OK ? conclude(migration, is_file) : code;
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
    migration->pattern = argument_option(arguments, "match");
    migration->follows =
        !migration->is_untracked && argument_option(arguments, "until-caught-up") == NULL;
    migration->within_ms =
        migration->follows && isatty(STDERR_FILENO) == 1 ? INTERACTIVE_WITHIN_MS : 0;
    int code = keyv_choose(&migration->keyv_converter, cli, arguments);
    migration->copies_all_databases =
        !cli->has_database && migration->keyv_converter.kind == KEYV_NONE;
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
    bool is_file = !is_redis_url(source);
    struct rdb_server server = {0};
    struct error error = {0};
    struct migration migration = {.cli = cli,
                                  .mode = *mode,
                                  .is_untracked = mode->is_dry || is_file,
                                  .quiet_ms = QUIET_MS,
                                  .reconnect_ms = RECONNECT_MS};
    cli_runner_init(&migration.runner, cli, false);
    migration.loader.runner = &migration.runner.base;
    migration.limits = (struct import_limits){
        .cli = cli, .is_optional = mode->is_dry, .timeout_ms = migration.runner.timeout_ms};
    cli_catch_signals();
    int code = read_options(&migration, arguments);
    if (code == EXIT_OK && is_file) {
        code = rdb_server_start(&server, cli, source, &migration.url);
    } else if (code == EXIT_OK &&
               redis_url_parse_source(source, &migration.url, &migration.copies_all_databases,
                                      &error) != ERROR_NONE) {
        code = cli_fail(cli, EXIT_USAGE, "%s", error.message);
    }
    code = code == EXIT_OK ? start(&migration) : code;
    code = code == EXIT_OK ? copy(&migration) : code;
    code = code == EXIT_OK ? report(&migration, is_file) : code;
    if (!redis_source_restore_notifications(&migration.source, &migration.notifications)) {
        cli_note(cli, "warning: cannot set notify-keyspace-events of %s back to '%s'",
                 migration.url.label, migration.notifications.original);
    }
    stage_abort(&migration.stage);
    migration_free(&migration);
    rdb_server_stop(&server);
    return code;
}
