#include "client/cli/transfer/migration.h"

#include "client/cli/redis/redis_collection.h"

int migration_fail(const struct migration *migration, const struct error *error) {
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

bool migration_has_collections(struct migration *migration) {
    if (migration->target == TARGET_UNKNOWN) {
        const ikv_bytes argv[] = {ikv_text("HLEN"), ikv_bytes_of(ENTRIES_INTERNAL_PREFIX,
                                                                 sizeof ENTRIES_INTERNAL_PREFIX)};
        bool is_refused = ikv_command(migration->cli->project, 2, argv, 0, NULL) == IKV_ERR_REFUSED;
        migration->target = is_refused ? TARGET_HAS_ONLY_STRINGS : TARGET_HAS_COLLECTIONS;
        if (is_refused) {
            cli_note(migration->cli, "this cluster accepts only strings in database 0: %s",
                     ikv_last_message());
        }
    }
    return migration->target == TARGET_HAS_COLLECTIONS;
}

static bool is_copied(const struct redis_item *item) {
    return item->kind == REDIS_STRING || redis_item_is_collection(item);
}

/* The key's name in the project. */
static struct slice name_of(struct migration *migration, const struct redis_item *item) {
    struct slice key = item->entry.key;
    if (migration->keyv_converter.kind != KEYV_NONE) {
        keyv_from_redis(&migration->keyv_converter, &key);
        keyv_convert_name(&migration->keyv_converter, &key);
    }
    return key;
}

/* A key that is missing or has an unsupported type is deleted, so that no older value remains. */
static void add_item(struct migration *migration, struct redis_item *item) {
    struct entry entry = item->entry;
    if (item->kind == REDIS_STRING && migration->keyv_converter.kind != KEYV_NONE) {
        /* The TTL comes from Redis, not from Keyv's wrapper. */
        keyv_from_redis(&migration->keyv_converter, &entry.key);
        enum keyv_result result = keyv_convert(&migration->keyv_converter, &entry, 0);
        if (result == KEYV_EXPIRED) {
            item->kind = REDIS_MISSING;
        } else if (result == KEYV_BAD) {
            item->kind = REDIS_NOT_KEYV;
            skipped_keys_add(&migration->skipped_keys, item->kind, item->entry.key);
        }
        entry.ttl_ms = item->entry.ttl_ms;
    }
    if (redis_item_is_collection(item)) {
        entry.key = name_of(migration, item);
    }
    if (is_copied(item)) {
        loader_add(&migration->loader, &entry);
    } else {
        runner_add_key(migration->loader.runner, "DEL", name_of(migration, item));
    }
}

/* Returns CLI_RUNNER_TOO_BIG for a value that has to be skipped. */
static int check_result(const struct migration *migration, struct runner_result result) {
    if (result.type != RUNNER_ERROR) {
        return EXIT_OK;
    }
    return slice_has_prefix(result.text, "TOOBIG")
               ? CLI_RUNNER_TOO_BIG
               : cli_fail(migration->cli, EXIT_REFUSED, "%.*s", (int)result.text.size,
                          (const char *)result.text.data);
}

/* Counts an item whose write has ended with `code`. */
static int finish_item(struct migration *migration, struct redis_item *item, int code) {
    if (code == CLI_RUNNER_TOO_BIG) {
        item->kind = REDIS_BAD_VALUE;
        item->is_refused = true;
        skipped_keys_add(&migration->skipped_keys, item->kind, item->entry.key);
        return EXIT_OK;
    }
    if (code == EXIT_OK) {
        migration->state.count += is_copied(item) && !migration->is_scan_complete;
        migration->changes += migration->is_scan_complete;
        migration->written += is_copied(item) && migration->is_scan_complete;
        migration->state.bytes += entry_charged_bytes(&item->entry);
    }
    return code;
}

static int delete_item(struct migration *migration, const struct redis_item *item) {
    struct runner *runner = migration->loader.runner;
    runner_add_key(runner, "DEL", name_of(migration, item));
    int code = runner->exec(runner);
    return code == EXIT_OK ? check_result(migration, runner->next(runner)) : code;
}

static int write_group(struct migration *migration, struct redis_item *items, size_t count) {
    struct runner *runner = migration->loader.runner;
    for (size_t i = 0; i < count; i++) {
        if (items[i].kind != REDIS_BAD_KEY) {
            add_item(migration, &items[i]);
        }
    }
    migration->runner.returns_too_big = count == 1;
    int code = migration->runner.n_commands > 0 ? runner->exec(runner) : EXIT_OK;
    for (struct redis_item *item = items; item < items + count && code == EXIT_OK; item++) {
        if (item->kind != REDIS_BAD_KEY) {
            struct runner_result result =
                is_copied(item) ? loader_result(&migration->loader, &item->entry.chunk)
                                : runner->next(runner);
            code = finish_item(migration, item, check_result(migration, result));
        }
    }
    return code == CLI_RUNNER_TOO_BIG ? finish_item(migration, items, code) : code;
}

/* --- large collections ------------------------------------------------------------------------ */

struct large_copy {
    struct migration *migration;
    const struct redis_item *item;
    int code;
};

static int write_piece(void *data, const struct entry *piece) {
    struct migration *migration = data;
    struct runner *runner = migration->loader.runner;
    migration->state.bytes += entry_charged_bytes(piece);
    progress_update(&migration->progress, &migration->state);
    if (cli_interrupted && !migration->is_scan_complete) {
        return EXIT_INTERRUPTED;
    }
    if (migration->is_dry) {
        return EXIT_OK;
    }
    loader_add(&migration->loader, piece);
    int code = runner->exec(runner);
    return code == EXIT_OK
               ? check_result(migration, loader_result(&migration->loader, &piece->chunk))
               : code;
}

static bool write_chunk(void *data, const struct entry *entry) {
    struct large_copy *copy = data;
    struct entry renamed = *entry;
    renamed.key = name_of(copy->migration, copy->item);
    copy->code = loader_split(&copy->migration->loader, &renamed, write_piece, copy->migration);
    return copy->code == EXIT_OK;
}

static int copy_large(struct migration *migration, struct redis_item *item) {
    struct large_copy copy = {.migration = migration, .item = item};
    struct error error = {0};
    migration->runner.returns_too_big = true;
    if (item->kind == REDIS_STREAM && migration->follows) {
        key_set_add(&migration->streams, item->entry.key);
    }
    if (redis_collection_read(&migration->source, item, write_chunk, &copy, &error) != ERROR_NONE) {
        copy.code = migration_fail(migration, &error);
    }
    int cleaned = loader_clean_up(&migration->loader);
    int code = finish_item(migration, item, copy.code);
    code = code == EXIT_OK ? cleaned : code;
    return code == EXIT_OK && !is_copied(item) && !migration->is_dry ? delete_item(migration, item)
                                                                     : code;
}

/* --- from the source -------------------------------------------------------------------------- */

/* Returns how many items to copy in one batch. A large value is copied alone, because with others
 * it could exceed the size limit of a transaction. */
static size_t group_size(const struct cli *cli, const struct redis_item *items, size_t count) {
    size_t name_size = strlen(ikv_project_name(cli->project));
    size_t bytes = 0;
    size_t n = 0;
    while (n < count) {
        bytes += loader_request_size(&items[n].entry, name_size) +
                 (items[n].kind == REDIS_STRING ? items[n].size : 0);
        if (n > 0 && (bytes > IMPORT_TRANSACTION_BYTES || items->is_large || items[n].is_large)) {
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
                   : migration_fail(migration, &error);
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        code = items[i].is_refused ? delete_item(migration, &items[i]) : EXIT_OK;
    }
    return code;
}

static void count_only(struct migration *migration, const struct redis_item *items, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (is_copied(&items[i])) {
            migration->state.count++;
            migration->state.bytes += entry_charged_bytes(&items[i].entry) + items[i].size;
        }
    }
}

/* Whether the key belongs to the Keyv namespace that is being imported. */
static bool is_wanted(struct migration *migration, struct slice key) {
    if (migration->keyv_converter.kind == KEYV_NONE) {
        return true;
    }
    keyv_from_redis(&migration->keyv_converter, &key);
    return keyv_convert_name(&migration->keyv_converter, &key);
}

/* Older releases of @keyv/redis keep a set of each namespace's keys, which holds no data. */
static bool is_keyv_index(const struct migration *migration, const struct redis_item *item) {
    static const char prefix[] = "namespace:";
    struct slice key = item->entry.key;
    return migration->keyv_converter.kind != KEYV_NONE && item->kind == REDIS_SET &&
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

/* Reports a measured item that cannot be copied, and changes its kind accordingly. */
static void skip_if_uncopyable(struct migration *migration, struct redis_item *item) {
    if (name_of(migration, item).size == 0) {
        item->kind = REDIS_BAD_KEY;
    } else if (is_keyv_index(migration, item)) {
        item->kind = REDIS_MISSING;
    }
    bool is_unsupported = redis_item_is_collection(item) && !migration_has_collections(migration);
    if (is_unsupported || (!is_copied(item) && item->kind != REDIS_MISSING)) {
        skipped_keys_add(&migration->skipped_keys, item->kind, item->entry.key);
    }
    item->kind = is_unsupported ? REDIS_OTHER : item->kind;
}

int migration_copy(struct migration *migration, struct redis_item *items, size_t count) {
    struct error error = {0};
    count = keep_wanted(migration, items, count);
    if (redis_source_measure(&migration->source, items, count, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    for (size_t i = 0; i < count; i++) {
        skip_if_uncopyable(migration, &items[i]);
    }
    int code = redis_collections_read_small(&migration->source, items, count, &error) == ERROR_NONE
                   ? EXIT_OK
                   : migration_fail(migration, &error);
    for (size_t i = 0; i < count && code == EXIT_OK;) {
        size_t n = group_size(migration->cli, items + i, count - i);
        if (items[i].is_large) {
            code = copy_large(migration, items + i);
        } else if (migration->is_dry) {
            count_only(migration, items + i, n);
        } else {
            code = copy_group(migration, items + i, n);
        }
        redis_items_free(items + i, n);
        progress_update(&migration->progress, &migration->state);
        i += n;
    }
    redis_items_free(items, count);
    return code;
}
