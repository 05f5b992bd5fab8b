#include "formats/transfer/export.h"

enum { BATCH_KEYS = 200, BATCH_BYTES = 1024 * 1024, FLUSH_BYTES = 1024 * 1024 };

static int flush_output(struct exporter *exporter) {
    int code = exporter->callbacks->write(exporter->data, buffer_slice(&exporter->out));
    exporter->out.size = 0;
    return code;
}

static int write_entry(struct exporter *exporter, struct slice key, struct runner_result value,
                       struct runner_result ttl) {
    if (value.type == RUNNER_NIL || (ttl.type == RUNNER_INTEGER && ttl.integer == 0)) {
        return 0; /* The key was deleted or has expired. In a file, a TTL of 0 means none. */
    }
    if (value.type != RUNNER_STRING || ttl.type != RUNNER_INTEGER) {
        return exporter->callbacks->fail(exporter->data, true,
                                         value.type != RUNNER_STRING ? value.text : ttl.text);
    }
    struct entry entry = {
        .key = key, .value = value.text, .ttl_ms = ttl.integer > 0 ? ttl.integer : 0};
    struct error error;
    if (entries_write(&exporter->out, exporter->format, &entry, exporter->n_keys == 0, &error) !=
        ERROR_NONE) {
        return exporter->callbacks->fail(exporter->data, false, slice_of(error.message));
    }
    exporter->n_dropped_expiries += exporter->format == ENTRIES_OBJECT && entry.ttl_ms > 0;
    exporter->n_keys++;
    exporter->bytes += key.size + entry.value.size;
    return exporter->out.size < FLUSH_BYTES ? 0 : flush_output(exporter);
}

/* Reads `count` keys in one transaction, and consumes those that it exports. The server limits the
 * size of the reply, so a read that fails among others is left for another attempt. */
static int export_keys(struct exporter *exporter, struct reader *keys, size_t count) {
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
        if (count > 1 && (value.type == RUNNER_ERROR || ttl.type == RUNNER_ERROR)) {
            break;
        }
        code = write_entry(exporter, reader_bytes(keys), value, ttl);
    }
    return code;
}

static int export_batch(struct exporter *exporter) {
    if (exporter->batch_keys == 0) {
        return 0;
    }
    struct reader keys = reader_make(buffer_slice(&exporter->batch));
    int code = export_keys(exporter, &keys, exporter->batch_keys);
    while (code == 0 && !reader_done(&keys)) {
        code = export_keys(exporter, &keys, 1);
    }
    exporter->batch.size = 0;
    exporter->batch_keys = 0;
    exporter->batch_bytes = 0;
    return code == 0 && exporter->callbacks->after_batch != NULL
               ? exporter->callbacks->after_batch(exporter->data)
               : code;
}

void exporter_begin(struct exporter *exporter) {
    entries_write_header(&exporter->out, exporter->format);
}

int exporter_add(struct exporter *exporter, struct slice key, uint64_t value_size) {
    if (entries_is_internal_key(key)) {
        return 0;
    }
    /* A request always has 512 KiB for keys, and this one contains each key twice. */
    uint64_t bytes = value_size + 4 * key.size;
    int code = exporter->batch_bytes + bytes > BATCH_BYTES ? export_batch(exporter) : 0;
    buffer_put_bytes(&exporter->batch, key);
    exporter->batch_bytes += bytes;
    exporter->batch_keys++;
    return code == 0 && exporter->batch_keys == BATCH_KEYS ? export_batch(exporter) : code;
}

int exporter_finish(struct exporter *exporter) {
    int code = export_batch(exporter);
    if (code != 0) {
        return code;
    }
    entries_write_end(&exporter->out, exporter->format, exporter->n_keys);
    return flush_output(exporter);
}

void exporter_free(struct exporter *exporter) {
    buffer_free(&exporter->batch);
    buffer_free(&exporter->out);
}
