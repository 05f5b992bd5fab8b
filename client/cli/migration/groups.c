#include "client/cli/migration/groups.h"

#include "client/cli/migration/copy.h"
#include "client/cli/redis/redis_collection.h"

enum { GROUPS_BYTES = 128 * 1024 }; /* A stream whose groups are larger is patched alone. */

struct batch {
    bool copies_times;
    struct redis_item items[SOURCE_BATCH_KEYS];
    size_t count;
    size_t bytes;
};

static bool add_to_fingerprint(void *fingerprint, const struct entry *entry) {
    fingerprint_add(fingerprint, entry);
    return true;
}

static int read_groups(struct migration *migration, struct redis_item *item,
                       struct fingerprint *fingerprint) {
    struct redis_source *source = &migration->node->source;
    struct error error = {0};
    enum error_code code = redis_collection_read_whole(source, item, GROUPS_BYTES, &error);
    if (code == ERROR_NONE && item->is_paged) {
        code = redis_collection_read(source, item, add_to_fingerprint, fingerprint, &error);
    } else if (code == ERROR_NONE) {
        fingerprint_add(fingerprint, &item->entry);
    }
    return code == ERROR_NONE ? EXIT_OK : migration_fail(migration, &error);
}

/* Adds the stream to the batch if it needs a write, and forgets it if it is gone. */
static int check_stream(struct migration *migration, struct copied_stream *stream,
                        struct batch *batch) {
    struct redis_item item = {.entry = {.key = slice_make(stream->key, stream->size),
                                        .chunk.type = element_type_find(slice_of("stream"))},
                              .kind = REDIS_STREAM,
                              .omits_entries = true};
    struct fingerprint now = {0};
    item.has_copy = copy_exists(migration, &item);
    int code = read_groups(migration, &item, &now);
    bool differs = now.groups != stream->fingerprint.groups ||
                   now.stream_state != stream->fingerprint.stream_state;
    if (differs) { /* A short stream is copied again, and a long one gets new groups. */
        item.is_large = true;
        item.is_paged = item.omits_entries = stream->is_paged;
    }
    if (item.kind != REDIS_STREAM || !item.has_copy) {
        hash_table_remove(&migration->streams, &stream->node);
        migration->streams_memory -= sizeof *stream + stream->size;
        mem_free(stream);
    } else if (code == EXIT_OK && (differs || (batch->copies_times && now.groups != 0))) {
        batch->items[batch->count++] = item;
        batch->bytes += item.elements.capacity;
        return EXIT_OK;
    }
    redis_items_free(&item, 1);
    return code;
}

static int flush(struct migration *migration, struct batch *batch) {
    size_t count = batch->count;
    batch->count = batch->bytes = 0;
    return copy_items(migration, batch->items, count);
}

static int copy_database(struct migration *migration, void *data) {
    struct batch *batch = data;
    int code = EXIT_OK;
    HASH_EACH(struct copied_stream, stream, &migration->streams, node) {
        if (code != EXIT_OK || (cli_interrupted && migration->phase != PHASE_CUTOVER)) {
            break;
        }
        if (stream->database != migration->node->source.database ||
            redis_nodes_owner(&migration->nodes, stream->slot) != migration->node) {
            continue;
        }
        code = check_stream(migration, stream, batch);
        if (code == EXIT_OK &&
            (batch->count == SOURCE_BATCH_KEYS || batch->bytes > IMPORT_BATCH_BYTES)) {
            code = flush(migration, batch);
        }
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
    }
    return code == EXIT_OK ? flush(migration, batch) : code;
}

static int copy_node(struct migration *migration, void *batch) {
    return migration_each_database(migration, copy_database, batch);
}

int groups_copy(struct migration *migration, bool copies_times) {
    struct batch *batch = mem_zalloc(1, sizeof *batch);
    batch->copies_times = copies_times;
    int code = migration_each_node(migration, copy_node, batch);
    redis_items_free(batch->items, batch->count);
    mem_free(batch);
    return code;
}
