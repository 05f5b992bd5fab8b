#include "formats/transfer/export.h"

#include <stdio.h>

enum { BATCH_KEYS = 200, BATCH_BYTES = 1024 * 1024, FLUSH_BYTES = 1024 * 1024 };
enum {
    BATCH_ELEMENTS = 128, /* a larger collection is read on its own */
    ATTEMPTS = 3          /* to read a collection while it does not change */
};

static int flush_output(struct exporter *exporter) {
    int code = exporter->callbacks->write(exporter->data, buffer_slice(&exporter->out));
    exporter->out.size = 0;
    return code;
}

static int report_progress(struct exporter *exporter) {
    return exporter->callbacks->after_batch != NULL
               ? exporter->callbacks->after_batch(exporter->data)
               : 0;
}

int exporter_add_entry(struct exporter *exporter, const struct entry *entry) {
    struct error error;
    if (exporter->callbacks->encode != NULL) {
        int code = exporter->callbacks->encode(exporter->data, entry);
        if (code != 0) {
            return code;
        }
    } else if (entries_write(&exporter->out, exporter->format, entry, exporter->n_entries == 0,
                             &error) != ERROR_NONE) {
        return exporter->callbacks->fail(exporter->data, false, slice_of(error.message));
    }
    exporter->n_dropped_expiries += exporter->format == ENTRIES_OBJECT && entry->ttl_ms > 0;
    exporter->n_entries++;
    exporter->n_keys += chunk_completes_key(&entry->chunk);
    exporter->n_torn += chunk_completes_key(&entry->chunk) && entry->chunk.is_torn;
    exporter->bytes += entry_charged_bytes(entry);
    return exporter->out.size < FLUSH_BYTES ? 0 : flush_output(exporter);
}

static int write_entry(struct exporter *exporter, struct entry *entry) {
    entry->database = exporter->runner->database;
    return exporter_add_entry(exporter, entry);
}

/* --- pages ------------------------------------------------------------------------------------ */

/* A key with a TTL of 0 has expired. In a file, that TTL would mean none. */
static bool is_gone(const struct element_page *page) {
    return page->version == 0 || page->ttl_ms == 0;
}

/* Writes exporter->page as the next chunks of `entry`. */
static int write_page(struct exporter *exporter, struct entry *entry) {
    const struct element_page *page = &exporter->page;
    struct slice rest = buffer_slice(&page->elements);
    entry->ttl_ms = page->ttl_ms;
    entry->chunk.type = page->type;
    if (page->type == NULL) {
        struct reader cells = reader_make(rest);
        (void)reader_u32(&cells);
        entry->value = reader_bytes(&cells);
        return write_entry(exporter, entry);
    }
    int code;
    do {
        entry->value = elements_take_batch(&rest);
        entry->chunk.has_more = rest.size > 0 || page->next.size > 0;
        code = write_entry(exporter, entry);
        entry->chunk.number++;
    } while (code == 0 && rest.size > 0);
    return code;
}

static int read_page(struct exporter *exporter, struct slice key, struct slice cursor) {
    element_page_request(exporter->runner, key, cursor, LIMIT_PAGE_ELEMENTS);
    int code = exporter->runner->exec(exporter->runner);
    if (code != 0) {
        return code;
    }
    struct slice error = element_page_receive(exporter->runner, &exporter->page);
    return error.size > 0 ? exporter->callbacks->fail(exporter->data, true, error)
                          : report_progress(exporter);
}

/* Writes all pages of a key. If the key changes, the last chunk discards the earlier ones. */
static int try_large_key(struct exporter *exporter, struct entry *entry, bool may_tear) {
    const struct element_page *page = &exporter->page;
    int code = read_page(exporter, entry->key, slice_of(""));
    int64_t version = page->version;
    code = code == 0 && !is_gone(page) ? write_page(exporter, entry) : code;
    while (code == 0 && entry->chunk.has_more) {
        code = read_page(exporter, entry->key, buffer_slice(&page->next));
        entry->chunk.is_torn |= page->version != version;
        if (code == 0 && (is_gone(page) || page->type != entry->chunk.type ||
                          (entry->chunk.is_torn && !may_tear))) {
            entry->value = slice_of("");
            entry->chunk = (struct chunk){
                .type = entry->chunk.type, .number = entry->chunk.number, .is_discarded = true};
            return write_entry(exporter, entry);
        }
        code = code == 0 ? write_page(exporter, entry) : code;
    }
    return code;
}

static int export_large_key(struct exporter *exporter, struct slice key) {
    uint64_t bytes = exporter->bytes;
    for (int attempt = 1; attempt <= ATTEMPTS; attempt++) {
        struct entry entry = {.key = key};
        int code = try_large_key(exporter, &entry, exporter->allows_torn && attempt == ATTEMPTS);
        if (code != 0 || !entry.chunk.is_discarded) {
            return code;
        }
        exporter->bytes = bytes;
    }
    char label[ENTRIES_LABEL_SIZE];
    char message[320];
    snprintf(message, sizeof message,
             "CHANGED the collection %s changed during each of %d attempts to read it; pause its "
             "writers, use invoke-kv export --consistent, or accept an inconsistent copy with "
             "--allow-torn",
             entries_label(key, label), ATTEMPTS);
    return exporter->callbacks->fail(exporter->data, true, slice_of(message));
}

/* --- batches ---------------------------------------------------------------------------------- */

/* The two functions below read `count` keys in one transaction, and consume those that they export.
 * The server limits the size of the reply, so a read that fails among others is left for another
 * attempt. */

static struct slice take_key(struct exporter *exporter, struct reader *keys) {
    exporter->batch_keys--;
    return reader_bytes(keys);
}

/* Uses only commands that every release has, until it finds a collection. */
static int export_strings(struct exporter *exporter, struct reader *keys, size_t count) {
    struct runner *runner = exporter->runner;
    struct reader ahead = *keys;
    for (size_t i = 0; i < count; i++) {
        struct slice key = reader_bytes(&ahead);
        runner_add_key(runner, "GET", key);
        runner_add_key(runner, "PTTL", key);
    }
    int code = runner->exec(runner);
    for (size_t i = 0; i < count && code == 0; i++) {
        struct runner_result value = runner->next(runner);
        struct runner_result ttl = runner->next(runner);
        bool has_value = value.type == RUNNER_STRING || value.type == RUNNER_NIL;
        if (!has_value || ttl.type != RUNNER_INTEGER) {
            struct slice error = has_value ? ttl.text : value.text;
            exporter->has_collections = slice_has_prefix(error, "WRONGTYPE");
            return count > 1 || exporter->has_collections
                       ? 0
                       : exporter->callbacks->fail(exporter->data, true, error);
        }
        struct entry entry = {
            .key = take_key(exporter, keys), .value = value.text, .ttl_ms = ttl.integer};
        code = value.type == RUNNER_NIL || ttl.integer == 0 ? 0 : write_entry(exporter, &entry);
    }
    return code;
}

static int export_any_keys(struct exporter *exporter, struct reader *keys, size_t count) {
    struct runner *runner = exporter->runner;
    struct reader ahead = *keys;
    for (size_t i = 0; i < count; i++) {
        element_page_request(runner, reader_bytes(&ahead), slice_of(""), BATCH_ELEMENTS);
    }
    int code = runner->exec(runner);
    for (size_t i = 0; i < count && code == 0; i++) {
        struct entry entry = {.key = take_key(exporter, keys)};
        if (element_page_receive(runner, &exporter->page).size > 0 ||
            exporter->page.next.size > 0) {
            return export_large_key(exporter, entry.key);
        }
        code = is_gone(&exporter->page) ? 0 : write_page(exporter, &entry);
    }
    return code;
}

int exporter_flush(struct exporter *exporter) {
    if (exporter->batch_keys == 0) {
        return 0;
    }
    struct reader keys = reader_make(buffer_slice(&exporter->batch));
    int code = 0;
    for (size_t count = BATCH_KEYS; code == 0 && exporter->batch_keys > 0;) {
        size_t before = exporter->batch_keys;
        count = count < before ? count : before;
        code = exporter->has_collections ? export_any_keys(exporter, &keys, count)
                                         : export_strings(exporter, &keys, count);
        /* The results after a large key are lost, so read few keys at once among large ones. */
        count = before > exporter->batch_keys ? 2 * (before - exporter->batch_keys) : 1;
    }
    exporter->batch.size = 0;
    exporter->batch_keys = 0;
    exporter->batch_bytes = 0;
    return code == 0 ? report_progress(exporter) : code;
}

void exporter_begin(struct exporter *exporter) {
    if (exporter->callbacks->encode == NULL) {
        entries_write_header(&exporter->out, exporter->format);
    }
}

int exporter_add(struct exporter *exporter, struct slice key, uint64_t value_size) {
    if (entries_is_internal_key(key)) {
        return 0;
    }
    /* A request always has 512 KiB for keys, and this one contains each key twice. */
    uint64_t bytes = value_size + 4 * key.size;
    int code = exporter->batch_bytes + bytes > BATCH_BYTES ? exporter_flush(exporter) : 0;
    buffer_put_bytes(&exporter->batch, key);
    exporter->batch_bytes += bytes;
    exporter->batch_keys++;
    return code == 0 && exporter->batch_keys == BATCH_KEYS ? exporter_flush(exporter) : code;
}

int exporter_finish(struct exporter *exporter) {
    int code = exporter_flush(exporter);
    if (code != 0) {
        return code;
    }
    if (exporter->callbacks->encode == NULL) {
        entries_write_end(&exporter->out, exporter->format, exporter->n_entries);
    }
    return flush_output(exporter);
}

void exporter_free(struct exporter *exporter) {
    element_page_free(&exporter->page);
    buffer_free(&exporter->batch);
    buffer_free(&exporter->out);
}
