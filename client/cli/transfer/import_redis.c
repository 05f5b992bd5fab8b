#include "client/cli/transfer/import_redis.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/mem.h"
#include "client/cli/progress.h"
#include "client/cli/transfer/import_file.h"

enum {
    GROUP_BYTES = 1024 * 1024,
    LISTEN_MS = 200,
    PING_EVERY = 50 /* idle waits */
};

/* The memory limit for pending changed keys. Beyond it, the source changes faster than the copy. */
#define BACKLOG_MAX (256 * MIB)

struct moving {
    struct cli *cli;
    struct redis_url url;
    struct redis_source source;
    struct progress progress;
    struct progress_state state;
    struct left_out left_out;
    struct keyv keyv;
    struct cli_runner runner;
    uint64_t changes; /* changes copied after the scan */
    uint64_t written; /* those that were not deletions or expirations */
    bool is_dry;
    bool replaces;
    bool follows;  /* run until interrupted, instead of until caught up */
    bool is_blind; /* the server does not report changes */
    bool is_whole; /* the initial copy is complete */
};

static int fail_source(const struct moving *moving, const struct error *error) {
    bool is_login = error->code == ERROR_NOAUTH;
    const char *advice =
        is_login ? "; you can set the password in REDISCLI_AUTH"
        : moving->is_whole || moving->state.count > 0
            ? "; not all keys are copied, so run the import again with --strategy replace"
            : "";
    return cli_fail(moving->cli, is_login ? EXIT_REFUSED : EXIT_UNREACHABLE, "%s: %s%s",
                    moving->url.label, error->message, advice);
}

/* --- into the project ------------------------------------------------------------------------- */

/* The key's name in the project. */
static struct slice name_of(struct moving *moving, const struct redis_item *item) {
    struct slice key = item->entry.key;
    if (moving->keyv.kind != KEYV_NONE) {
        keyv_from_redis(&moving->keyv, &key);
        keyv_convert_name(&moving->keyv, &key);
    }
    return key;
}

/* A key that is missing or has an unsupported type is deleted, so that no older value remains. */
static void add_item(struct moving *moving, struct redis_item *item) {
    struct entry entry = item->entry;
    if (item->kind == REDIS_STRING && moving->keyv.kind != KEYV_NONE) {
        /* The TTL comes from Redis, not from Keyv's wrapper. */
        keyv_from_redis(&moving->keyv, &entry.key);
        enum keyv_result result = keyv_convert(&moving->keyv, &entry, 0);
        if (result == KEYV_EXPIRED) {
            item->kind = REDIS_MISSING;
        } else if (result == KEYV_BAD) {
            item->kind = REDIS_NOT_KEYV;
            left_out_add(&moving->left_out, item->kind, item->entry.key);
        }
        entry.ttl_ms = item->entry.ttl_ms;
    }
    if (item->kind == REDIS_STRING) {
        import_add_entry(&moving->runner.base, &entry);
    } else {
        runner_add_key(&moving->runner.base, "DEL", name_of(moving, item));
    }
}

static int leave_out_value(struct moving *moving, const struct redis_item *item) {
    struct slice key = name_of(moving, item);
    int existed;
    left_out_add(&moving->left_out, REDIS_BAD_VALUE, item->entry.key);
    int error = ikv_delete(moving->cli->project, ikv_bytes_of(key.data, key.size),
                           moving->runner.timeout_ms, &existed);
    return error == IKV_OK ? EXIT_OK : cli_fail_reply(moving->cli, error, NULL, "delete");
}

static int check_item(struct moving *moving, const struct redis_item *item,
                      struct runner_result result) {
    struct slice text = result.text;
    if (result.type != RUNNER_ERROR) {
        bool is_copied = item->kind == REDIS_STRING;
        moving->state.count += is_copied && !moving->is_whole;
        moving->changes += moving->is_whole;
        moving->written += is_copied && moving->is_whole;
        moving->state.bytes += item->entry.key.size + item->entry.value.size;
        return EXIT_OK;
    }
    if (text.size >= 6 && memcmp(text.data, "TOOBIG", 6) == 0) {
        return leave_out_value(moving, item);
    }
    return cli_fail(moving->cli, EXIT_REFUSED, "%.*s", (int)text.size, (const char *)text.data);
}

static int write_group(struct moving *moving, struct redis_item *items, size_t count) {
    struct runner *runner = &moving->runner.base;
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind != REDIS_BAD_KEY) {
            add_item(moving, &items[i]);
        }
    }
    moving->runner.returns_too_big = count == 1;
    int code = moving->runner.n_commands > 0 ? runner->exec(runner) : EXIT_OK;
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        if (items[i].kind != REDIS_BAD_KEY) {
            code = check_item(moving, &items[i], runner->next(runner));
        }
    }
    return code == CLI_RUNNER_TOO_BIG ? leave_out_value(moving, items) : code;
}

/* --- from the source -------------------------------------------------------------------------- */

/* Returns how many items to copy in one batch. A large value is copied alone, because with others
 * it could exceed the size limit of a transaction. */
static size_t group_size(const struct redis_item *items, size_t count) {
    size_t bytes = 0;
    size_t n = 0;
    while (n < count) {
        bytes += items[n].entry.key.size + (items[n].kind == REDIS_STRING ? items[n].size : 0);
        if (n > 0 && bytes > GROUP_BYTES) {
            break;
        }
        n++;
    }
    return n;
}

static int copy_group(struct moving *moving, struct redis_item *items, size_t count) {
    struct error error = {0};
    int code = redis_source_read(&moving->source, items, count, &error) == ERROR_NONE
                   ? write_group(moving, items, count)
                   : fail_source(moving, &error);
    redis_items_free(items, count);
    progress_tell(&moving->progress, &moving->state);
    return code;
}

static void count_only(struct moving *moving, const struct redis_item *items, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind == REDIS_STRING) {
            moving->state.count++;
            moving->state.bytes += items[i].entry.key.size + items[i].size;
        }
    }
    progress_tell(&moving->progress, &moving->state);
}

/* Whether the key belongs to the Keyv namespace that is being imported. */
static bool is_wanted(struct moving *moving, struct slice key) {
    if (moving->keyv.kind == KEYV_NONE) {
        return true;
    }
    keyv_from_redis(&moving->keyv, &key);
    return keyv_convert_name(&moving->keyv, &key);
}

/* Older releases of @keyv/redis keep a set of each namespace's keys, which holds no data. */
static bool is_keyv_index(const struct moving *moving, const struct redis_item *item) {
    static const char prefix[] = "namespace:";
    struct slice key = item->entry.key;
    return moving->keyv.kind != KEYV_NONE && item->kind == REDIS_SET && key.size >= sizeof prefix &&
           memcmp(key.data, prefix, sizeof prefix - 1) == 0;
}

static size_t keep_wanted(struct moving *moving, struct redis_item *items, size_t count) {
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        if (is_wanted(moving, items[i].entry.key)) {
            items[n++] = items[i];
        }
    }
    return n;
}

static int copy_items(struct moving *moving, struct redis_item *items, size_t count) {
    struct error error = {0};
    int code = EXIT_OK;
    count = keep_wanted(moving, items, count);
    if (redis_source_measure(&moving->source, items, count, &error) != ERROR_NONE) {
        return fail_source(moving, &error);
    }
    for (size_t i = 0; i < count; i++) {
        if (name_of(moving, &items[i]).size == 0) {
            items[i].kind = REDIS_BAD_KEY;
        }
        if (items[i].kind != REDIS_STRING && items[i].kind != REDIS_MISSING &&
            !is_keyv_index(moving, &items[i])) {
            left_out_add(&moving->left_out, items[i].kind, items[i].entry.key);
        }
    }
    if (moving->is_dry) {
        count_only(moving, items, count);
        return EXIT_OK;
    }
    for (size_t i = 0; i < count && code == EXIT_OK;) {
        size_t n = group_size(items + i, count - i);
        code = copy_group(moving, items + i, n);
        i += n;
    }
    return code;
}

/* --- changes ---------------------------------------------------------------------------------- */

static int listen_for(struct moving *moving, int wait_ms) {
    struct error error = {0};
    if (moving->is_blind) {
        return EXIT_OK;
    }
    if (redis_source_listen(&moving->source, wait_ms, &error) != ERROR_NONE) {
        return fail_source(moving, &error);
    }
    if (key_set_memory(&moving->source.changed) > BACKLOG_MAX) {
        return cli_fail(moving->cli, EXIT_UNREACHABLE,
                        "%s is written to faster than its keys can be copied; run the import again "
                        "when the load is lower",
                        moving->url.label);
    }
    return EXIT_OK;
}

/* Copies the keys that are known to have changed. Further changes are collected meanwhile. */
static int copy_changed(struct moving *moving) {
    struct redis_item *items = mem_zalloc(SOURCE_PORTION, sizeof *items);
    struct key_set changed = moving->source.changed;
    size_t at = 0;
    int code = EXIT_OK;
    moving->source.changed = (struct key_set){.count = 0};
    for (bool is_end = false; !is_end && code == EXIT_OK;) {
        size_t count = 0;
        while (count < SOURCE_PORTION && !is_end) {
            items[count] = (struct redis_item){.size = 0};
            is_end = !key_set_next(&changed, &at, &items[count].entry.key);
            count += !is_end;
        }
        code = copy_items(moving, items, count);
        code = code == EXIT_OK ? listen_for(moving, 0) : code;
    }
    key_set_free(&changed);
    mem_free(items);
    return code;
}

/* Copies changes until a round has at most one batch. The project then contains every write from
 * before that round. */
static int catch_up(struct moving *moving) {
    struct error error = {0};
    size_t waited = SOURCE_PORTION + 1;
    int code = EXIT_OK;
    while (code == EXIT_OK && waited > SOURCE_PORTION && !moving->is_blind) {
        if (redis_source_settle(&moving->source, &error) != ERROR_NONE) {
            return fail_source(moving, &error);
        }
        waited = moving->source.changed.count;
        code = copy_changed(moving);
        if (code == EXIT_OK && cli_interrupted && !moving->is_whole) {
            return EXIT_INTERRUPTED;
        }
    }
    return code;
}

/* --- all keys --------------------------------------------------------------------------------- */

static int copy_scanned(struct moving *moving, const redisReply *keys) {
    struct redis_item *items = mem_zalloc(SOURCE_PORTION, sizeof *items);
    int code = EXIT_OK;
    for (size_t at = 0; at < keys->elements && code == EXIT_OK;) {
        size_t count = keys->elements - at;
        count = count < SOURCE_PORTION ? count : SOURCE_PORTION;
        for (size_t i = 0; i < count; i++) {
            const redisReply *key = keys->element[at + i];
            items[i] = (struct redis_item){.entry = {.key = slice_make(key->str, key->len)}};
        }
        code = copy_items(moving, items, count);
        at += count;
    }
    mem_free(items);
    moving->state.done += keys->elements;
    return code;
}

static int copy_all(struct moving *moving) {
    struct error error = {0};
    bool is_last = false;
    int code = EXIT_OK;
    while (code == EXIT_OK && !is_last && !cli_interrupted) {
        redisReply *keys;
        if (redis_source_scan(&moving->source, &keys, &is_last, &error) != ERROR_NONE) {
            return fail_source(moving, &error);
        }
        code = copy_scanned(moving, keys);
        freeReplyObject(keys);
        code = code == EXIT_OK ? listen_for(moving, 0) : code;
    }
    return code == EXIT_OK && cli_interrupted ? EXIT_INTERRUPTED : code;
}

/* --- following changes until the cutover ------------------------------------------------------ */

/* FLUSHALL and FLUSHDB do not report which keys they delete. */
static int check_emptied(const struct moving *moving) {
    if (!moving->source.was_emptied) {
        return EXIT_OK;
    }
    return cli_fail(moving->cli, EXIT_UNREACHABLE,
                    "%s: FLUSHALL or FLUSHDB ran during the import, so the deleted keys are "
                    "unknown: run the import again, with --strategy replace",
                    moving->url.label);
}

static int keep_alive(struct moving *moving, unsigned *n_idle) {
    struct error error = {0};
    if (++*n_idle < PING_EVERY) {
        return EXIT_OK;
    }
    *n_idle = 0;
    return redis_source_ping(&moving->source, &error) == ERROR_NONE ? EXIT_OK
                                                                    : fail_source(moving, &error);
}

static int follow(struct moving *moving) {
    unsigned n_idle = 0;
    int code = EXIT_OK;
    cli_note(moving->cli,
             "caught up with %s, and following its changes. To switch: stop its writers, press "
             "Ctrl-C here, and start your applications with invoke-kv",
             moving->url.label);
    while (code == EXIT_OK && !cli_interrupted) {
        code = listen_for(moving, LISTEN_MS);
        if (code == EXIT_OK && moving->source.changed.count > 0) {
            code = copy_changed(moving);
        } else if (code == EXIT_OK) {
            code = keep_alive(moving, &n_idle);
        }
        code = code == EXIT_OK ? check_emptied(moving) : code;
    }
    return code == EXIT_OK ? catch_up(moving) : code;
}

/* Finds out whether the source still receives writes. Expirations do not count, so the latest
 * changes must be read to distinguish them. */
static int look_back(struct moving *moving, bool *is_written) {
    struct error error = {0};
    uint64_t before = moving->written;
    if (moving->is_blind) {
        return EXIT_OK;
    }
    if (redis_source_settle(&moving->source, &error) != ERROR_NONE) {
        return fail_source(moving, &error);
    }
    int code = copy_changed(moving);
    *is_written = moving->written > before;
    return code == EXIT_OK ? check_emptied(moving) : code;
}

static int report(struct moving *moving, bool is_written) {
    struct cli *cli = moving->cli;
    uint64_t left = left_out_count(&moving->left_out);
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, moving->is_dry ? "checked" : "imported", moving->state.count);
        json_put_unsigned(&cli->out, "changes", moving->changes);
        json_put_unsigned(&cli->out, "bytes", moving->state.bytes);
        json_put_bool(&cli->out, "still_written", is_written);
        left_out_put(&moving->left_out, cli);
        cli_json_close(cli);
    }
    left_out_tell(&moving->left_out, cli);
    if (is_written) {
        cli_note(cli, "%s is still receiving writes: later changes are not copied",
                 moving->url.label);
    }
    if (left > 0) {
        return cli_fail(cli, EXIT_NO, "%" PRIu64 " keys of %s cannot be imported%s", left,
                        moving->url.label, moving->is_dry ? "" : "; all others are copied");
    }
    if (!moving->is_dry && !is_written) {
        cli_note(cli, "all keys of %s are copied%s", moving->url.label,
                 moving->is_blind ? ", but changes made during the import may be missing" : "");
    }
    return EXIT_OK;
}

static int move(struct moving *moving) {
    bool is_written = false;
    int code = copy_all(moving);
    code = code == EXIT_OK && !moving->is_dry ? catch_up(moving) : code;
    code = code == EXIT_OK ? check_emptied(moving) : code;
    moving->state.done = moving->state.total;
    progress_end(&moving->progress, &moving->state, code != EXIT_OK);
    if (code == EXIT_INTERRUPTED) {
        return cli_fail(moving->cli, code, "interrupted: not all keys are copied");
    }
    moving->is_whole = code == EXIT_OK;
    if (code == EXIT_OK && moving->follows) {
        code = follow(moving);
    }
    code = code == EXIT_OK ? look_back(moving, &is_written) : code;
    return code == EXIT_OK ? report(moving, is_written) : code;
}

/* --- start ------------------------------------------------------------------------------------ */

static int start_following(struct moving *moving) {
    struct error error = {0};
    enum error_code result = redis_source_follow(&moving->source, &moving->url, &error);
    if (result == ERROR_NONE) {
        return EXIT_OK;
    }
    if (result != ERROR_GENERIC) {
        return fail_source(moving, &error);
    }
    moving->is_blind = true;
    if (moving->follows) {
        return cli_fail(moving->cli, EXIT_REFUSED,
                        "%s does not support change tracking (CLIENT TRACKING, since Redis 6: %s). "
                        "Stop its writers, and copy it with --until-caught-up",
                        moving->url.label, error.message);
    }
    cli_note(moving->cli,
             "%s does not support change tracking: do not write to it during the import",
             moving->url.label);
    return EXIT_OK;
}

static int empty_project(const struct moving *moving, bool is_sure) {
    struct cli *cli = moving->cli;
    int code = cli_confirm(cli, is_sure, "Delete all keys of project %s, and copy those of %s?",
                           ikv_project_name(cli->project), moving->url.label);
    if (code == EXIT_OK) {
        int error = ikv_clear(cli->project, moving->runner.timeout_ms);
        code = error == IKV_OK ? EXIT_OK : cli_fail_reply(cli, error, NULL, "clear");
    }
    return code;
}

static int start(struct moving *moving, const struct arguments *arguments) {
    struct error error = {0};
    const char *pattern = argument_option(arguments, "match");
    if (redis_source_open(&moving->source, &moving->url, pattern, &error) != ERROR_NONE ||
        redis_source_count(&moving->source, &moving->state.total, &error) != ERROR_NONE) {
        return fail_source(moving, &error);
    }
    const char *warning = redis_source_warning(&moving->source);
    if (warning != NULL) {
        cli_note(moving->cli, "%s %s", moving->url.label, warning);
    }
    int code = moving->is_dry ? EXIT_OK : start_following(moving);
    moving->is_blind = moving->is_blind || moving->is_dry;
    if (code == EXIT_OK && moving->replaces && !moving->is_dry) {
        code = empty_project(moving, argument_option(arguments, "yes") != NULL);
    }
    return code;
}

static int read_url(struct moving *moving, const char *url) {
    const char *password = getenv("REDISCLI_AUTH");
    struct error error = {0};
    if (redis_url_parse(url, &moving->url, &error) != ERROR_NONE) {
        return cli_fail(moving->cli, EXIT_USAGE, "%s", error.message);
    }
    if (password != NULL && moving->url.password[0] == '\0') {
        snprintf(moving->url.password, sizeof moving->url.password, "%s", password);
    }
    return EXIT_OK;
}

int import_redis(struct cli *cli, const struct arguments *arguments, const char *url,
                 bool replaces) {
    struct moving moving = {
        .cli = cli, .replaces = replaces, .is_dry = argument_option(arguments, "dry-run") != NULL};
    cli_runner_init(&moving.runner, cli, false);
    moving.follows = !moving.is_dry && argument_option(arguments, "until-caught-up") == NULL;
    int code = keyv_choose(&moving.keyv, cli, arguments);
    code = code == EXIT_OK ? read_url(&moving, url) : code;
    code = code == EXIT_OK
               ? progress_start(&moving.progress, cli, argument_option(arguments, "progress"),
                                moving.is_dry ? "checked" : "imported", "keys")
               : code;
    cli_catch_signals();
    code = code == EXIT_OK ? start(&moving, arguments) : code;
    code = code == EXIT_OK ? move(&moving) : code;
    redis_source_close(&moving.source);
    left_out_free(&moving.left_out);
    cli_runner_free(&moving.runner);
    keyv_free(&moving.keyv);
    return code;
}
