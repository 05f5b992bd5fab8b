#include "client/cli/migration/migration.h"

#include "client/cli/redis/redis_collection.h"

enum {
    NAMES_MAX = 10,
    BACKLOG_MAX = 96 << 20, /* for the names of changed keys */
    STREAMS_MEMORY_MAX = 64 << 20,
    EXPIRY_SLACK_MS =
        5000 /* A copy expires later than its source by the time that its write took. */
};

struct copied_stream {
    struct hash_node node;
    struct fingerprint fingerprint;
    unsigned database;
    size_t size;
    uint8_t key[];
};

int migration_fail(const struct migration *migration, const struct error *error) {
    bool is_login = error->code == ERROR_NOAUTH;
    return cli_fail(migration->cli, is_login ? EXIT_REFUSED : EXIT_UNREACHABLE, "%s: %s%s",
                    migration->url.label, error->message,
                    is_login ? "; you can set the password in REDISCLI_AUTH" : "");
}

int migration_select(struct migration *migration, unsigned database) {
    struct error error = {0};
    migration->loader.runner->database = database;
    return redis_source_select(&migration->source, database, &error) == ERROR_NONE
               ? EXIT_OK
               : migration_fail(migration, &error);
}

int migration_read_space(struct migration *migration, struct project_space *space) {
    int code = import_limits_get_space(&migration->limits, migration->cli->project, space);
    migration->runner.base.has_failed |= code == EXIT_UNREACHABLE;
    return code;
}

int migration_count_evictions(struct migration *migration) {
    struct project_space now;
    int code = migration_read_space(migration, &now);
    if (code == EXIT_OK) {
        migration->evictions = (struct import_evictions){0};
        import_evictions_add(&migration->evictions, &migration->space, &now,
                             migration_written_databases(migration));
    }
    return code;
}

int migration_listen(struct migration *migration, int wait_ms) {
    struct error error = {0};
    if (!migration->is_untracked &&
        redis_source_listen(&migration->source, wait_ms, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    if (key_set_memory(&migration->source.changed) > BACKLOG_MAX) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s is written to faster than its keys can be copied; run the import again "
                        "when the load is lower",
                        migration->url.label);
    }
    return migration_is_aborted(migration) ? EXIT_INTERRUPTED : EXIT_OK;
}

static void add_example(struct key_set *names, struct slice key) {
    if (names->count < NAMES_MAX) {
        key_set_add(names, key);
    }
}

/* --- into the project ------------------------------------------------------------------------- */

bool migration_target_refuses(const struct migration *migration, const char *command) {
    const ikv_bytes argv[] = {
        ikv_text(command), ikv_bytes_of(ENTRIES_INTERNAL_PREFIX, sizeof ENTRIES_INTERNAL_PREFIX)};
    return ikv_command(migration->cli->project, 2, argv, 0, NULL) == IKV_ERR_REFUSED;
}

bool migration_has_collections(struct migration *migration) {
    if (migration->target == TARGET_UNKNOWN) {
        bool is_refused = migration_target_refuses(migration, "HLEN");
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

/* Returns what the project gets for an item. The conversion may change the item's kind. */
static struct entry convert_item(struct migration *migration, struct redis_item *item) {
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
    }
    if (item->kind != REDIS_STRING) {
        entry.key = name_of(migration, item);
    } else if (slice_has_prefix(entry.value, "HYLL")) {
        add_example(&migration->hyperloglogs, entry.key);
    }
    entry.ttl_ms = redis_item_ttl_ms(item);
    return entry;
}

/* This precedes the write, whose outcome may stay unknown. */
static void note_copy(struct migration *migration, struct slice key) {
    if (!migration->is_untracked) {
        copied_keys_add(&migration->copied, migration->loader.runner->database, key);
    }
}

/* A key that is missing or has an unsupported type is deleted, so that no older value remains.
 * However, the name of a missing key may have been reported for another database. Unless the import
 * has copied it from this one, the project's key of that name is not a copy, and must stay. */
static void add_item(struct migration *migration, struct redis_item *item) {
    const struct entry entry = convert_item(migration, item);
    item->is_ignored =
        item->kind == REDIS_MISSING &&
        !copied_keys_has(&migration->copied, migration->loader.runner->database, entry.key);
    if (item->is_ignored) {
        return;
    }
    if (is_copied(item)) {
        note_copy(migration, entry.key);
        loader_add(&migration->loader, &entry);
    } else {
        runner_add_key(migration->loader.runner, "PTTL", entry.key);
        runner_add_key(migration->loader.runner, "DEL", entry.key);
    }
}

/* The source reports an expiration like a deletion, but only the latter reveals a writer. */
static struct runner_result deletion_result(struct migration *migration,
                                            const struct redis_item *item) {
    struct runner *runner = migration->loader.runner;
    int64_t ttl_ms = runner->next(runner).integer;
    if (migration->expects_quiet && (ttl_ms == -1 || ttl_ms > EXPIRY_SLACK_MS)) {
        add_example(&migration->late_keys, item->entry.key);
    }
    struct runner_result result = runner->next(runner);
    if (result.type == RUNNER_INTEGER) {
        copied_keys_remove(&migration->copied, runner->database, name_of(migration, item));
    }
    return result;
}

static unsigned target_database(const struct migration *migration) {
    return migration->copies_all_databases ? migration->loader.runner->database
                                           : migration->cli->database;
}

/* Records a key that has raised state.bytes from `before_bytes`. */
static void note_size(struct migration *migration, const struct redis_item *item,
                      uint64_t before_bytes) {
    struct key_sizes *size =
        &migration->sizes[target_database(migration)][redis_item_ttl_ms(item) > 0];
    uint64_t bytes = migration->state.bytes - before_bytes;
    size->bytes += bytes;
    size->largest_key_bytes = bytes > size->largest_key_bytes ? bytes : size->largest_key_bytes;
}

/* What a dry run does instead of a write. The quota charges 8 bytes for any score. */
static int check_entry(struct migration *migration, const struct entry *entry) {
    struct element_view element;
    bool fits = true;
    int code = import_limits_check_value(&migration->limits, entry_largest_value(entry), &fits);
    const struct element_type *type = entry->chunk.type;
    bool has_members = type != NULL && type->n_cells > 0 && strcmp(type->name, "list") != 0;
    for (struct slice rest = entry->value; fits && has_members && elements_next(&rest, &element);) {
        fits = element.cells[0].size <= MIB;
        migration->state.bytes += type->has_score ? sizeof(double) - element.cells[1].size : 0;
    }
    return fits ? code : CLI_RUNNER_TOO_BIG;
}

/* Returns CLI_RUNNER_TOO_BIG for a value that has to be skipped. */
static int check_result(struct migration *migration, struct runner_result result) {
    if (result.type != RUNNER_ERROR) {
        return EXIT_OK;
    }
    /* A node that has just restarted may refuse single commands. That is treated as an outage. */
    bool is_outage = slice_has_prefix(result.text, "NOLEADER");
    migration->runner.base.has_failed |= is_outage;
    return slice_has_prefix(result.text, "TOOBIG")
               ? CLI_RUNNER_TOO_BIG
               : cli_fail(migration->cli, is_outage ? EXIT_UNREACHABLE : EXIT_REFUSED, "%.*s",
                          (int)result.text.size, (const char *)result.text.data);
}

/* Counts an item whose write has ended with `code`. */
static int finish_item(struct migration *migration, struct redis_item *item, int code) {
    if (migration->expects_quiet && item->kind != REDIS_MISSING) {
        add_example(&migration->late_keys, item->entry.key);
    }
    if (code == CLI_RUNNER_TOO_BIG) {
        item->kind = REDIS_BAD_VALUE;
        item->is_refused = true;
        skipped_keys_add(&migration->skipped_keys, item->kind, item->entry.key);
        return EXIT_OK;
    }
    if (code == EXIT_OK) {
        migration->state.count += is_copied(item) && migration->phase == PHASE_SCAN;
        migration->changes += migration->phase != PHASE_SCAN;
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
        if (item->kind != REDIS_BAD_KEY && !item->is_ignored) {
            struct runner_result result =
                is_copied(item) ? loader_result(&migration->loader, &item->entry.chunk)
                                : deletion_result(migration, item);
            code = finish_item(migration, item, check_result(migration, result));
        }
    }
    return code == CLI_RUNNER_TOO_BIG ? finish_item(migration, items, code) : code;
}

/* --- large collections ------------------------------------------------------------------------ */

struct large_copy {
    struct migration *migration;
    const struct redis_item *item;
    struct fingerprint fingerprint; /* only of a stream */
    int code;
};

static int write_piece(void *data, const struct entry *piece) {
    struct migration *migration = data;
    struct runner *runner = migration->loader.runner;
    migration->state.bytes += entry_charged_bytes(piece);
    progress_update(&migration->progress, &migration->state);
    int code = migration_listen(migration, 0);
    if (code != EXIT_OK || migration->mode.is_dry) {
        return code == EXIT_OK ? check_entry(migration, piece) : code;
    }
    loader_add(&migration->loader, piece);
    code = runner->exec(runner);
    return code == EXIT_OK
               ? check_result(migration, loader_result(&migration->loader, &piece->chunk))
               : code;
}

static bool write_chunk(void *data, const struct entry *entry) {
    struct large_copy *copy = data;
    struct entry renamed = *entry;
    renamed.key = name_of(copy->migration, copy->item);
    if (copy->item->kind == REDIS_STREAM) {
        fingerprint_add(&copy->fingerprint, entry);
    }
    copy->code = loader_split(&copy->migration->loader, &renamed, write_piece, copy->migration);
    return copy->code == EXIT_OK;
}

static int remember_stream(struct migration *migration, const struct redis_item *item,
                           const struct fingerprint *fingerprint) {
    if (item->kind != REDIS_STREAM || migration->is_untracked) {
        return EXIT_OK;
    }
    struct slice key = item->entry.key;
    uint64_t hash = fingerprint_key(migration->source.database, key);
    struct copied_stream *stream = HASH_FIND(struct copied_stream, &migration->streams, node, hash);
    if (stream == NULL) {
        stream = mem_alloc(sizeof *stream + key.size);
        *stream = (struct copied_stream){.database = migration->source.database, .size = key.size};
        memcpy(stream->key, key.data, key.size);
        hash_table_insert(&migration->streams, &stream->node, hash);
        migration->streams_memory += sizeof *stream + key.size;
    }
    stream->fingerprint = *fingerprint;
    return migration->streams_memory <= STREAMS_MEMORY_MAX
               ? EXIT_OK
               : cli_fail(migration->cli, EXIT_REFUSED,
                          "%s has too many streams for one import; divide them with --match",
                          migration->url.label);
}

static int copy_whole(struct migration *migration, struct redis_item *item) {
    struct large_copy copy = {.migration = migration, .item = item};
    struct error error = {0};
    item->omits_entries = false;
    if (redis_collection_read(&migration->source, item, write_chunk, &copy, &error) != ERROR_NONE) {
        copy.code = migration_fail(migration, &error);
    }
    int cleaned = loader_clean_up(&migration->loader);
    int code = copy.code == EXIT_OK ? cleaned : copy.code;
    return code == EXIT_OK ? remember_stream(migration, item, &copy.fingerprint) : code;
}

/* The cutover must not wait for a read that it has to repeat. */
static bool should_postpone(void *data, const struct redis_item *item) {
    struct migration *migration = data;
    (void)redis_source_listen(&migration->source, 0, NULL); /* The next call reports a failure. */
    return migration_is_aborted(migration) ||
           (cli_interrupted && migration->phase == PHASE_FOLLOW &&
            key_set_has(&migration->source.changed, item->entry.key));
}

static int copy_differences(struct migration *migration, struct redis_item *item) {
    struct patch patch = {.loader = &migration->loader,
                          .source = &migration->source,
                          .shadows = &migration->shadows,
                          .item = item,
                          .key = name_of(migration, item),
                          .should_postpone = should_postpone,
                          .data = migration};
    int code = patch_apply(&patch);
    migration->state.bytes += patch.written_bytes;
    switch (code) {
    case EXIT_OK:
        return remember_stream(migration, item, &patch.fingerprint);
    case PATCH_POSTPONED:
        return EXIT_OK;
    case PATCH_SOURCE_FAILED:
        return migration_fail(migration, &patch.error);
    case PATCH_NO_COPY:
    case PATCH_IMPOSSIBLE:
    case CLI_RUNNER_TOO_BIG:
        /* The quota need not have room for the outdated copy beside the new one. */
        code = code == PATCH_NO_COPY ? EXIT_OK : delete_item(migration, item);
        return code == EXIT_OK && is_copied(item) ? copy_whole(migration, item) : code;
    default:
        return code;
    }
}

static int copy_large(struct migration *migration, struct redis_item *item) {
    uint64_t before_bytes = migration->state.bytes;
    migration->runner.returns_too_big = true;
    note_copy(migration, name_of(migration, item));
    int code = finish_item(migration, item,
                           migration->patches ? copy_differences(migration, item)
                                              : copy_whole(migration, item));
    note_size(migration, item, before_bytes);
    return code == EXIT_OK && !is_copied(item) && !migration->mode.is_dry
               ? delete_item(migration, item)
               : code;
}

/* --- consumer groups -------------------------------------------------------------------------- */

static bool add_to_fingerprint(void *fingerprint, const struct entry *entry) {
    fingerprint_add(fingerprint, entry);
    return true;
}

static int copy_groups(struct migration *migration, struct copied_stream *stream,
                       bool copies_times) {
    struct redis_item item = {.entry = {.key = slice_make(stream->key, stream->size),
                                        .chunk.type = element_type_find(slice_of("stream"))},
                              .kind = REDIS_STREAM,
                              .omits_entries = true};
    struct fingerprint now = {0};
    struct error error = {0};
    int code = migration_select(migration, stream->database);
    if (code == EXIT_OK && redis_collection_read(&migration->source, &item, add_to_fingerprint,
                                                 &now, &error) != ERROR_NONE) {
        code = migration_fail(migration, &error);
    }
    bool differs = now.groups != stream->fingerprint.groups ||
                   now.stream_state != stream->fingerprint.stream_state;
    if (code == EXIT_OK && item.kind == REDIS_STREAM &&
        (differs || (copies_times && now.groups != 0))) {
        code = copy_large(migration, &item);
    }
    if (code == EXIT_OK && item.kind != REDIS_STREAM) {
        hash_table_remove(&migration->streams, &stream->node);
        migration->streams_memory -= sizeof *stream + stream->size;
        mem_free(stream);
    }
    redis_items_free(&item, 1);
    return code;
}

int migration_copy_groups(struct migration *migration, bool copies_times) {
    int code = EXIT_OK;
    HASH_EACH(struct copied_stream, stream, &migration->streams, node) {
        if (code != EXIT_OK || (cli_interrupted && migration->phase != PHASE_CUTOVER)) {
            break;
        }
        code = copy_groups(migration, stream, copies_times);
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
    }
    return code;
}

/* --- from the source -------------------------------------------------------------------------- */

/* The usage is read for each batch, because the import's other databases shrink a cache. */
static int limit_group_bytes(struct migration *migration, size_t *bytes_max) {
    if (migration_is_staged(migration) ||
        (migration->space.evicting_databases >> target_database(migration) & 1) == 0) {
        return EXIT_OK;
    }
    struct project_space space;
    int code = migration_read_space(migration, &space);
    if (code == EXIT_OK) {
        *bytes_max = project_space_batch_bytes(&space, *bytes_max);
    }
    return code;
}

/* Returns how many items to copy in one batch. A large value is copied alone, because with others
 * it could exceed the size limit of a transaction. */
static size_t group_size(const struct cli *cli, const struct redis_item *items, size_t count,
                         size_t bytes_max) {
    size_t name_size = strlen(ikv_project_name(cli->project));
    size_t bytes = 0;
    size_t n = 0;
    while (n < count) {
        bytes += loader_request_size(&items[n].entry, name_size) +
                 (items[n].kind == REDIS_STRING ? items[n].size : 0) + items[n].entry.key.size +
                 name_size; /* A deletion has two commands. */
        if (n > 0 && (bytes > bytes_max || items->is_large || items[n].is_large)) {
            break;
        }
        n++;
    }
    return n;
}

static int check_group(struct migration *migration, struct redis_item *items, size_t count) {
    int code = EXIT_OK;
    for (struct redis_item *item = items; item < items + count && code == EXIT_OK; item++) {
        const struct entry entry = convert_item(migration, item);
        uint64_t before_bytes = migration->state.bytes;
        code = is_copied(item) ? finish_item(migration, item, check_entry(migration, &entry))
                               : EXIT_OK;
        note_size(migration, item, before_bytes);
    }
    return code;
}

static int copy_group(struct migration *migration, struct redis_item *items, size_t count) {
    struct error error = {0};
    if (redis_source_read(&migration->source, items, count, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    if (migration->mode.is_dry) {
        return check_group(migration, items, count);
    }
    int code = write_group(migration, items, count);
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        code = items[i].is_refused ? delete_item(migration, &items[i]) : EXIT_OK;
    }
    return code;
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

static int copy_batch(struct migration *migration, struct redis_item *items, size_t count) {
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
    size_t bytes_max = IMPORT_TRANSACTION_BYTES;
    code = code == EXIT_OK && count > 1 ? limit_group_bytes(migration, &bytes_max) : code;
    for (size_t i = 0; i < count && code == EXIT_OK;) {
        size_t n = group_size(migration->cli, items + i, count - i, bytes_max);
        code = items[i].is_large ? copy_large(migration, items + i)
                                 : copy_group(migration, items + i, n);
        redis_items_free(items + i, n);
        progress_update(&migration->progress, &migration->state);
        i += n;
    }
    redis_items_free(items, count);
    return code;
}

int migration_copy(struct migration *migration, const struct key_set *names) {
    struct redis_item *items = mem_zalloc(SOURCE_BATCH_KEYS, sizeof *items);
    int code = EXIT_OK;
    for (size_t at = 0, count;
         code == EXIT_OK && (count = redis_items_take(items, names, &at)) > 0;) {
        code = copy_batch(migration, items, count);
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
    }
    mem_free(items);
    return code;
}

void migration_free(struct migration *migration) {
    HASH_EACH(struct copied_stream, stream, &migration->streams, node) {
        mem_free(stream);
    }
    hash_table_free(&migration->streams);
    redis_source_close(&migration->source);
    shadows_free(&migration->shadows);
    copied_keys_free(&migration->copied);
    skipped_keys_free(&migration->skipped_keys);
    key_set_free(&migration->hyperloglogs);
    key_set_free(&migration->late_keys);
    key_set_free(&migration->late_clients);
    cli_runner_free(&migration->runner);
    keyv_free(&migration->keyv_converter);
}
