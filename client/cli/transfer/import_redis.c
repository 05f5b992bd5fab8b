#include "client/cli/transfer/import_redis.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/mem.h"
#include "client/cli/progress.h"
#include "client/cli/transfer/migration.h"

enum {
    LISTEN_MS = 200,
    IDLE_POLLS_PER_PING = 50 /* idle waits */
};

/* The memory limit for pending changed keys. Beyond it, the source changes faster than the copy. */
#define BACKLOG_MAX (256 * MIB)

/* --- databases -------------------------------------------------------------------------------- */

static int find_databases(struct migration *migration, struct redis_databases *found) {
    struct error error = {0};
    *found = (struct redis_databases){0};
    if (migration->copies_all_databases &&
        redis_source_databases(&migration->source, found, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    if (found->n_keys + found->n_keys_in_unsupported_dbs > 0 &&
        !migration_has_collections(migration)) {
        *found = (struct redis_databases){0};
    }
    migration->n_in_other_databases = found->n_keys_in_unsupported_dbs;
    migration->databases |= 1 | found->used;
    return EXIT_OK;
}

static bool is_used(const struct migration *migration, unsigned database) {
    return (migration->databases & 1U << database) != 0;
}

static int select_database(struct migration *migration, unsigned database) {
    struct error error = {0};
    migration->loader.runner->database = database;
    return redis_source_select(&migration->source, database, &error) == ERROR_NONE
               ? EXIT_OK
               : migration_fail(migration, &error);
}

/* --- changes ---------------------------------------------------------------------------------- */

static int poll_source_changes(struct migration *migration, int wait_ms) {
    struct error error = {0};
    if (migration->is_untracked) {
        return EXIT_OK;
    }
    if (redis_source_listen(&migration->source, wait_ms, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    if (key_set_memory(&migration->source.changed) > BACKLOG_MAX) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s is written to faster than its keys can be copied; run the import again "
                        "when the load is lower",
                        migration->url.label);
    }
    return EXIT_OK;
}

static int copy_named_keys(struct migration *migration, unsigned database,
                           const struct key_set *names) {
    struct redis_item *items = mem_zalloc(SOURCE_BATCH_KEYS, sizeof *items);
    size_t at = 0;
    int code = select_database(migration, database);
    for (bool is_end = false; !is_end && code == EXIT_OK;) {
        size_t count = 0;
        while (count < SOURCE_BATCH_KEYS && !is_end) {
            items[count] = (struct redis_item){.size = 0};
            is_end = !key_set_next(names, &at, &items[count].entry.key);
            count += !is_end;
        }
        code = migration_copy(migration, items, count);
        code = code == EXIT_OK ? poll_source_changes(migration, 0) : code;
    }
    mem_free(items);
    return code;
}

/* Copies the named keys from every database, because the source does not report in which one a key
 * has changed. Empties `names` first, so that it can collect further changes meanwhile. */
static int recopy_in_all_databases(struct migration *migration, struct key_set *names) {
    struct key_set taken = *names;
    struct redis_databases found;
    *names = (struct key_set){.count = 0};
    int code = find_databases(migration, &found);
    for (unsigned database = 0; database < LIMIT_DATABASES && code == EXIT_OK; database++) {
        code =
            is_used(migration, database) ? copy_named_keys(migration, database, &taken) : EXIT_OK;
    }
    key_set_free(&taken);
    return code;
}

static int copy_changed(struct migration *migration) {
    return recopy_in_all_databases(migration, &migration->source.changed);
}

/* Copies changes until a round has at most one batch. The project then contains every write from
 * before that round. */
static int catch_up(struct migration *migration) {
    struct error error = {0};
    size_t waited = SOURCE_BATCH_KEYS + 1;
    int code = EXIT_OK;
    while (code == EXIT_OK && waited > SOURCE_BATCH_KEYS && !migration->is_untracked) {
        if (redis_source_sync(&migration->source, &error) != ERROR_NONE) {
            return migration_fail(migration, &error);
        }
        waited = migration->source.changed.count;
        code = copy_changed(migration);
        if (code == EXIT_OK && cli_interrupted && !migration->is_scan_complete) {
            return EXIT_INTERRUPTED;
        }
    }
    return code;
}

/* --- all keys --------------------------------------------------------------------------------- */

static int copy_scanned(struct migration *migration, const redisReply *keys) {
    struct redis_item *items = mem_zalloc(SOURCE_BATCH_KEYS, sizeof *items);
    int code = EXIT_OK;
    for (size_t at = 0; at < keys->elements && code == EXIT_OK;) {
        size_t count = keys->elements - at;
        count = count < SOURCE_BATCH_KEYS ? count : SOURCE_BATCH_KEYS;
        for (size_t i = 0; i < count; i++) {
            const redisReply *key = keys->element[at + i];
            items[i] = (struct redis_item){.entry = {.key = slice_make(key->str, key->len)}};
        }
        code = migration_copy(migration, items, count);
        at += count;
    }
    mem_free(items);
    migration->state.done += keys->elements;
    return code;
}

static int copy_database(struct migration *migration, unsigned database) {
    struct error error = {0};
    bool is_last = false;
    int code = select_database(migration, database);
    while (code == EXIT_OK && !is_last && !cli_interrupted) {
        redisReply *keys;
        if (redis_source_scan(&migration->source, &keys, &is_last, &error) != ERROR_NONE) {
            return migration_fail(migration, &error);
        }
        code = copy_scanned(migration, keys);
        freeReplyObject(keys);
        code = code == EXIT_OK ? poll_source_changes(migration, 0) : code;
    }
    return code == EXIT_OK && cli_interrupted ? EXIT_INTERRUPTED : code;
}

static int copy_all(struct migration *migration) {
    struct redis_databases found;
    int code = find_databases(migration, &found);
    migration->state.total += found.n_keys;
    for (unsigned database = 0; database < LIMIT_DATABASES && code == EXIT_OK; database++) {
        code = is_used(migration, database) ? copy_database(migration, database) : EXIT_OK;
    }
    return code;
}

/* --- following changes until the cutover ------------------------------------------------------ */

/* FLUSHALL and FLUSHDB do not report which keys they delete. */
static int check_flushed(const struct migration *migration) {
    if (!migration->source.was_flushed) {
        return EXIT_OK;
    }
    return cli_fail(migration->cli, EXIT_UNREACHABLE,
                    "%s: FLUSHALL or FLUSHDB ran during the import, so the deleted keys are "
                    "unknown: run the import again, with --strategy replace",
                    migration->url.label);
}

static int keep_alive(struct migration *migration, unsigned *n_idle) {
    struct error error = {0};
    if (++*n_idle < IDLE_POLLS_PER_PING) {
        return EXIT_OK;
    }
    *n_idle = 0;
    return redis_source_ping(&migration->source, &error) == ERROR_NONE
               ? EXIT_OK
               : migration_fail(migration, &error);
}

static int follow_source_changes(struct migration *migration) {
    unsigned n_idle = 0;
    int code = EXIT_OK;
    cli_note(migration->cli,
             "caught up with %s, and following its changes. To switch: stop its writers, press "
             "Ctrl-C here, and start your applications with invoke-kv",
             migration->url.label);
    while (code == EXIT_OK && !cli_interrupted) {
        code = poll_source_changes(migration, LISTEN_MS);
        if (code == EXIT_OK && migration->source.changed.count > 0) {
            code = copy_changed(migration);
        } else if (code == EXIT_OK) {
            code = keep_alive(migration, &n_idle);
        }
        code = code == EXIT_OK ? check_flushed(migration) : code;
    }
    /* Redis does not report changes to consumer groups, such as XREADGROUP and XACK. */
    code = code == EXIT_OK ? recopy_in_all_databases(migration, &migration->streams) : code;
    return code == EXIT_OK ? catch_up(migration) : code;
}

/* Finds out whether the source still receives writes. Expirations do not count, so the latest
 * changes must be read to distinguish them. */
static int check_late_writes(struct migration *migration, bool *is_still_written) {
    struct error error = {0};
    uint64_t before = migration->written;
    if (migration->is_untracked) {
        return EXIT_OK;
    }
    if (redis_source_sync(&migration->source, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    int code = copy_changed(migration);
    *is_still_written = migration->written > before;
    return code == EXIT_OK ? check_flushed(migration) : code;
}

static int report(struct migration *migration, bool is_still_written) {
    struct cli *cli = migration->cli;
    uint64_t left = skipped_keys_count(&migration->skipped_keys) + migration->n_in_other_databases;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, migration->is_dry ? "checked" : "imported",
                          migration->state.count);
        json_put_unsigned(&cli->out, "changes", migration->changes);
        json_put_unsigned(&cli->out, "bytes", migration->state.bytes);
        json_put_bool(&cli->out, "still_written", is_still_written);
        skipped_keys_put(&migration->skipped_keys, cli);
        cli_json_close(cli);
    }
    skipped_keys_print(&migration->skipped_keys, cli);
    if (migration->n_in_other_databases > 0) {
        cli_note(cli,
                 "skipped: keys in databases that the project lacks (%" PRIu64
                 "); to copy such a database, name it in the URL",
                 migration->n_in_other_databases);
    }
    if (is_still_written) {
        cli_note(cli,
                 "%s is still receiving writes: later changes are not copied, and a large "
                 "collection that is being written may be inconsistent",
                 migration->url.label);
    }
    if (left > 0) {
        return cli_fail(cli, EXIT_NEGATIVE_RESULT, "%" PRIu64 " keys of %s cannot be imported%s",
                        left, migration->url.label,
                        migration->is_dry ? "" : "; all others are copied");
    }
    if (!migration->is_dry && !is_still_written) {
        cli_note(cli, "all keys of %s are copied%s", migration->url.label,
                 migration->is_untracked ? ", but changes made during the import may be missing"
                                         : "");
    }
    return EXIT_OK;
}

static int commit_replacement(struct migration *migration) {
    struct slice refusal;
    if (migration->loader.runner != &migration->stage.base) {
        return EXIT_OK;
    }
    migration->loader.runner = &migration->runner.base;
    int code = stage_commit(&migration->stage, !migration->copies_all_databases, &refusal);
    return refusal.size > 0 ? cli_fail(migration->cli, EXIT_REFUSED, "%.*s; nothing was changed",
                                       (int)refusal.size, (const char *)refusal.data)
                            : code;
}

static int migrate(struct migration *migration) {
    bool is_still_written = false;
    int code = copy_all(migration);
    code = code == EXIT_OK && !migration->is_dry ? catch_up(migration) : code;
    code = code == EXIT_OK ? check_flushed(migration) : code;
    code = code == EXIT_OK ? commit_replacement(migration) : code;
    migration->state.done = migration->state.total;
    progress_end(&migration->progress, &migration->state, code != EXIT_OK);
    if (code == EXIT_INTERRUPTED) {
        return cli_fail(migration->cli, code, "interrupted: not all keys are copied");
    }
    migration->is_scan_complete = code == EXIT_OK;
    if (code == EXIT_OK && migration->follows) {
        code = follow_source_changes(migration);
    }
    code = code == EXIT_OK ? check_late_writes(migration, &is_still_written) : code;
    return code == EXIT_OK ? report(migration, is_still_written) : code;
}

/* --- start ------------------------------------------------------------------------------------ */

static int start_following(struct migration *migration) {
    struct error error = {0};
    enum error_code result = redis_source_follow(&migration->source, &migration->url, &error);
    if (result == ERROR_NONE) {
        return EXIT_OK;
    }
    if (result != ERROR_GENERIC) {
        return migration_fail(migration, &error);
    }
    migration->is_untracked = true;
    if (migration->follows) {
        return cli_fail(migration->cli, EXIT_REFUSED,
                        "%s does not support change tracking (CLIENT TRACKING, since Redis 6: %s). "
                        "Stop its writers, and copy it with --until-caught-up",
                        migration->url.label, error.message);
    }
    cli_note(migration->cli,
             "%s does not support change tracking: do not write to it during the import",
             migration->url.label);
    return EXIT_OK;
}

static int begin_replacement(struct migration *migration, bool is_confirmed) {
    struct cli *cli = migration->cli;
    int code =
        cli_confirm(cli, is_confirmed, "Delete all keys of %sproject %s, and copy those of %s?",
                    cli->has_database ? "this database of " : "", ikv_project_name(cli->project),
                    migration->url.label);
    enum staging staging = STAGING_UNAVAILABLE;
    code = code == EXIT_OK ? import_limits_get_staging(&(struct import_limits){.cli = cli},
                                                       OVERDRAFT_NEVER, &staging)
                           : code;
    if (staging != STAGING_UNAVAILABLE) {
        stage_init(&migration->stage, &migration->runner.base);
        migration->loader = (struct loader){.runner = &migration->stage.base, .has_level_6 = true};
    } else if (code == EXIT_OK) {
        ikv_bytes flush = ikv_text(migration->copies_all_databases ? "FLUSHALL" : "FLUSHDB");
        int error = ikv_command(cli->project, 1, &flush, migration->runner.timeout_ms, NULL);
        code = error == IKV_OK ? EXIT_OK : cli_fail_reply(cli, error, NULL, "clear");
    }
    return code;
}

static int start(struct migration *migration, const struct arguments *arguments) {
    struct error error = {0};
    const char *pattern = argument_option(arguments, "match");
    if (redis_source_open(&migration->source, &migration->url, pattern, &error) != ERROR_NONE ||
        redis_source_count(&migration->source, &migration->state.total, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    const char *warning = redis_source_warning(&migration->source);
    if (warning != NULL) {
        cli_note(migration->cli, "%s %s", migration->url.label, warning);
    }
    int code = migration->is_dry ? EXIT_OK : start_following(migration);
    migration->is_untracked = migration->is_untracked || migration->is_dry;
    if (code == EXIT_OK && migration->replaces && !migration->is_dry) {
        code = begin_replacement(migration, argument_option(arguments, "yes") != NULL);
    }
    return code;
}

static int read_url(struct migration *migration, const char *url) {
    const char *password = getenv("REDISCLI_AUTH");
    struct error error = {0};
    if (redis_url_parse(url, &migration->url, &error) != ERROR_NONE) {
        return cli_fail(migration->cli, EXIT_USAGE, "%s", error.message);
    }
    migration->copies_all_databases = !migration->url.has_db && !migration->cli->has_database &&
                                      migration->keyv_converter.kind == KEYV_NONE;
    char *database = strrchr(migration->url.label, '/');
    if (migration->copies_all_databases && database != NULL) {
        *database = '\0';
    }
    if (password != NULL && migration->url.password[0] == '\0') {
        snprintf(migration->url.password, sizeof migration->url.password, "%s", password);
    }
    return EXIT_OK;
}

int import_redis(struct cli *cli, const struct arguments *arguments, const char *url,
                 bool replaces) {
    struct migration migration = {
        .cli = cli, .replaces = replaces, .is_dry = argument_option(arguments, "dry-run") != NULL};
    cli_runner_init(&migration.runner, cli, false);
    migration.loader.runner = &migration.runner.base;
    migration.follows = !migration.is_dry && argument_option(arguments, "until-caught-up") == NULL;
    int code = keyv_choose(&migration.keyv_converter, cli, arguments);
    code = code == EXIT_OK ? read_url(&migration, url) : code;
    code = code == EXIT_OK
               ? progress_start(&migration.progress, cli, argument_option(arguments, "progress"),
                                migration.is_dry ? "checked" : "imported", "keys")
               : code;
    cli_catch_signals();
    code = code == EXIT_OK ? start(&migration, arguments) : code;
    code = code == EXIT_OK ? migrate(&migration) : code;
    stage_abort(&migration.stage);
    redis_source_close(&migration.source);
    skipped_keys_free(&migration.skipped_keys);
    cli_runner_free(&migration.runner);
    key_set_free(&migration.streams);
    keyv_free(&migration.keyv_converter);
    return code;
}
