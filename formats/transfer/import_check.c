/* Predicts which rows of a merge the quota would refuse. The prediction uses the batches of the
 * real import, and halves them in the same way, because the server judges a transaction by its net
 * effect. */
#include "base/number.h"
#include "formats/transfer/import_internal.h"

/* Below this feature level, every command of a transaction has to fit. */
enum { NET_EFFECT_LEVEL = 7 };

unsigned import_parse_level(struct slice info) {
    uint64_t level = 1; /* The first release does not report it. */
    for (struct slice line; slice_try_cut(&info, '\n', &line);) {
        if (slice_equal(slice_cut(&line, ':'), slice_of("feature_level"))) {
            (void)number_parse_range(slice_cut(&line, '\r'), 1, UINT8_MAX, &level);
        }
    }
    return (unsigned)level;
}

/* Records the size of the row's key. Returns the size that an earlier row has left, or else the
 * size in the project. */
static uint64_t exchange_size(struct importer *importer, const struct import_row *row,
                              uint64_t size) {
    struct buffer name = {0};
    buffer_put_u64(&name, row->target->id);
    buffer_put_u32(&name, row->database);
    buffer_append_slice(&name, import_row_key(row));
    bool is_new = key_set_add(&importer->seen, buffer_slice(&name));
    uint8_t *value = key_set_value(&importer->seen, buffer_slice(&name));
    uint64_t old_size = is_new ? row->replaced_bytes : bytes_get_u64(value);
    bytes_put_u64(value, size);
    buffer_free(&name);
    return old_size;
}

static bool may_reach(const struct project_space *space, uint64_t used_bytes) {
    return used_bytes <= space->used_bytes ||
           used_bytes <= space->quota_bytes + space->evictable_bytes;
}

static uint64_t subtract(uint64_t a, uint64_t b) {
    return a > b ? a - b : 0;
}

/* Adds the row to its project's usage, and returns whether this row alone fits the quota. A
 * collection needs space beside the old value until it is complete. */
static bool charge_row(struct importer *importer, struct import_row *row) {
    struct project_space *space = &row->target->space;
    bool is_last = chunk_completes_key(&row->chunk);
    uint64_t size = (row->chunk.number > 0 ? importer->unfinished_bytes : 0) + row->charged_bytes;
    if (is_last) {
        row->replaced_bytes = exchange_size(importer, row, size);
    }
    uint64_t before = space->used_bytes;
    uint64_t after = subtract(before, row->replaced_bytes) + size;
    uint64_t peak = row->chunk.type != NULL ? before + size : after;
    bool is_cached = importer_goes_to_cache(importer, row);
    bool fits = is_cached ? size <= project_space_cache_bytes(space) ||
                                peak <= space->quota_bytes || peak <= before
                          : may_reach(space, peak);
    space->used_bytes = is_last ? after : before;
    if (is_last && is_cached) {
        bool needs_ttl = (space->volatile_databases & importer_database_bit(importer, row)) != 0;
        space->evictable_bytes = subtract(space->evictable_bytes, row->replaced_bytes) +
                                 (row->ttl_ms > 0 || !needs_ttl ? size : 0);
    }
    return fits;
}

/* Charges all rows or none. The real batches of a cache are so small that only single rows fail. */
static int charge_transaction(struct importer *importer, struct import_row *rows, size_t count,
                              bool *fits) {
    struct project_space *space = &rows->target->space;
    const struct project_space before = *space;
    int code = 0;
    *fits = true;
    for (size_t i = 0; i < count; i++) {
        *fits = charge_row(importer, &rows[i]) && *fits;
    }
    if (!*fits && chunk_is_whole(&rows->chunk) && !importer_goes_to_cache(importer, rows) &&
        may_reach(&before, space->used_bytes)) {
        if (importer->level == 0) {
            code = importer->callbacks->read_level(importer->data, &importer->level);
        }
        *fits = importer->level >= NET_EFFECT_LEVEL;
    }
    if (!*fits) {
        *space = before;
        for (size_t i = count; i-- > 0 && chunk_completes_key(&rows[i].chunk);) {
            (void)exchange_size(importer, &rows[i], rows[i].replaced_bytes);
        }
    }
    return code;
}

static int check_rows(struct importer *importer, struct import_row *rows, size_t count) {
    bool has_quota = !importer->is_staged && rows->target->space.quota_bytes != UINT64_MAX;
    bool fits = true;
    int code = has_quota ? charge_transaction(importer, rows, count, &fits) : 0;
    if (code != 0) {
        return code;
    }
    if (!fits && count > 1) {
        code = check_rows(importer, rows, count / 2);
        return code == 0 ? check_rows(importer, rows + count / 2, count - count / 2) : code;
    }
    if (!fits) {
        return importer->callbacks->refuse(importer->data, IMPORT_QUOTA, rows->line, slice_of(""));
    }
    for (const struct import_row *row = rows; row < rows + count; row++) {
        importer->loader.next_piece = row->chunk.has_more ? row->chunk.number + 1 : 0;
        importer_count_row(importer, row);
    }
    return 0;
}

static int read_stored_sizes(struct runner *runner, struct import_row *rows, size_t count) {
    for (size_t i = 0; i < count; i++) {
        const struct slice argv[] = {slice_of("MEMORY"), slice_of("USAGE"),
                                     import_row_key(&rows[i])};
        runner->add(runner, 3, argv);
    }
    int code = runner->exec(runner);
    for (size_t i = 0; i < count && code == 0; i++) {
        int64_t size = runner->next(runner).integer;
        rows[i].replaced_bytes = size > 0 ? (uint64_t)size : 0;
    }
    return code;
}

int importer_check_batch(struct importer *importer, struct import_row *rows, size_t count) {
    if (key_set_memory(&importer->seen) > importer->seen_bytes_max) {
        key_set_free(&importer->seen);
    }
    importer->seen.value_size = sizeof(uint64_t);
    bool has_keys = rows->target->has_keys && !importer->is_staged;
    int code = has_keys ? read_stored_sizes(importer->runner, rows, count) : 0;
    return code == 0 ? check_rows(importer, rows, count) : code;
}
