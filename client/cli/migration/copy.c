#include "client/cli/migration/copy.h"

#include "client/cli/redis/redis_collection.h"
#include "client/cli/redis/redis_keyv.h"
#include "protocol/slot.h"

enum {
    NAMES_MAX = 10,
    STREAMS_MEMORY_MAX = 64 << 20,
    /* A copy expires later than its source by the time that its write took. */
    EXPIRY_SLACK_MS = 5000,
    /* Collections up to this size share a transaction with other keys. */
    WHOLE_BYTES = IMPORT_TRANSACTION_BYTES / 2,
    /* Beyond this size, a changed collection is patched instead of written again. */
    REWRITE_BYTES = 16 * 1024,
    PENDING_PIECES_MAX = 16
};

static void add_example(struct key_set *names, struct slice key) {
    if (names->count < NAMES_MAX) {
        key_set_add(names, key);
    }
}

/* --- into the project ------------------------------------------------------------------------- */

static bool is_copied(const struct redis_item *item) {
    return item->kind == REDIS_STRING || redis_item_is_collection(item);
}

/* The key's name in the project. */
static struct slice name_of(struct migration *migration, const struct redis_item *item) {
    struct slice key = item->entry.key;
    (void)keyv_name_from_redis(&migration->keyv_converter, &key);
    return key;
}

static struct entry convert_item(struct migration *migration, struct redis_item *item) {
    const struct entry entry = redis_keyv_convert(&migration->keyv_converter, item);
    if (item->kind == REDIS_STRING && slice_has_prefix(entry.value, "HYLL")) {
        add_example(&migration->hyperloglogs, entry.key);
    }
    return entry;
}

bool copy_exists(struct migration *migration, const struct redis_item *item) {
    return copied_keys_has(&migration->copied, migration->loader.runner->database,
                           name_of(migration, item));
}

/* This precedes the write, whose outcome may stay unknown. */
static void note_copy(struct migration *migration, struct slice key) {
    if (migration_is_tracking(migration)) {
        copied_keys_add(&migration->copied, migration->loader.runner->database, key);
    }
}

/* The copy of a key that is now missing or unsupported is deleted, so that no older value remains.
 */
static void add_item(struct migration *migration, struct redis_item *item) {
    struct runner *runner = migration->loader.runner;
    const struct entry entry = convert_item(migration, item);
    if (item->omits_entries) {
        runner_add_key(runner, "EXISTS", entry.key);
        loader_add_elements(runner, entry.key, &entry);
    } else if (is_copied(item)) {
        note_copy(migration, entry.key);
        loader_add(&migration->loader, &entry);
    } else if (item->has_copy) {
        runner_add_key(runner, "PTTL", entry.key);
        runner_add_key(runner, "DEL", entry.key);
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
    return migration->selection.has_all_databases ? migration->loader.runner->database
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

/* Every key of the source passes through here once its outcome is known. */
static void count_item(struct migration *migration, const struct redis_item *item) {
    struct import_tally *tally = &migration->tally;
    bool is_scanned = migration->phase == PHASE_SCAN;
    if (item->kind != REDIS_CONFLICT) { /* A key that the scan had skipped gets a new outcome. */
        is_scanned |= skipped_keys_end_conflict(&migration->skipped_keys, item->entry.key);
    }
    if (item->kind == REDIS_EXCLUDED) {
        tally->n_excluded += is_scanned;
        return;
    }
    if (item->kind == REDIS_MISSING) {
        tally->n_expired += is_scanned;
    } else if (is_copied(item) && !item->is_refused) {
        tally->n_copied += is_scanned;
    } else {
        skipped_keys_add(&migration->skipped_keys, item->kind, item->entry.key, is_scanned);
    }
    if (migration->expects_quiet && item->kind != REDIS_MISSING) {
        add_example(&migration->late_keys, item->entry.key);
    }
    bool has_only_times = item->omits_entries && !item->is_paged;
    migration->changes += !is_scanned && !has_only_times && (is_copied(item) || item->has_copy);
    migration->state.count = tally->n_copied;
}

static int remember_stream(struct migration *migration, const struct redis_item *item,
                           const struct fingerprint *fingerprint) {
    if (item->kind != REDIS_STREAM || !migration_is_tracking(migration)) {
        return EXIT_OK;
    }
    struct slice key = item->entry.key;
    uint64_t hash = fingerprint_key(migration->node->source.database, key);
    struct copied_stream *stream = HASH_FIND(struct copied_stream, &migration->streams, node, hash);
    if (stream == NULL) {
        stream = mem_alloc(sizeof *stream + key.size);
        *stream = (struct copied_stream){.database = migration->node->source.database,
                                         .slot = slot_of_key(key),
                                         .size = key.size};
        memcpy(stream->key, key.data, key.size);
        hash_table_insert(&migration->streams, &stream->node, hash);
        migration->streams_memory += sizeof *stream + key.size;
    }
    stream->is_paged = item->is_paged;
    stream->fingerprint = *fingerprint;
    return migration->streams_memory <= STREAMS_MEMORY_MAX
               ? EXIT_OK
               : cli_fail(migration->cli, EXIT_REFUSED,
                          "%s has too many streams for one import; divide them with --match",
                          migration->selection.url.label);
}

static int delete_item(struct migration *migration, const struct redis_item *item) {
    struct runner *runner = migration->loader.runner;
    runner_add_key(runner, "DEL", name_of(migration, item));
    int code = runner->exec(runner);
    return code == EXIT_OK ? check_result(migration, runner->next(runner)) : code;
}

/* Ends the copying of a key that has vanished or is too large. */
static int abandon_item(struct migration *migration, struct redis_item *item) {
    item->kind = item->kind == REDIS_MISSING ? REDIS_MISSING : REDIS_BAD_VALUE;
    int code = item->has_copy ? delete_item(migration, item) : EXIT_OK;
    if (code == EXIT_OK) {
        copied_keys_remove(&migration->copied, migration->loader.runner->database,
                           name_of(migration, item));
    }
    return code;
}

/* Consumes the results of the commands of add_item(). */
static int receive_item(struct migration *migration, struct redis_item *item) {
    struct runner *runner = migration->loader.runner;
    struct fingerprint fingerprint = {0};
    if (item->omits_entries) { /* The stream's copy may have expired or been evicted. */
        item->is_refused = runner->next(runner).integer == 0;
        item->is_refused |= runner->next(runner).type == RUNNER_ERROR;
        return EXIT_OK;
    }
    if (!is_copied(item)) {
        return item->has_copy ? check_result(migration, deletion_result(migration, item)) : EXIT_OK;
    }
    struct runner_result result = loader_result(&migration->loader, &item->entry.chunk);
    /* A patch needs no room for a second copy. */
    if (result.type == RUNNER_ERROR && item->has_copy && redis_item_is_collection(item)) {
        item->is_refused = true;
        return EXIT_OK;
    }
    int code = check_result(migration, result);
    item->is_refused = code == CLI_RUNNER_TOO_BIG;
    if (code != EXIT_OK) {
        return item->is_refused ? EXIT_OK : code;
    }
    migration->state.bytes += entry_charged_bytes(&item->entry);
    if (item->kind == REDIS_STREAM) {
        fingerprint_add(&fingerprint, &item->entry);
    }
    return remember_stream(migration, item, &fingerprint);
}

/* One oversized value can fail a whole transaction, which is then halved to find it. */
static int write_group(struct migration *migration, struct redis_item *items, size_t count) {
    struct runner *runner = migration->loader.runner;
    for (size_t i = 0; i < count; i++) {
        add_item(migration, &items[i]);
    }
    if (migration->runner.n_commands == 0) {
        return EXIT_OK;
    }
    /* Up to release 6, a server hides the errors of a transaction if it refuses every write. */
    runner_add_key(runner, "DEL", loader_scratch_key(&migration->loader));
    int code = runner->exec(runner);
    if (code == CLI_RUNNER_TOO_BIG && count == 1) {
        items->is_refused = true;
        return EXIT_OK;
    }
    if (code == CLI_RUNNER_TOO_BIG || (runner->is_rolled_back && count > 1)) {
        code = write_group(migration, items, count / 2);
        return code == EXIT_OK ? write_group(migration, items + count / 2, count - count / 2)
                               : code;
    }
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        code = receive_item(migration, &items[i]);
    }
    return code;
}

/* --- large collections ------------------------------------------------------------------------ */

struct large_copy {
    struct migration *migration;
    const struct redis_item *item;
    struct fingerprint fingerprint; /* only of a stream */
    int code;
    size_t bytes_max;                         /* of a transaction with several pieces */
    struct chunk pending[PENDING_PIECES_MAX]; /* the pieces in the next transaction */
    size_t n_pending;
    size_t pending_bytes;
};

static int flush_pieces(struct large_copy *copy) {
    struct loader *loader = &copy->migration->loader;
    int code = copy->n_pending > 0 ? loader->runner->exec(loader->runner) : EXIT_OK;
    for (size_t i = 0; i < copy->n_pending && code == EXIT_OK; i++) {
        code = check_result(copy->migration, loader_result(loader, &copy->pending[i]));
    }
    copy->n_pending = copy->pending_bytes = 0;
    return code;
}

static int write_piece(void *data, const struct entry *piece) {
    struct large_copy *copy = data;
    struct migration *migration = copy->migration;
    size_t bytes = loader_request_size(piece, LIMIT_PROJECT_NAME);
    migration->state.bytes += entry_charged_bytes(piece);
    progress_update(&migration->progress, &migration->state);
    int code = migration_listen(migration, 0);
    if (code != EXIT_OK || migration->mode.is_dry) {
        return code == EXIT_OK ? check_entry(migration, piece) : code;
    }
    /* The last piece renames the collection, so the others must have succeeded before. */
    if (!piece->chunk.has_more || copy->n_pending == PENDING_PIECES_MAX ||
        copy->pending_bytes + bytes > copy->bytes_max) {
        code = flush_pieces(copy);
    }
    if (code == EXIT_OK) {
        if (!piece->chunk.has_more) {
            note_copy(migration, piece->key);
        }
        loader_add(&migration->loader, piece);
        copy->pending[copy->n_pending++] = piece->chunk;
        copy->pending_bytes += bytes;
    }
    return code;
}

static bool write_chunk(void *data, const struct entry *entry) {
    struct large_copy *copy = data;
    struct entry renamed = *entry;
    renamed.key = name_of(copy->migration, copy->item);
    if (copy->item->kind == REDIS_STREAM) {
        fingerprint_add(&copy->fingerprint, entry);
    }
    copy->code = loader_split(&copy->migration->loader, &renamed, write_piece, copy);
    return copy->code == EXIT_OK;
}

static int write_pages(struct migration *migration, struct redis_item *item, size_t bytes_max) {
    struct large_copy copy = {.migration = migration, .item = item, .bytes_max = bytes_max};
    struct error error = {0};
    item->omits_entries = false;
    if (redis_collection_read(&migration->node->source, item, write_chunk, &copy, &error) !=
        ERROR_NONE) {
        copy.code = migration_fail(migration, &error);
    }
    int flushed = flush_pieces(&copy);
    int cleaned = loader_clean_up(&migration->loader);
    int code = copy.code != EXIT_OK ? copy.code : flushed != EXIT_OK ? flushed : cleaned;
    return code == EXIT_OK ? remember_stream(migration, item, &copy.fingerprint) : code;
}

/* A project with a low work limit may accept only one piece at a time. */
static int copy_whole(struct migration *migration, struct redis_item *item) {
    uint64_t before_bytes = migration->state.bytes;
    int code = write_pages(migration, item, WHOLE_BYTES);
    if (code == CLI_RUNNER_TOO_BIG && !migration->mode.is_dry && is_copied(item)) {
        migration->state.bytes = before_bytes;
        code = write_pages(migration, item, 0);
    }
    return code;
}

/* The cutover must not wait for a read that it has to repeat. */
static bool should_postpone(void *data, const struct redis_item *item) {
    struct migration *migration = data;
    (void)redis_source_listen(&migration->node->source, 0,
                              NULL); /* The next call reports a failure. */
    return migration_is_aborted(migration) ||
           (cli_interrupted && migration->phase == PHASE_FOLLOW &&
            key_set_has(&migration->node->source.changed, item->entry.key));
}

static int copy_differences(struct migration *migration, struct redis_item *item) {
    struct patch patch = {.loader = &migration->loader,
                          .source = &migration->node->source,
                          .shadows = &migration->shadows,
                          .item = item,
                          .key = name_of(migration, item),
                          .should_postpone = should_postpone,
                          .data = migration};
    note_copy(migration, patch.key);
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
    int code = item->has_copy && !migration_is_staged(migration) ? copy_differences(migration, item)
                                                                 : copy_whole(migration, item);
    note_size(migration, item, before_bytes);
    return code == CLI_RUNNER_TOO_BIG || (code == EXIT_OK && !is_copied(item))
               ? abandon_item(migration, item)
               : code;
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

/* Lowers *count to the number of items for one transaction, and reads the collections among them.
 * A large value is copied alone, because with others it could exceed the transaction's limit. */
static int form_group(struct migration *migration, struct redis_item *items, size_t *count,
                      size_t bytes_max) {
    size_t name_size = strlen(ikv_project_name(migration->cli->project));
    struct error error = {0};
    size_t bytes = 0;
    for (size_t n = 0; n < *count; n++) {
        struct redis_item *item = &items[n];
        if (item->is_large && !item->is_paged &&
            redis_collection_read_whole(&migration->node->source, item,
                                        item->has_copy ? REWRITE_BYTES : WHOLE_BYTES,
                                        &error) != ERROR_NONE) {
            return migration_fail(migration, &error);
        }
        bytes += loader_request_size(&item->entry, name_size) +
                 (item->kind == REDIS_STRING ? item->size : 0) + item->entry.key.size +
                 name_size; /* A deletion has two commands. */
        if (bytes > bytes_max || item->is_paged) {
            *count = n > 0 ? n : 1;
        }
    }
    return EXIT_OK;
}

static int check_group(struct migration *migration, struct redis_item *items, size_t count) {
    int code = EXIT_OK;
    for (struct redis_item *item = items; item < items + count && code == EXIT_OK; item++) {
        const struct entry entry = convert_item(migration, item);
        uint64_t before_bytes = migration->state.bytes;
        code = is_copied(item) ? check_entry(migration, &entry) : EXIT_OK;
        code = code == CLI_RUNNER_TOO_BIG ? abandon_item(migration, item) : code;
        migration->state.bytes += is_copied(item) ? entry_charged_bytes(&item->entry) : 0;
        note_size(migration, item, before_bytes);
    }
    return code;
}

/* A collection that was refused as a whole may still be accepted in pieces. */
static int retry_item(struct migration *migration, struct redis_item *item) {
    item->is_refused = item->omits_entries = false;
    return redis_item_is_collection(item) ? copy_large(migration, item)
                                          : abandon_item(migration, item);
}

static int copy_group(struct migration *migration, struct redis_item *items, size_t count) {
    struct error error = {0};
    if (redis_source_read(&migration->node->source, items, count, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    if (migration->mode.is_dry) {
        return check_group(migration, items, count);
    }
    int code = write_group(migration, items, count);
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        code = items[i].is_refused ? retry_item(migration, &items[i]) : EXIT_OK;
    }
    return code;
}

int copy_items(struct migration *migration, struct redis_item *items, size_t count) {
    size_t bytes_max = IMPORT_TRANSACTION_BYTES;
    int code = count > 1 ? limit_group_bytes(migration, &bytes_max) : EXIT_OK;
    migration->runner.returns_too_big = true;
    for (size_t i = 0; i < count && code == EXIT_OK;) {
        size_t n = count - i;
        code = form_group(migration, items + i, &n, bytes_max);
        if (code == EXIT_OK) {
            code = items[i].is_paged ? copy_large(migration, items + i)
                                     : copy_group(migration, items + i, n);
        }
        for (; n > 0 && code == EXIT_OK; n--, i++) {
            count_item(migration, &items[i]);
            redis_items_free(&items[i], 1);
        }
        progress_update(&migration->progress, &migration->state);
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
    }
    migration->runner.returns_too_big = false;
    redis_items_free(items, count);
    return code == EXIT_OK ? migration_check_key_count(migration, migration->copied.count) : code;
}

static size_t keep_wanted(struct migration *migration, struct redis_item *items, size_t count) {
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        struct slice name = items[i].entry.key;
        if (keyv_name_from_redis(&migration->keyv_converter, &name)) {
            items[n++] = items[i];
        } else {
            items[i].kind = REDIS_EXCLUDED;
            count_item(migration, &items[i]);
        }
    }
    return n;
}

/* Explains the first conflict at once, so that the user can resolve it before the cutover. */
static void explain_conflict(struct migration *migration, const struct keyv_lookup *lookup,
                             const struct redis_item *item) {
    char labels[3][ENTRIES_LABEL_SIZE];
    struct key_set keys = {0};
    struct buffer name = {0};
    struct slice other;
    buffer_assign(&name, name_of(migration, item));
    keyv_list_redis_keys(&migration->keyv_converter, buffer_slice(&name), &keys);
    for (size_t at = 0; !migration->has_explained_conflict && key_set_next(&keys, &at, &other);) {
        if (key_set_has(&lookup->keys, other) && !slice_equal(other, item->entry.key)) {
            cli_note(migration->cli,
                     "conflict: %s and %s both become %s, so neither is copied. Delete the keys "
                     "that your application no longer reads, or select the others with --match",
                     entries_label(item->entry.key, labels[0]), entries_label(other, labels[1]),
                     entries_label(buffer_slice(&name), labels[2]));
            migration->has_explained_conflict = true;
        }
    }
    key_set_free(&keys);
    buffer_free(&name);
}

/* Completes the kind of a measured item. */
static int classify(struct migration *migration, const struct keyv_lookup *lookup,
                    struct redis_item *item) {
    bool owns_name = keyv_lookup_classify(lookup, &migration->keyv_converter, item);
    item->has_copy = owns_name && copy_exists(migration, item);
    if (item->kind == REDIS_CONFLICT && !migration->has_explained_conflict) {
        explain_conflict(migration, lookup, item);
    }
    if (!owns_name && item->kind == REDIS_MISSING && migration->expects_quiet) {
        add_example(&migration->late_keys, item->entry.key);
    }
    item->is_refused = redis_item_is_collection(item) && !migration_has_collections(migration);
    if (!item->is_refused) {
        return EXIT_OK;
    }
    count_item(migration, item);
    return abandon_item(migration, item);
}

static int copy_batch(struct migration *migration, struct redis_item *items, size_t count,
                      struct keyv_lookup *lookup) {
    struct redis_source *source = &migration->node->source;
    struct keyv_converter *converter = &migration->keyv_converter;
    struct error error = {0};
    size_t n = 0;
    count = keep_wanted(migration, items, count);
    if (converter->kind != KEYV_NONE) {
        keyv_lookup_add_items(lookup, converter, items, count);
    }
    if (keyv_lookup_run(lookup, converter, &migration->nodes, &error) != ERROR_NONE ||
        redis_source_measure(source, items, count, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    int code = EXIT_OK;
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        code = classify(migration, lookup, &items[i]);
        if (!items[i].is_refused) {
            items[n++] = items[i];
        }
    }
    if (code == EXIT_OK && redis_collections_read_small(source, items, n, &error) != ERROR_NONE) {
        redis_items_free(items, n);
        return migration_fail(migration, &error);
    }
    return code == EXIT_OK ? copy_items(migration, items, n) : code;
}

static int copy_batches(struct migration *migration, const struct key_set *keys,
                        bool copies_rivals);

/* Copies the keys that a lookup has found beside `keys`, each from its own node. */
static int copy_rivals(struct migration *migration, const struct key_set *keys,
                       const struct keyv_lookup *lookup) {
    struct redis_node *current = migration->node;
    int code = EXIT_OK;
    for (size_t i = 0; i < migration->nodes.count && code == EXIT_OK; i++) {
        struct key_set rivals = {0};
        struct slice key;
        migration->node = &migration->nodes.all[i];
        for (size_t at = 0; key_set_next(&lookup->keys, &at, &key);) {
            if (!key_set_has(keys, key) &&
                redis_nodes_owner(&migration->nodes, slot_of_key(key)) == migration->node) {
                key_set_add(&rivals, key);
            }
        }
        code = rivals.count > 0 ? copy_batches(migration, &rivals, false) : EXIT_OK;
        key_set_free(&rivals);
    }
    migration->node = current;
    return code;
}

static int copy_batches(struct migration *migration, const struct key_set *keys,
                        bool copies_rivals) {
    struct redis_item *items = mem_zalloc(SOURCE_BATCH_KEYS, sizeof *items);
    int code = EXIT_OK;
    for (size_t at = 0, count;
         code == EXIT_OK && (count = redis_items_take(items, keys, &at)) > 0;) {
        struct keyv_lookup lookup = {0};
        code = copy_batch(migration, items, count, &lookup);
        code = code == EXIT_OK && copies_rivals ? copy_rivals(migration, keys, &lookup) : code;
        keyv_lookup_free(&lookup);
    }
    mem_free(items);
    return code;
}

/* A change of one key can start or end a conflict for another key of the same name, which the
 * source does not report. The first scan reaches every key by itself. */
int copy_keys(struct migration *migration, const struct key_set *names) {
    return copy_batches(migration, names, migration->phase != PHASE_SCAN);
}
