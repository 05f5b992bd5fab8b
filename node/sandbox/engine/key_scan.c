#include "node/sandbox/engine/key_scan.h"

#include "base/glob.h"
#include "base/number.h"

struct filter {
    struct slice pattern;
    uint64_t type;
};

static struct filter filter_of(const struct command *command) {
    struct reader args = reader_make(command->args);
    if (command->kind != COMMAND_KEYS) {
        (void)command_next_arg(&args); /* the cursor and the count */
        (void)command_next_arg(&args);
    }
    struct filter filter = {command_next_arg(&args), KEY_ANY};
    if (command->kind == COMMAND_SCAN_TYPE) {
        filter.type = bytes_get_u64(command_next_arg(&args).data);
    }
    return filter;
}

static bool is_changed_key(const struct batch_row *row) {
    return row != NULL && row->is_changed && row->space == ROW_OF_KEY;
}

/* The shard still lists a key that has expired by the script's time, but not by its own clock. */
static bool is_known_missing(const struct batch_row *row) {
    return row != NULL && row->state == ROW_LOADED && !row->existed;
}

static bool was_listed(const struct batch_row *row, const struct filter *filter) {
    return row->existed && (filter->type == KEY_ANY || filter->type == row->type);
}

static bool is_listed(const struct working_set *set, const struct batch_row *row,
                      const struct filter *filter) {
    const struct script_row now = mirror_get(set->mirror, batch_row_name(row));
    return now.exists && (filter->type == KEY_ANY || filter->type == now.type);
}

/* Copies an array of keys. New keys are added to the last page of a scan. */
static void merge_keys(const struct working_set *set, const struct filter *filter,
                       struct reader *stored, bool is_last, struct result *result) {
    size_t count_at = result->data.size - sizeof(uint32_t);
    uint32_t count = 0;
    for (uint32_t left = reader_u32(stored); left > 0; left--) {
        (void)reader_u8(stored);
        struct slice key = reader_bytes(stored);
        const struct batch_row *row = working_set_find(set, key);
        if (is_changed_key(row) ? was_listed(row, filter) && is_listed(set, row, filter)
                                : !is_known_missing(row)) {
            result_add_bulk(result, key);
            count++;
        }
    }
    for (uint32_t i = 0; i < set->table.count && is_last; i++) {
        const struct batch_row *row = set->table.rows[i];
        if (is_changed_key(row) && !was_listed(row, filter) && is_listed(set, row, filter) &&
            glob_match(filter->pattern, batch_row_name(row).key, false)) {
            result_add_bulk(result, batch_row_name(row).key);
            count++;
        }
    }
    bytes_put_u32(result->data.data + count_at, count);
}

static void merge(struct working_set *set, const struct command *command, struct result *result) {
    const struct filter filter = filter_of(command);
    struct result original = *result;
    struct reader stored = reader_make(buffer_slice(&original.data));
    struct slice cursor = slice_of("0");
    *result = (struct result){0};
    result_begin_array(result, 2);
    if (command->kind != COMMAND_KEYS) {
        (void)reader_u32(&stored);
        (void)reader_u8(&stored);
        cursor = reader_bytes(&stored);
        (void)reader_u8(&stored);
        result_add_bulk(result, cursor);
        result_add_array(result, 0);
        (void)number_parse_range(cursor, 0, INT64_MAX, &set->scan_cursor);
    }
    key_forecast_observe_keys(&set->forecast, stored.rest);
    merge_keys(set, &filter, &stored, slice_equal(cursor, slice_of("0")), result);
    result_free(&original);
}

/* A page takes a round trip, which costs as much as a hundred keys. COUNT is only a hint, so the
 * pages grow while a script keeps following its cursor. They stay far below the 8,000 values that
 * Lua can unpack. `args` are the encoded cursor and count. */
static void enlarge_page(struct working_set *set, uint8_t *args) {
    enum { CURSOR_AT = 4, COUNT_AT = 16, GROWTH_DIVISOR = 4, GROWN_COUNT_MAX = 1024 };
    uint64_t cursor = bytes_get_u64(args + CURSOR_AT), count = bytes_get_u64(args + COUNT_AT);
    if (cursor == 0 || cursor != set->scan_cursor) {
        set->n_scanned = 0;
    }
    uint64_t grown = set->n_scanned / GROWTH_DIVISOR;
    grown = grown < GROWN_COUNT_MAX ? grown : GROWN_COUNT_MAX;
    count = count > grown ? count : grown;
    set->n_scanned += count;
    bytes_put_u64(args + COUNT_AT, count);
}

void key_scan_run(struct working_set *set, const struct command *command, struct result *result) {
    struct buffer request = {0};
    working_set_verify(set);
    command_copy(&request, command);
    if (command->kind == COMMAND_SCAN || command->kind == COMMAND_SCAN_TYPE) {
        enlarge_page(set, request.data + request.size - command->args.size);
    }
    engine_call(&set->port, SCRIPT_REQUEST_SCAN, buffer_slice(&request), result);
    buffer_free(&request);
    if (result->kind == RESULT_ARRAY) {
        merge(set, command, result);
    } else if (result->kind == RESULT_INTEGER) {
        for (uint32_t i = 0; i < set->table.count; i++) {
            const struct batch_row *row = set->table.rows[i];
            if (is_changed_key(row)) {
                result->integer +=
                    mirror_get(set->mirror, batch_row_name(row)).exists - row->existed;
            }
        }
    }
}
