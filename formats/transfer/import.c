#include "formats/transfer/import.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "formats/input/field.h"
#include "os/clock.h"

/* --- rows ------------------------------------------------------------------------------------- */

static struct slice key_of(const struct import_row *row) {
    return slice_make(row->bytes, row->key_size);
}

static struct slice value_of(const struct import_row *row) {
    return slice_make(row->bytes + row->key_size, row->value_size);
}

static size_t size_of(const struct import_row *row) {
    return row->key_size + row->value_size;
}

static void clear_queue(struct importer *importer) {
    while (importer->n_rows > 0) {
        mem_free(importer->rows[--importer->n_rows].bytes);
    }
    importer->queued_bytes = 0;
}

void import_add_entry(struct runner *runner, const struct entry *entry) {
    char ttl[24];
    snprintf(ttl, sizeof ttl, "%" PRId64, field_clamp_ttl(entry->ttl_ms));
    const struct slice argv[] = {slice_of("SET"), entry->key, entry->value, slice_of("PX"),
                                 slice_of(ttl)};
    runner->add(runner, entry->ttl_ms > 0 ? 5 : 3, argv);
}

/* Frees the row's bytes, so that a large value is not held twice while the transaction runs. */
static void move_to_runner(struct runner *runner, struct import_row *row) {
    struct entry entry = {.key = key_of(row), .value = value_of(row), .ttl_ms = row->ttl_ms};
    import_add_entry(runner, &entry);
    mem_free(row->bytes);
    row->bytes = NULL;
}

/* --- merging ---------------------------------------------------------------------------------- */

static int write_batch(struct importer *importer, struct import_row *rows, size_t count) {
    struct runner *runner = importer->runner;
    for (struct import_row *row = rows; row < rows + count; row++) {
        if (row->ttl_ms > 0) { /* The time in the queue must not extend the key's life. */
            int64_t queued_ms = (int64_t)((clock_monotonic_ns() - row->queued_ns) / 1000000);
            row->ttl_ms = row->ttl_ms > queued_ms ? row->ttl_ms - queued_ms : 1;
        }
        move_to_runner(runner, row);
    }
    int code = runner->exec(runner);
    bool has_run = code == 0;
    for (size_t i = 0; has_run && i < count; i++) {
        struct runner_result result = runner->next(runner);
        if (result.type != RUNNER_ERROR) {
            importer->n_keys++;
            importer->bytes += size_of(&rows[i]);
        } else if (code == 0) {
            code = importer->callbacks->refuse(importer->data, IMPORT_REPLY, rows[i].line,
                                               result.text);
        }
    }
    return code;
}

static bool is_repeated(struct importer *importer, const struct import_row *row) {
    if (key_set_memory(&importer->seen) > importer->seen_bytes_max) {
        key_set_free(&importer->seen);
    }
    struct buffer name = {0};
    buffer_put_u64(&name, row->target->id);
    buffer_append_slice(&name, key_of(row));
    bool is_new = key_set_add(&importer->seen, buffer_slice(&name));
    buffer_free(&name);
    return !is_new;
}

/* `old_size` is the size of the key and value that the row would overwrite. */
static int charge_quota(struct importer *importer, const struct import_row *row,
                        uint64_t old_size) {
    struct import_target *target = row->target;
    if (target->quota_bytes != UINT64_MAX && !is_repeated(importer, row)) {
        uint64_t before = target->used_bytes;
        uint64_t after = (before > old_size ? before - old_size : 0) + size_of(row);
        if (after > target->quota_bytes && after > before) {
            return importer->callbacks->refuse(importer->data, IMPORT_QUOTA, row->line,
                                               slice_of(""));
        }
        target->used_bytes = after;
    }
    importer->n_keys++;
    importer->bytes += size_of(row);
    return 0;
}

static int check_batch(struct importer *importer, const struct import_row *rows, size_t count) {
    struct runner *runner = importer->runner;
    bool has_keys = rows->target->has_keys;
    for (size_t i = 0; has_keys && i < count; i++) {
        runner_add_key(runner, "EXISTS", key_of(&rows[i]));
        runner_add_key(runner, "STRLEN", key_of(&rows[i]));
    }
    int code = has_keys ? runner->exec(runner) : 0;
    for (size_t i = 0; i < count && code == 0; i++) {
        bool exists = has_keys && runner->next(runner).integer > 0;
        uint64_t value_size = has_keys ? (uint64_t)runner->next(runner).integer : 0;
        code = charge_quota(importer, &rows[i], exists ? rows[i].key_size + value_size : 0);
    }
    return code;
}

static int run_batch(struct importer *importer, struct import_row *rows, size_t count) {
    const struct importer_callbacks *callbacks = importer->callbacks;
    int code =
        callbacks->before_batch != NULL ? callbacks->before_batch(importer->data, rows, count) : 0;
    if (code == 0) {
        code = importer->is_dry ? check_batch(importer, rows, count)
                                : write_batch(importer, rows, count);
    }
    return code == 0 && callbacks->after_batch != NULL ? callbacks->after_batch(importer->data)
                                                       : code;
}

/* Returns how many rows fit in one transaction. A dry run sends each key twice. */
static size_t batch_length(const struct import_row *rows, size_t count, size_t bytes_max) {
    enum { COMMAND_BYTES = 96 };
    size_t bytes = 0;
    size_t n = 0;
    for (; n < count && n < IMPORT_BATCH_ROWS && rows[n].target == rows->target; n++) {
        bytes +=
            2 * (COMMAND_BYTES + rows->target->name_size + rows[n].key_size) + rows[n].value_size;
        if (n > 0 && bytes > bytes_max) {
            break;
        }
    }
    return n;
}

/* Keeps the file's order within a project, so that the last value of a repeated key wins. */
static int compare_targets(const void *a, const void *b) {
    const struct import_row *first = a;
    const struct import_row *second = b;
    if (first->target != second->target) {
        return first->target->id < second->target->id ? -1 : 1;
    }
    return (first->sequence > second->sequence) - (first->sequence < second->sequence);
}

int importer_flush(struct importer *importer) {
    if (importer->replaces || importer->n_rows == 0) {
        return 0;
    }
    int code = 0;
    qsort(importer->rows, importer->n_rows, sizeof *importer->rows, compare_targets);
    for (size_t i = 0; i < importer->n_rows && code == 0;) {
        size_t count =
            batch_length(importer->rows + i, importer->n_rows - i, importer->transaction_bytes_max);
        code = run_batch(importer, importer->rows + i, count);
        i += count;
    }
    clear_queue(importer);
    return code;
}

/* --- replacing -------------------------------------------------------------------------------- */

static int compare_keys(const void *a, const void *b) {
    int order = slice_compare(key_of(a), key_of(b));
    return order != 0 ? order : compare_targets(a, b);
}

void importer_drop_duplicates(struct importer *importer) {
    struct import_row *rows = importer->rows;
    size_t n = 0;
    if (importer->n_rows > 0) {
        qsort(rows, importer->n_rows, sizeof *rows, compare_keys);
    }
    for (size_t i = 0; i < importer->n_rows; i++) {
        if (i + 1 < importer->n_rows && slice_equal(key_of(&rows[i]), key_of(&rows[i + 1]))) {
            importer->queued_bytes -= size_of(&rows[i]);
            mem_free(rows[i].bytes);
        } else {
            rows[n++] = rows[i];
        }
    }
    importer->n_rows = n;
    importer->has_unique_keys = true;
}

/* Returns the number of commands. If no key repeats, the order does not matter, and the rows
 * without a TTL share one MSET, which lets a transaction hold more of them. */
static size_t add_replacement(struct importer *importer) {
    struct runner *runner = importer->runner;
    struct slice *mset = mem_alloc((2 * importer->n_rows + 1) * sizeof *mset);
    size_t argc = 1;
    size_t n_commands = 1;
    mset[0] = slice_of("MSET");
    runner->add(runner, 1, (const struct slice[]){slice_of("FLUSHDB")});
    for (size_t i = 0; i < importer->n_rows; i++) {
        struct import_row *row = &importer->rows[i];
        if (importer->has_unique_keys && row->ttl_ms == 0) {
            mset[argc++] = key_of(row);
            mset[argc++] = value_of(row);
        } else {
            move_to_runner(runner, row);
            n_commands++;
        }
    }
    if (argc > 1) {
        runner->add(runner, argc, mset);
        n_commands++;
    }
    mem_free(mset);
    return n_commands;
}

int importer_replace(struct importer *importer) {
    struct runner *runner = importer->runner;
    size_t n_commands = importer->is_dry ? 0 : add_replacement(importer);
    int code = n_commands > 0 ? runner->exec(runner) : 0;
    for (size_t i = 0; i < n_commands && code == 0; i++) {
        struct runner_result result = runner->next(runner);
        if (result.type == RUNNER_ERROR) {
            code = importer->callbacks->refuse(importer->data, IMPORT_REPLY, 0, result.text);
        }
    }
    if (code == 0) {
        importer->n_keys = importer->n_rows;
        importer->bytes = importer->queued_bytes;
    }
    return code;
}

/* --- reading ---------------------------------------------------------------------------------- */

static int enqueue(struct importer *importer, const struct entry *entry) {
    struct import_row row = {.key_size = entry->key.size,
                             .value_size = entry->value.size,
                             .ttl_ms = entry->ttl_ms,
                             .queued_ns = clock_monotonic_ns(),
                             .line = entry->line};
    int code = importer->callbacks->admit(importer->data, entry, &row.target);
    if (code != 0 || row.target == NULL) {
        return code;
    }
    if (importer->n_rows == importer->queue_rows_max ||
        importer->queued_bytes + size_of(&row) > importer->queue_bytes_max) {
        code = importer_flush(importer);
    }
    size_t value_size = importer->is_dry ? 0 : row.value_size;
    row.bytes = mem_alloc(row.key_size + value_size);
    memcpy(row.bytes, entry->key.data, row.key_size);
    if (value_size > 0) {
        memcpy(row.bytes + row.key_size, entry->value.data, value_size);
    }
    row.sequence = importer->n_admitted++;
    ARRAY_GROW(importer->rows, importer->n_rows, importer->capacity, 64);
    importer->rows[importer->n_rows++] = row;
    importer->queued_bytes += size_of(&row);
    importer->has_unique_keys = false;
    return code;
}

static int convert_entry(struct importer *importer, struct entry *entry) {
    /* The expiry time in the values of a Keyv table applies even if the user did not name Keyv. */
    enum entries_format format = importer->entries.format;
    if (importer->keyv.kind == KEYV_NONE && (format == ENTRIES_TABLE || format == ENTRIES_ARRAY)) {
        importer->keyv.kind = KEYV_PREFIXES;
    }
    int64_t now_ms = (int64_t)clock_wall_ms();
    enum keyv_result result = entry_resolve_expiry(entry, now_ms)
                                  ? keyv_convert(&importer->keyv, entry, now_ms)
                                  : KEYV_EXPIRED;
    importer->n_expired += result == KEYV_EXPIRED;
    importer->n_foreign += result == KEYV_FOREIGN;
    if (result == KEYV_BAD) {
        return importer->callbacks->refuse(importer->data, IMPORT_NOT_KEYV, entry->line,
                                           slice_of(""));
    }
    return result == KEYV_CONVERTED ? enqueue(importer, entry) : 0;
}

int importer_step(struct importer *importer) {
    const struct importer_callbacks *callbacks = importer->callbacks;
    struct entry entry;
    struct error error = {0};
    bool found = false;
    if (entries_next(&importer->entries, &entry, &found, &error) != ERROR_NONE) {
        bool is_encoding = error.code == ERROR_IO && importer->text.error.code != ERROR_NONE;
        return callbacks->refuse(
            importer->data, IMPORT_SYNTAX, importer->entries.window.line,
            slice_of(is_encoding ? importer->text.error.message : error.message));
    }
    if (!found) {
        importer->is_done = true;
        return importer_flush(importer);
    }
    bool is_valid = true;
    int code = callbacks->select_namespace != NULL
                   ? callbacks->select_namespace(importer->data, &entry, &is_valid)
                   : 0;
    return code == 0 && is_valid ? convert_entry(importer, &entry) : code;
}

static const struct file_format {
    const char *name;
    const char *extension; /* selects this format, unless it is NULL */
    enum entries_format format;
    enum table_format table;
} formats[] = {{"auto", NULL, ENTRIES_AUTO, TABLE_NONE},
               {"object", NULL, ENTRIES_OBJECT, TABLE_NONE},
               {"lines", ".jsonl", ENTRIES_LINES, TABLE_NONE},
               {"lines", ".ndjson", ENTRIES_LINES, TABLE_NONE},
               {"wrangler", NULL, ENTRIES_WRANGLER, TABLE_NONE},
               {"csv", ".csv", ENTRIES_TABLE, TABLE_CSV},
               {"copy", NULL, ENTRIES_TABLE, TABLE_COPY},
               {"sql", ".sql", ENTRIES_TABLE, TABLE_SQL},
               {"mysql", NULL, ENTRIES_TABLE, TABLE_SQL}};

static const struct file_format *find_format(const char *name, const char *path) {
    bool is_auto = name == NULL || strcmp(name, "auto") == 0;
    const char *extension = path != NULL ? strrchr(path, '.') : NULL;
    for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
        const char *known = formats[i].extension;
        if (is_auto ? extension != NULL && known != NULL && strcasecmp(extension, known) == 0
                    : strcmp(name, formats[i].name) == 0) {
            return &formats[i];
        }
    }
    return is_auto ? &formats[0] : NULL;
}

enum import_open importer_open(struct importer *importer, const char *path, const char *format,
                               const char *encoding, const char *table) {
    const struct file_format *found = find_format(format, path);
    if (found == NULL) {
        return IMPORT_UNKNOWN_FORMAT;
    }
    if (!text_input_init(&importer->text, encoding, importer->callbacks->read, importer->data)) {
        return IMPORT_UNKNOWN_ENCODING;
    }
    entries_init(&importer->entries, found->format, text_input_read, &importer->text);
    importer->entries.table.format = found->table;
    if (table != NULL) {
        importer->entries.table.sql.table = table;
    }
    sql_dialect_init(&importer->entries.table.sql.dialect, format != NULL ? format : "");
    return IMPORT_OPENED;
}

void importer_free(struct importer *importer) {
    clear_queue(importer);
    mem_free(importer->rows);
    key_set_free(&importer->seen);
    entries_free(&importer->entries);
    text_input_free(&importer->text);
    keyv_free(&importer->keyv);
}
