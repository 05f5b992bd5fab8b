#include "formats/transfer/import.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "formats/input/field.h"
#include "formats/key_form.h"
#include "formats/transfer/import_internal.h"
#include "os/clock.h"

/* --- rows ------------------------------------------------------------------------------------- */

static void clear_queue(struct importer *importer) {
    while (importer->n_rows > 0) {
        mem_free(importer->rows[--importer->n_rows].bytes);
    }
    importer->queued_bytes = 0;
}

/* --- merging ---------------------------------------------------------------------------------- */

static int write_batch(struct importer *importer, struct import_row *rows, size_t count) {
    struct runner *runner = importer->runner;
    for (struct import_row *row = rows; row < rows + count; row++) {
        struct entry piece = import_row_entry(row);
        if (piece.ttl_ms > 0) { /* The time in the queue must not extend the key's life. */
            int64_t queued_ms = (int64_t)((clock_monotonic_ns() - row->queued_ns) / 1000000);
            piece.ttl_ms = piece.ttl_ms > queued_ms ? piece.ttl_ms - queued_ms : 1;
        }
        loader_add(&importer->loader, &piece);
    }
    if (count == 1) { /* A large value is sent alone, and must not stay in memory twice. */
        import_row_release(rows);
    }
    int code = runner->exec(runner);
    if (code == 0 && runner->is_rolled_back && count > 1) { /* Halving finds the line to report. */
        code = write_batch(importer, rows, count / 2);
        return code == 0 ? write_batch(importer, rows + count / 2, count - count / 2) : code;
    }
    bool has_run = code == 0;
    for (size_t i = 0; has_run && i < count; i++) {
        struct runner_result result = loader_result(&importer->loader, &rows[i].chunk);
        if (result.type != RUNNER_ERROR) {
            importer_count_row(importer, &rows[i]);
        } else if (code == 0) {
            code = importer->callbacks->refuse(importer->data, IMPORT_REPLY, rows[i].line,
                                               result.text);
        }
    }
    return code;
}

static bool may_share_batch(const struct import_row *a, const struct import_row *b) {
    return a->target == b->target && a->database == b->database && chunk_is_whole(&a->chunk) &&
           chunk_is_whole(&b->chunk);
}

/* Returns how many rows fit in one transaction. */
static size_t batch_length(const struct import_row *rows, size_t count, size_t bytes_max) {
    size_t bytes = 0;
    size_t n = 0;
    for (; n < count && n < IMPORT_BATCH_ROWS; n++) {
        bytes += rows[n].request_size;
        /* The smaller limit keeps the number of arguments in range. */
        size_t limit = rows[n].chunk.type != NULL && bytes_max > IMPORT_TRANSACTION_BYTES
                           ? IMPORT_TRANSACTION_BYTES
                           : bytes_max;
        if (n > 0 && (bytes > limit || !may_share_batch(rows, &rows[n]))) {
            break;
        }
    }
    return n;
}

/* The usage is read for each batch, because the import's other databases shrink the cache. */
static int fit_batch_to_cache(struct importer *importer, const struct import_row *rows,
                              size_t *count) {
    if (importer->is_dry || *count == 1 || !importer_goes_to_cache(importer, rows)) {
        return 0;
    }
    struct project_space space;
    int code = importer->callbacks->read_space(importer->data, &space);
    if (code == 0) {
        *count = batch_length(rows, *count,
                              project_space_batch_bytes(&space, importer->transaction_bytes_max));
    }
    return code;
}

/* Lowers *count if it leaves some of the rows for the next batch. */
static int run_batch(struct importer *importer, struct import_row *rows, size_t *count) {
    const struct importer_callbacks *callbacks = importer->callbacks;
    if (!loader_accepts(&importer->loader, &rows->chunk)) {
        return 0;
    }
    /* A collection whose last pieces were refused must not occupy the quota. */
    int code = rows->chunk.number == 0 ? loader_clean_up(&importer->loader) : 0;
    if (code == 0 && callbacks->before_batch != NULL) {
        code = callbacks->before_batch(importer->data, rows, *count);
    }
    code = code == 0 ? fit_batch_to_cache(importer, rows, count) : code;
    if (code == 0) {
        importer->runner->database = rows->database;
        code = importer->is_dry ? importer_check_batch(importer, rows, *count)
                                : write_batch(importer, rows, *count);
    }
    return code == 0 && callbacks->after_batch != NULL ? callbacks->after_batch(importer->data)
                                                       : code;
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
    if ((importer->replaces && !importer->is_staged) || importer->n_rows == 0) {
        return 0;
    }
    int code = 0;
    qsort(importer->rows, importer->n_rows, sizeof *importer->rows, compare_targets);
    for (size_t i = 0; i < importer->n_rows && code == 0;) {
        size_t count =
            batch_length(importer->rows + i, importer->n_rows - i, importer->transaction_bytes_max);
        code = run_batch(importer, importer->rows + i, &count);
        i += count;
    }
    clear_queue(importer);
    return code;
}

/* --- reading ---------------------------------------------------------------------------------- */

/* Refuses a key whose name belongs to another key of the file, and then clears *target. */
static int check_conflict(struct importer *importer, const struct entry *entry,
                          struct import_target **target) {
    char label[ENTRIES_LABEL_SIZE], message[ERROR_MESSAGE_SIZE];
    uint64_t scope = (*target)->id * LIMIT_DATABASES + entry->database;
    bool is_same = origins_add(&importer->origins, scope, entry->key, entry->key_form);
    /* The second form of a key is recorded in a scope of its own. */
    if (is_same && (entry->skipped_form == KEY_FORM_VERBATIM ||
                    origins_add(&importer->origins, ~scope, entry->key, entry->skipped_form))) {
        return 0;
    }
    if (is_same || entry->is_form_uncertain) { /* The row may be a later version of the same key. */
        importer->rival_line = importer->rival_line != 0 ? importer->rival_line : entry->line;
        return 0;
    }
    *target = NULL;
    snprintf(message, sizeof message,
             "conflict: this key and a different, earlier key both become %s; remove or rename one "
             "of them",
             entries_label(entry->key, label));
    return importer->callbacks->refuse(importer->data, IMPORT_CONFLICT, entry->line,
                                       slice_of(message));
}

static int enqueue(void *data, const struct entry *entry) {
    struct importer *importer = data;
    struct import_row row = {.key_size = entry->key.size,
                             .value_size = entry->value.size,
                             .charged_bytes = entry_charged_bytes(entry),
                             .chunk = entry->chunk,
                             .database = entry->database,
                             .ttl_ms = entry->ttl_ms,
                             .queued_ns = clock_monotonic_ns(),
                             .line = entry->line};
    int code = importer->callbacks->admit(importer->data, entry, &row.target);
    if (code == 0 && row.target != NULL && row.chunk.number == 0) {
        code = check_conflict(importer, entry, &row.target);
    }
    /* Without this, the rest of a skipped collection could continue an earlier, unfinished one. */
    importer->skips_pieces = row.target == NULL || (importer->skips_pieces && row.chunk.number > 0);
    if (code != 0 || importer->skips_pieces) {
        return code;
    }
    if (importer->n_rows == importer->queue_rows_max ||
        importer->queued_bytes + row.charged_bytes > importer->queue_bytes_max) {
        code = importer_flush(importer);
    }
    size_t value_size = importer->is_dry ? 0 : row.value_size;
    row.bytes = mem_alloc(row.key_size + value_size);
    memcpy(row.bytes, entry->key.data, row.key_size);
    if (value_size > 0) {
        memcpy(row.bytes + row.key_size, entry->value.data, value_size);
    }
    row.request_size = loader_request_size(entry, row.target->name_size);
    row.target->written_databases |= importer_database_bit(importer, &row);
    row.sequence = importer->n_admitted++;
    ARRAY_GROW(importer->rows, importer->n_rows, importer->capacity, 64);
    importer->rows[importer->n_rows++] = row;
    importer->queued_bytes += row.charged_bytes;
    importer->has_unique_keys = false;
    importer->needs_trial_write |= row.chunk.type != NULL || row.database > 0;
    return code;
}

static int convert_entry(struct importer *importer, struct entry *entry) {
    /* The expiry time in the values of a Keyv table applies even if the user did not name Keyv. */
    enum entries_format format = importer->entries.format;
    if (importer->keyv_converter.kind == KEYV_NONE &&
        (format == ENTRIES_TABLE || format == ENTRIES_ARRAY)) {
        importer->keyv_converter.kind = KEYV_PREFIXES;
    }
    if (importer->ttl_origin_ms != 0 && entry->ttl_ms > 0) {
        entry->expires_ms = importer->ttl_origin_ms + field_clamp_ttl(entry->ttl_ms);
        entry->ttl_ms = 0;
    }
    int64_t now_ms = (int64_t)clock_wall_ms();
    enum keyv_result result = entry_resolve_expiry(entry, now_ms)
                                  ? keyv_convert(&importer->keyv_converter, entry, now_ms)
                                  : KEYV_EXPIRED;
    importer->n_expired += result == KEYV_EXPIRED;
    importer->n_other_namespace += result == KEYV_OTHER_NAMESPACE && entry->chunk.number == 0;
    if (result == KEYV_BAD) {
        return importer->callbacks->refuse(importer->data, IMPORT_NOT_KEYV, entry->line,
                                           slice_of(""));
    }
    return result == KEYV_CONVERTED ? loader_split(&importer->loader, entry, enqueue, importer) : 0;
}

/* A dump may declare its key after its rows, when it is too late to skip one. The whole file is
 * therefore refused. */
static int refuse_merged_keys(struct importer *importer) {
    char message[ERROR_MESSAGE_SIZE];
    snprintf(message, sizeof message,
             "line %" PRIu64 ": conflict: this row repeats an earlier key, and the table's unique "
             "key includes a skipped column; export a query that gives each row its own key",
             importer->rival_line);
    importer->entries.window.resume = RESUME_NEVER;
    return importer->callbacks->refuse(importer->data, IMPORT_SYNTAX, importer->rival_line,
                                       slice_of(message));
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
    if (importer->rival_line != 0 && table_skips_part_of_key(&importer->entries.table)) {
        return refuse_merged_keys(importer);
    }
    if (!found) {
        importer->is_done = true;
        return importer_flush(importer);
    }
    if (importer->has_one_database && entry.database > 0) {
        (void)window_refuse(&importer->entries.window,
                            "the file names its databases, so import it without choosing one",
                            &error);
        return callbacks->refuse(importer->data, IMPORT_SYNTAX, entry.line,
                                 slice_of(error.message));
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
    importer->loader.runner = importer->runner;
    entries_init(&importer->entries, found->format, text_input_read, &importer->text);
    importer->entries.table.format = found->table;
    importer->entries.table.replaces = importer->replaces;
    if (table != NULL) {
        importer->entries.table.sql.table = table;
    }
    sql_dialect_init(&importer->entries.table.sql.dialect, format != NULL ? format : "");
    return IMPORT_OPENED;
}

void importer_use_stage(struct importer *importer, bool overdraws) {
    stage_init(&importer->stage, importer->runner);
    importer->stage.overdraws = overdraws;
    importer->is_staged = true;
    importer->runner = &importer->stage.base;
    importer->loader = (struct loader){.runner = importer->runner, .has_level_6 = true};
}

uint64_t importer_queued_keys(const struct importer *importer) {
    uint64_t n = 0;
    for (size_t i = 0; i < importer->n_rows; i++) {
        n += chunk_completes_key(&importer->rows[i].chunk);
    }
    return n;
}

struct import_tally importer_tally(const struct importer *importer) {
    bool is_queued = importer->replaces && !importer->is_staged;
    return (struct import_tally){
        .source = importer->entries.is_whole ? SOURCE_COMPLETE : SOURCE_UNVERIFIED,
        .n_copied = is_queued ? importer_queued_keys(importer) : importer->n_keys,
        .n_expired = importer->n_expired + importer->entries.n_absent,
        .n_excluded = importer->n_other_namespace};
}

const char *importer_missing_marker(const struct importer *importer) {
    return sql_markers_missing(&importer->entries.table.sql.dialect.markers);
}

const struct key_set *importer_skipped_tables(const struct importer *importer) {
    const struct sql_dump *dump = &importer->entries.table.sql;
    return !dump->has_rows && dump->others.count > 0 ? &dump->others : NULL;
}

void importer_put_doubts(const struct importer *importer, struct buffer *out) {
    const struct key_set *tables = importer_skipped_tables(importer);
    if (tables != NULL) {
        struct slice name;
        json_open(out, "left_out_tables", '[');
        for (size_t at = 0; key_set_next(tables, &at, &name);) {
            json_put_message(out, NULL, name);
        }
        json_close(out, ']');
    }
    if (importer_missing_marker(importer) != NULL) {
        json_put_bool(out, "may_be_truncated", true);
    }
    if (importer->origins.may_miss_conflicts || importer->rival_line != 0) {
        json_put_bool(out, "may_have_conflicts", true);
    }
}

const char *importer_check_replacement(const struct importer *importer,
                                       char text[TALLY_TEXT_SIZE]) {
    const struct entries *entries = &importer->entries;
    const struct import_tally tally = importer_tally(importer);
    struct import_consent consent = importer->consent;
    /* The last line of this export states that its project had no keys. */
    consent.allows_empty |=
        entries->format == ENTRIES_LINES && entries->is_whole && entries->count == 0;
    if (import_tally_check(&tally, consent) == OBJECTION_NONE) {
        return NULL;
    }
    snprintf(text, TALLY_TEXT_SIZE,
             "has no keys to import (%" PRIu64 " expired, %" PRIu64 " in other namespaces)",
             tally.n_expired, tally.n_excluded);
    return import_tally_total(&tally) == 0 ? "is empty" : text;
}

bool importer_replacement_fits(const struct importer *importer, uint64_t used_bytes,
                               uint64_t quota_bytes, uint64_t *bytes) {
    *bytes = importer->is_staged ? importer->bytes : importer->queued_bytes;
    return *bytes <= quota_bytes ||
           (importer->is_staged &&
            (!importer->is_dry || importer->stage.overdraws || *bytes <= used_bytes));
}

struct project_space importer_predict_space(const struct importer *importer,
                                            const struct import_target *target) {
    struct project_space space = target->space;
    if (importer->replaces) {
        space.used_bytes = importer->bytes;
        space.evictable_bytes =
            (space.evicting_databases & target->written_databases) != 0 ? importer->bytes : 0;
    }
    return space;
}

int importer_commit(struct importer *importer) {
    struct slice refusal = {0};
    int code =
        importer->is_dry ? 0 : stage_commit(&importer->stage, importer->has_one_database, &refusal);
    return refusal.size > 0 ? importer->callbacks->refuse(importer->data, IMPORT_REPLY, 0, refusal)
                            : code;
}

void importer_free(struct importer *importer) {
    clear_queue(importer);
    mem_free(importer->rows);
    key_set_free(&importer->seen);
    origins_free(&importer->origins);
    entries_free(&importer->entries);
    text_input_free(&importer->text);
    keyv_free(&importer->keyv_converter);
}
