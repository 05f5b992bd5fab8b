#include "client/cli/transfer/import_redis.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/mem.h"
#include "client/cli/progress.h"
#include "client/cli/transfer/import_file.h"

enum {
    COMMAND_BYTES = 96, /* per key in a transaction, not counting the project's name */
    LISTEN_MS = 200,
    PING_EVERY = 50 /* idle waits */
};

/* The memory limit for pending changed keys. Beyond it, the source changes faster than the copy. */
#define BACKLOG_MAX (256 * MIB)

struct migration {
    struct cli *cli;
    struct redis_url url;
    struct redis_source source;
    struct progress progress;
    struct progress_state state;
    struct skipped_keys skipped_keys;
    struct keyv keyv;
    struct cli_runner runner;
    uint64_t changes; /* changes copied after the scan */
    uint64_t written; /* those that were not deletions or expirations */
    bool is_dry;
    bool replaces;
    bool follows;          /* run until interrupted, instead of until caught up */
    bool is_untracked;     /* the server does not report changes */
    bool is_scan_complete; /* the initial copy is complete */
};

static int fail_source(const struct migration *migration, const struct error *error) {
    bool is_login = error->code == ERROR_NOAUTH;
    const char *advice =
        is_login ? "; you can set the password in REDISCLI_AUTH"
        : migration->is_scan_complete || migration->state.count > 0
            ? "; not all keys are copied, so run the import again with --strategy replace"
            : "";
    return cli_fail(migration->cli, is_login ? EXIT_REFUSED : EXIT_UNREACHABLE, "%s: %s%s",
                    migration->url.label, error->message, advice);
}

/* --- into the project ------------------------------------------------------------------------- */

/* The key's name in the project. */
static struct slice name_of(struct migration *migration, const struct redis_item *item) {
    struct slice key = item->entry.key;
    if (migration->keyv.kind != KEYV_NONE) {
        keyv_from_redis(&migration->keyv, &key);
        keyv_convert_name(&migration->keyv, &key);
    }
    return key;
}

/* A key that is missing or has an unsupported type is deleted, so that no older value remains. */
static void add_item(struct migration *migration, struct redis_item *item) {
    struct entry entry = item->entry;
    if (item->kind == REDIS_STRING && migration->keyv.kind != KEYV_NONE) {
        /* The TTL comes from Redis, not from Keyv's wrapper. */
        keyv_from_redis(&migration->keyv, &entry.key);
        enum keyv_result result = keyv_convert(&migration->keyv, &entry, 0);
        if (result == KEYV_EXPIRED) {
            item->kind = REDIS_MISSING;
        } else if (result == KEYV_BAD) {
            item->kind = REDIS_NOT_KEYV;
            skipped_keys_add(&migration->skipped_keys, item->kind, item->entry.key);
        }
        entry.ttl_ms = item->entry.ttl_ms;
    }
    if (item->kind == REDIS_STRING) {
        import_add_entry(&migration->runner.base, &entry);
    } else {
        runner_add_key(&migration->runner.base, "DEL", name_of(migration, item));
    }
}

static int skip_large_value(struct migration *migration, const struct redis_item *item) {
    struct slice key = name_of(migration, item);
    int existed;
    skipped_keys_add(&migration->skipped_keys, REDIS_BAD_VALUE, item->entry.key);
    int error = ikv_delete(migration->cli->project, ikv_bytes_of(key.data, key.size),
                           migration->runner.timeout_ms, &existed);
    return error == IKV_OK ? EXIT_OK : cli_fail_reply(migration->cli, error, NULL, "delete");
}

static int check_item(struct migration *migration, const struct redis_item *item,
                      struct runner_result result) {
    struct slice text = result.text;
    if (result.type != RUNNER_ERROR) {
        bool is_copied = item->kind == REDIS_STRING;
        migration->state.count += is_copied && !migration->is_scan_complete;
        migration->changes += migration->is_scan_complete;
        migration->written += is_copied && migration->is_scan_complete;
        migration->state.bytes += item->entry.key.size + item->entry.value.size;
        return EXIT_OK;
    }
    if (text.size >= 6 && memcmp(text.data, "TOOBIG", 6) == 0) {
        return skip_large_value(migration, item);
    }
    return cli_fail(migration->cli, EXIT_REFUSED, "%.*s", (int)text.size, (const char *)text.data);
}

static int write_group(struct migration *migration, struct redis_item *items, size_t count) {
    struct runner *runner = &migration->runner.base;
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind != REDIS_BAD_KEY) {
            add_item(migration, &items[i]);
        }
    }
    migration->runner.returns_too_big = count == 1;
    int code = migration->runner.n_commands > 0 ? runner->exec(runner) : EXIT_OK;
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        if (items[i].kind != REDIS_BAD_KEY) {
            code = check_item(migration, &items[i], runner->next(runner));
        }
    }
    return code == CLI_RUNNER_TOO_BIG ? skip_large_value(migration, items) : code;
}

/* --- from the source -------------------------------------------------------------------------- */

/* Returns how many items to copy in one batch. A large value is copied alone, because with others
 * it could exceed the size limit of a transaction. */
static size_t group_size(const struct cli *cli, const struct redis_item *items, size_t count) {
    size_t overhead = COMMAND_BYTES + strlen(ikv_project_name(cli->project));
    size_t bytes = 0;
    size_t n = 0;
    while (n < count) {
        bytes += overhead + items[n].entry.key.size +
                 (items[n].kind == REDIS_STRING ? items[n].size : 0);
        if (n > 0 && bytes > IMPORT_TRANSACTION_BYTES) {
            break;
        }
        n++;
    }
    return n;
}

static int copy_group(struct migration *migration, struct redis_item *items, size_t count) {
    struct error error = {0};
    int code = redis_source_read(&migration->source, items, count, &error) == ERROR_NONE
                   ? write_group(migration, items, count)
                   : fail_source(migration, &error);
    redis_items_free(items, count);
    progress_update(&migration->progress, &migration->state);
    return code;
}

static void count_only(struct migration *migration, const struct redis_item *items, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind == REDIS_STRING) {
            migration->state.count++;
            migration->state.bytes += items[i].entry.key.size + items[i].size;
        }
    }
    progress_update(&migration->progress, &migration->state);
}

/* Whether the key belongs to the Keyv namespace that is being imported. */
static bool is_wanted(struct migration *migration, struct slice key) {
    if (migration->keyv.kind == KEYV_NONE) {
        return true;
    }
    keyv_from_redis(&migration->keyv, &key);
    return keyv_convert_name(&migration->keyv, &key);
}

/* Older releases of @keyv/redis keep a set of each namespace's keys, which holds no data. */
static bool is_keyv_index(const struct migration *migration, const struct redis_item *item) {
    static const char prefix[] = "namespace:";
    struct slice key = item->entry.key;
    return migration->keyv.kind != KEYV_NONE && item->kind == REDIS_SET &&
           key.size >= sizeof prefix && memcmp(key.data, prefix, sizeof prefix - 1) == 0;
}

static size_t keep_wanted(struct migration *migration, struct redis_item *items, size_t count) {
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        if (is_wanted(migration, items[i].entry.key)) {
            items[n++] = items[i];
        }
    }
    return n;
}

static int copy_items(struct migration *migration, struct redis_item *items, size_t count) {
    struct error error = {0};
    int code = EXIT_OK;
    count = keep_wanted(migration, items, count);
    if (redis_source_measure(&migration->source, items, count, &error) != ERROR_NONE) {
        return fail_source(migration, &error);
    }
    for (size_t i = 0; i < count; i++) {
        if (name_of(migration, &items[i]).size == 0) {
            items[i].kind = REDIS_BAD_KEY;
        }
        if (items[i].kind != REDIS_STRING && items[i].kind != REDIS_MISSING &&
            !is_keyv_index(migration, &items[i])) {
            skipped_keys_add(&migration->skipped_keys, items[i].kind, items[i].entry.key);
        }
    }
    if (migration->is_dry) {
        count_only(migration, items, count);
        return EXIT_OK;
    }
    for (size_t i = 0; i < count && code == EXIT_OK;) {
        size_t n = group_size(migration->cli, items + i, count - i);
        code = copy_group(migration, items + i, n);
        i += n;
    }
    return code;
}

/* --- changes ---------------------------------------------------------------------------------- */

static int listen_for(struct migration *migration, int wait_ms) {
    struct error error = {0};
    if (migration->is_untracked) {
        return EXIT_OK;
    }
    if (redis_source_listen(&migration->source, wait_ms, &error) != ERROR_NONE) {
        return fail_source(migration, &error);
    }
    if (key_set_memory(&migration->source.changed) > BACKLOG_MAX) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s is written to faster than its keys can be copied; run the import again "
                        "when the load is lower",
                        migration->url.label);
    }
    return EXIT_OK;
}

/* Copies the keys that are known to have changed. Further changes are collected meanwhile. */
static int copy_changed(struct migration *migration) {
    struct redis_item *items = mem_zalloc(SOURCE_BATCH_KEYS, sizeof *items);
    struct key_set changed = migration->source.changed;
    size_t at = 0;
    int code = EXIT_OK;
    migration->source.changed = (struct key_set){.count = 0};
    for (bool is_end = false; !is_end && code == EXIT_OK;) {
        size_t count = 0;
        while (count < SOURCE_BATCH_KEYS && !is_end) {
            items[count] = (struct redis_item){.size = 0};
            is_end = !key_set_next(&changed, &at, &items[count].entry.key);
            count += !is_end;
        }
        code = copy_items(migration, items, count);
        code = code == EXIT_OK ? listen_for(migration, 0) : code;
    }
    key_set_free(&changed);
    mem_free(items);
    return code;
}

/* Copies changes until a round has at most one batch. The project then contains every write from
 * before that round. */
static int catch_up(struct migration *migration) {
    struct error error = {0};
    size_t waited = SOURCE_BATCH_KEYS + 1;
    int code = EXIT_OK;
    while (code == EXIT_OK && waited > SOURCE_BATCH_KEYS && !migration->is_untracked) {
        if (redis_source_sync(&migration->source, &error) != ERROR_NONE) {
            return fail_source(migration, &error);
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
        code = copy_items(migration, items, count);
        at += count;
    }
    mem_free(items);
    migration->state.done += keys->elements;
    return code;
}

static int copy_all(struct migration *migration) {
    struct error error = {0};
    bool is_last = false;
    int code = EXIT_OK;
    while (code == EXIT_OK && !is_last && !cli_interrupted) {
        redisReply *keys;
        if (redis_source_scan(&migration->source, &keys, &is_last, &error) != ERROR_NONE) {
            return fail_source(migration, &error);
        }
        code = copy_scanned(migration, keys);
        freeReplyObject(keys);
        code = code == EXIT_OK ? listen_for(migration, 0) : code;
    }
    return code == EXIT_OK && cli_interrupted ? EXIT_INTERRUPTED : code;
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
    if (++*n_idle < PING_EVERY) {
        return EXIT_OK;
    }
    *n_idle = 0;
    return redis_source_ping(&migration->source, &error) == ERROR_NONE
               ? EXIT_OK
               : fail_source(migration, &error);
}

static int follow(struct migration *migration) {
    unsigned n_idle = 0;
    int code = EXIT_OK;
    cli_note(migration->cli,
             "caught up with %s, and following its changes. To switch: stop its writers, press "
             "Ctrl-C here, and start your applications with invoke-kv",
             migration->url.label);
    while (code == EXIT_OK && !cli_interrupted) {
        code = listen_for(migration, LISTEN_MS);
        if (code == EXIT_OK && migration->source.changed.count > 0) {
            code = copy_changed(migration);
        } else if (code == EXIT_OK) {
            code = keep_alive(migration, &n_idle);
        }
        code = code == EXIT_OK ? check_flushed(migration) : code;
    }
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
        return fail_source(migration, &error);
    }
    int code = copy_changed(migration);
    *is_still_written = migration->written > before;
    return code == EXIT_OK ? check_flushed(migration) : code;
}

static int report(struct migration *migration, bool is_still_written) {
    struct cli *cli = migration->cli;
    uint64_t left = skipped_keys_count(&migration->skipped_keys);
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
    if (is_still_written) {
        cli_note(cli, "%s is still receiving writes: later changes are not copied",
                 migration->url.label);
    }
    if (left > 0) {
        return cli_fail(cli, EXIT_NO, "%" PRIu64 " keys of %s cannot be imported%s", left,
                        migration->url.label, migration->is_dry ? "" : "; all others are copied");
    }
    if (!migration->is_dry && !is_still_written) {
        cli_note(cli, "all keys of %s are copied%s", migration->url.label,
                 migration->is_untracked ? ", but changes made during the import may be missing"
                                         : "");
    }
    return EXIT_OK;
}

static int migrate(struct migration *migration) {
    bool is_still_written = false;
    int code = copy_all(migration);
    code = code == EXIT_OK && !migration->is_dry ? catch_up(migration) : code;
    code = code == EXIT_OK ? check_flushed(migration) : code;
    migration->state.done = migration->state.total;
    progress_end(&migration->progress, &migration->state, code != EXIT_OK);
    if (code == EXIT_INTERRUPTED) {
        return cli_fail(migration->cli, code, "interrupted: not all keys are copied");
    }
    migration->is_scan_complete = code == EXIT_OK;
    if (code == EXIT_OK && migration->follows) {
        code = follow(migration);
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
        return fail_source(migration, &error);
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

static int clear_project(const struct migration *migration, bool is_confirmed) {
    struct cli *cli = migration->cli;
    int code =
        cli_confirm(cli, is_confirmed, "Delete all keys of project %s, and copy those of %s?",
                    ikv_project_name(cli->project), migration->url.label);
    if (code == EXIT_OK) {
        int error = ikv_clear(cli->project, migration->runner.timeout_ms);
        code = error == IKV_OK ? EXIT_OK : cli_fail_reply(cli, error, NULL, "clear");
    }
    return code;
}

static int start(struct migration *migration, const struct arguments *arguments) {
    struct error error = {0};
    const char *pattern = argument_option(arguments, "match");
    if (redis_source_open(&migration->source, &migration->url, pattern, &error) != ERROR_NONE ||
        redis_source_count(&migration->source, &migration->state.total, &error) != ERROR_NONE) {
        return fail_source(migration, &error);
    }
    const char *warning = redis_source_warning(&migration->source);
    if (warning != NULL) {
        cli_note(migration->cli, "%s %s", migration->url.label, warning);
    }
    int code = migration->is_dry ? EXIT_OK : start_following(migration);
    migration->is_untracked = migration->is_untracked || migration->is_dry;
    if (code == EXIT_OK && migration->replaces && !migration->is_dry) {
        code = clear_project(migration, argument_option(arguments, "yes") != NULL);
    }
    return code;
}

static int read_url(struct migration *migration, const char *url) {
    const char *password = getenv("REDISCLI_AUTH");
    struct error error = {0};
    if (redis_url_parse(url, &migration->url, &error) != ERROR_NONE) {
        return cli_fail(migration->cli, EXIT_USAGE, "%s", error.message);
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
    migration.follows = !migration.is_dry && argument_option(arguments, "until-caught-up") == NULL;
    int code = keyv_choose(&migration.keyv, cli, arguments);
    code = code == EXIT_OK ? read_url(&migration, url) : code;
    code = code == EXIT_OK
               ? progress_start(&migration.progress, cli, argument_option(arguments, "progress"),
                                migration.is_dry ? "checked" : "imported", "keys")
               : code;
    cli_catch_signals();
    code = code == EXIT_OK ? start(&migration, arguments) : code;
    code = code == EXIT_OK ? migrate(&migration) : code;
    redis_source_close(&migration.source);
    skipped_keys_free(&migration.skipped_keys);
    cli_runner_free(&migration.runner);
    keyv_free(&migration.keyv);
    return code;
}
