/* Replaces the keys of a project in one transaction, for clusters below feature level 6. A
 * transaction cannot switch databases, so the keys of other databases are written first and moved
 * there. */
#include <stdio.h>
#include <stdlib.h>

#include "formats/transfer/import.h"

static int compare_keys(const struct import_row *a, const struct import_row *b) {
    return a->database != b->database ? (a->database > b->database ? -1 : 1)
                                      : slice_compare(import_row_key(a), import_row_key(b));
}

static int compare_rows(const void *a, const void *b) {
    const struct import_row *first = a;
    const struct import_row *second = b;
    int order = compare_keys(first, second);
    return order != 0 ? order
                      : (first->sequence > second->sequence) - (first->sequence < second->sequence);
}

/* Returns the index after the last piece of the entry that starts at `start`. */
static size_t end_of_entry(const struct importer *importer, size_t start) {
    size_t end = start + 1;
    while (end < importer->n_rows && importer->rows[end].chunk.number > 0) {
        end++;
    }
    return end;
}

void importer_drop_duplicates(struct importer *importer) {
    struct import_row *rows = importer->rows;
    size_t n = 0;
    if (importer->n_rows > 0) {
        qsort(rows, importer->n_rows, sizeof *rows, compare_rows);
    }
    for (size_t i = 0; i < importer->n_rows;) {
        size_t end = end_of_entry(importer, i);
        bool is_dropped = rows[end - 1].chunk.is_discarded ||
                          (end < importer->n_rows && compare_keys(&rows[i], &rows[end]) == 0);
        for (; i < end; i++) {
            if (is_dropped) {
                importer->queued_bytes -= rows[i].charged_bytes;
                import_row_release(&rows[i]);
            } else {
                rows[n++] = rows[i];
            }
        }
    }
    importer->n_rows = n;
    importer->has_unique_keys = true;
}

static void add_move(struct runner *runner, struct slice key, unsigned database) {
    char number[16];
    snprintf(number, sizeof number, "%u", database);
    runner->add(runner, 3, (const struct slice[]){slice_of("MOVE"), key, slice_of(number)});
}

static int check_result(struct importer *importer, enum import_refusal cause, uint64_t line,
                        struct runner_result result) {
    return result.type == RUNNER_ERROR
               ? importer->callbacks->refuse(importer->data, cause, line, result.text)
               : 0;
}

/* --- the trial -------------------------------------------------------------------------------- */

static void add_trial(struct importer *importer, const struct import_row *row) {
    struct runner *runner = importer->runner;
    struct slice key = loader_scratch_key(&importer->loader);
    struct entry piece = import_row_entry(row);
    if (row->value_size > 0) {
        loader_add_elements(runner, key, &piece);
    }
    if (!row->chunk.has_more) {
        runner->add(runner, 3, (const struct slice[]){slice_of("MEMORY"), slice_of("USAGE"), key});
        runner_add_key(runner, "DEL", key);
    }
}

/* Also replaces the row's estimated size with the measured one. */
static int check_trial(struct importer *importer, const struct import_row *row) {
    struct runner *runner = importer->runner;
    int code = row->value_size > 0 ? check_result(importer, IMPORT_TRIAL_WRITE_FAILED, row->line,
                                                  runner->next(runner))
                                   : 0;
    importer->queued_bytes -= row->charged_bytes;
    if (code == 0 && !row->chunk.has_more) {
        uint64_t usage = (uint64_t)runner->next(runner).integer;
        importer->queued_bytes +=
            usage + row->key_size - loader_scratch_key(&importer->loader).size;
        (void)runner->next(runner);
    }
    return code;
}

int importer_try_replacement(struct importer *importer) {
    struct runner *runner = importer->runner;
    const struct import_row *rows = importer->rows;
    if (!importer->needs_trial_write || importer->is_dry) {
        return 0;
    }
    importer_drop_duplicates(importer);
    /* The key does not exist, so this only finds out whether the server has databases. */
    if (importer->n_rows > 0 && rows->database > 0) {
        add_move(runner, loader_scratch_key(&importer->loader), rows->database);
    } else {
        runner_add_key(runner, "DEL", loader_scratch_key(&importer->loader));
    }
    for (size_t i = 0; i < importer->n_rows; i++) {
        if (rows[i].chunk.type != NULL) {
            add_trial(importer, &rows[i]);
        }
    }
    int code = runner->exec(runner);
    code = code == 0
               ? check_result(importer, IMPORT_TRIAL_WRITE_FAILED, rows->line, runner->next(runner))
               : code;
    for (size_t i = 0; i < importer->n_rows && code == 0; i++) {
        code = rows[i].chunk.type != NULL ? check_trial(importer, &rows[i]) : 0;
    }
    return code;
}

/* --- the replacement -------------------------------------------------------------------------- */

/* Returns the number of commands. */
static size_t add_row(struct importer *importer, struct import_row *row) {
    struct entry piece = import_row_entry(row);
    bool is_string = piece.chunk.type == NULL;
    bool has_elements = !is_string && piece.value.size > 0;
    bool expires = !is_string && !piece.chunk.has_more && piece.ttl_ms > 0;
    bool moves = !piece.chunk.has_more && row->database > 0;
    if (is_string) {
        loader_add(&importer->loader, &piece);
    }
    if (has_elements) {
        loader_add_elements(importer->runner, piece.key, &piece);
    }
    if (expires) {
        loader_add_expiry(importer->runner, piece.key, piece.ttl_ms);
    }
    if (moves) {
        add_move(importer->runner, piece.key, row->database);
    }
    import_row_release(row);
    return (size_t)is_string + has_elements + expires + moves;
}

/* Returns the number of commands. If no key repeats, the order does not matter, and the strings
 * without a TTL share one MSET, which lets a transaction hold more of them. */
static size_t add_replacement(struct importer *importer) {
    struct runner *runner = importer->runner;
    struct slice flush = slice_of(importer->has_one_database ? "FLUSHDB" : "FLUSHALL");
    struct slice *mset = mem_alloc((2 * importer->n_rows + 1) * sizeof *mset);
    size_t argc = 1;
    size_t n_commands = 1;
    mset[0] = slice_of("MSET");
    runner->add(runner, 1, &flush);
    for (size_t i = 0; i < importer->n_rows; i++) {
        struct import_row *row = &importer->rows[i];
        if (importer->has_unique_keys && row->ttl_ms == 0 && row->chunk.type == NULL &&
            row->database == 0) {
            mset[argc++] = import_row_key(row);
            mset[argc++] = import_row_entry(row).value;
        } else {
            n_commands += add_row(importer, row);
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
        code = check_result(importer, IMPORT_REPLY, 0, runner->next(runner));
    }
    if (code == 0) {
        importer->n_keys = importer_queued_keys(importer);
        importer->bytes = importer->queued_bytes;
    }
    return code;
}
