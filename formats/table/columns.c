#include "formats/table/columns.h"

#include <ctype.h>
#include <stdio.h>

#include "base/settings_text.h"

/* Deno KV's column names are omitted, because they have no meaning in other tables. */
static const char *const names[] = {"key", "value", "ttl_ms", "namespace", "expires"};

/* Quoted white space is data. */
static bool is_blank(const struct row *row, size_t i) {
    struct slice cell = row_cell(row, i);
    return cell.size == 0 || (!row->is_quoted[i] && settings_text_trim(cell).size == 0);
}

size_t columns_width(const struct row *row) {
    size_t width = row->count;
    while (width > 0 && is_blank(row, width - 1)) {
        width--;
    }
    return width;
}

size_t columns_position_of(const struct row *row, const char *name) {
    for (size_t i = 0; i < row->count; i++) {
        if (slice_equal_nocase(settings_text_trim(row_cell(row, i)), name)) {
            return i;
        }
    }
    return ROW_CELLS_MAX;
}

static void find_positions(struct columns *columns, const struct row *row) {
    for (size_t i = 0; i < COLUMNS; i++) {
        columns->positions[i] =
            i < sizeof names / sizeof names[0] ? columns_position_of(row, names[i]) : ROW_CELLS_MAX;
    }
    columns->width = columns_width(row);
    columns->ttl_unit_ms = 1;
}

static bool is_known(const struct columns *columns, size_t position) {
    for (size_t i = 0; i < COLUMNS; i++) {
        if (columns->positions[i] == position) {
            return true;
        }
    }
    return false;
}

/* Detects a Keyv table, whose key column may be called `id`. In other tables, `namespace` and
 * `expires` are ordinary columns. */
static void detect_keyv(struct columns *columns, const struct row *row) {
    size_t *positions = columns->positions;
    size_t key = positions[COLUMN_KEY];
    positions[COLUMN_KEY] = key != ROW_CELLS_MAX ? key : columns_position_of(row, "id");
    bool is_keyv =
        positions[COLUMN_KEY] != ROW_CELLS_MAX && positions[COLUMN_VALUE] != ROW_CELLS_MAX;
    for (size_t i = 0; i < columns->width; i++) {
        is_keyv = is_keyv && is_known(columns, i);
    }
    if (!is_keyv) {
        positions[COLUMN_KEY] = key;
    }
    if (!is_keyv || positions[COLUMN_NAMESPACE] == ROW_CELLS_MAX ||
        positions[COLUMN_EXPIRES] == ROW_CELLS_MAX) {
        positions[COLUMN_NAMESPACE] = ROW_CELLS_MAX;
        positions[COLUMN_EXPIRES] = ROW_CELLS_MAX;
    }
}

static void detect_deno(struct columns *columns, const struct row *row) {
    size_t key = columns_position_of(row, "k");
    size_t value = columns_position_of(row, "v");
    size_t encoding = columns_position_of(row, "v_encoding");
    if (key != ROW_CELLS_MAX && value != ROW_CELLS_MAX && encoding != ROW_CELLS_MAX) {
        columns->positions[COLUMN_KEY] = key;
        columns->positions[COLUMN_VALUE] = value;
        columns->positions[COLUMN_ENCODING] = encoding;
        columns->positions[COLUMN_DENO_EXPIRY] = columns_position_of(row, "expiration_ms");
    }
}

/* In a table with two columns, identifying one also identifies the other. */
static void infer_other_column(struct columns *columns, const struct row *row) {
    size_t *positions = columns->positions;
    if (columns->width != 2 || positions[COLUMN_TTL] != ROW_CELLS_MAX) {
        return;
    }
    size_t key = positions[COLUMN_KEY] != ROW_CELLS_MAX ? positions[COLUMN_KEY]
                                                        : columns_position_of(row, "id");
    if (key != ROW_CELLS_MAX && positions[COLUMN_VALUE] == ROW_CELLS_MAX) {
        positions[COLUMN_KEY] = key;
        positions[COLUMN_VALUE] = 1 - key;
    } else if (key == ROW_CELLS_MAX && positions[COLUMN_VALUE] != ROW_CELLS_MAX) {
        positions[COLUMN_KEY] = 1 - positions[COLUMN_VALUE];
    }
}

bool columns_is_header_row(const struct row *row) {
    struct columns columns = {.width = 0};
    find_positions(&columns, row);
    detect_keyv(&columns, row);
    detect_deno(&columns, row);
    return columns.positions[COLUMN_KEY] != ROW_CELLS_MAX &&
           columns.positions[COLUMN_VALUE] != ROW_CELLS_MAX;
}

bool columns_may_be_header_row(const struct row *row) {
    return columns_position_of(row, names[COLUMN_KEY]) != ROW_CELLS_MAX ||
           columns_position_of(row, names[COLUMN_VALUE]) != ROW_CELLS_MAX;
}

void columns_use_default_order(struct columns *columns, size_t width) {
    for (size_t i = 0; i < COLUMNS; i++) {
        columns->positions[i] = ROW_CELLS_MAX;
    }
    columns->positions[COLUMN_KEY] = 0;
    columns->positions[COLUMN_VALUE] = 1;
    columns->ignored_namespace = ROW_CELLS_MAX;
    columns->skipped = 0;
    columns->width = width;
}

/* --- expiries --------------------------------------------------------------------------------- */

enum { NORMALIZED_NAME_SIZE = 24 };

/* Reduces a name to lowercase letters and digits, so "TTL (ms)" becomes "ttlms". May truncate. */
static void normalize_name(struct slice name, char out[NORMALIZED_NAME_SIZE]) {
    size_t size = 0;
    for (size_t i = 0; i < name.size && size + 1 < NORMALIZED_NAME_SIZE; i++) {
        if (name.data[i] < 0x80 && isalnum(name.data[i])) {
            out[size++] = (char)tolower(name.data[i]);
        }
    }
    out[size] = '\0';
}

/* Returns the unit of a TTL column in milliseconds, or 0 if the name does not specify one. */
static int64_t ttl_unit(const char *name) {
    static const struct {
        const char *name;
        int64_t ms;
    } units[] = {{"ttlms", 1},         {"ttlmillis", 1},  {"ttlmilliseconds", 1},
                 {"ttlseconds", 1000}, {"ttlsecs", 1000}, {"ttlsec", 1000}};
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        if (strcmp(name, units[i].name) == 0) {
            return units[i].ms;
        }
    }
    return 0;
}

static bool looks_like_expiry(const char *name) {
    static const char *const whole[] = {"exp",      "ex",         "px",         "pttl",
                                        "lifetime", "timetolive", "validuntil", "maxage"};
    size_t size = strlen(name);
    for (size_t i = 0; i < sizeof whole / sizeof whole[0]; i++) {
        if (strcmp(name, whole[i]) == 0) {
            return true;
        }
    }
    return strstr(name, "expir") != NULL || strncmp(name, "ttl", 3) == 0 ||
           (size >= 3 && strcmp(name + size - 3, "ttl") == 0);
}

/* Finds a TTL column with another name than ttl_ms. Returns false if a column looks like an expiry
 * but cannot be interpreted. */
static bool find_ttl(struct columns *columns, const struct row *row,
                     char reason[COLUMNS_ERROR_SIZE]) {
    char name[NORMALIZED_NAME_SIZE];
    size_t doubtful = ROW_CELLS_MAX;
    for (size_t i = 0; i < columns->width && columns->positions[COLUMN_TTL] == ROW_CELLS_MAX; i++) {
        if (is_known(columns, i)) {
            continue;
        }
        normalize_name(row_cell(row, i), name);
        int64_t unit = ttl_unit(name);
        if (unit > 0) {
            columns->positions[COLUMN_TTL] = i;
            columns->ttl_unit_ms = unit;
            buffer_append_slice(&columns->ttl, settings_text_trim(row_cell(row, i)));
        } else if (looks_like_expiry(name) && doubtful == ROW_CELLS_MAX) {
            doubtful = i;
        }
    }
    if (columns->positions[COLUMN_TTL] != ROW_CELLS_MAX || doubtful == ROW_CELLS_MAX) {
        return true;
    }
    struct slice cell = settings_text_trim(row_cell(row, doubtful));
    snprintf(reason, COLUMNS_ERROR_SIZE,
             "the column '%.*s' looks like an expiry, but its unit is unknown: name it ttl_ms, "
             "with the milliseconds that are left, or remove it",
             (int)(cell.size < 64 ? cell.size : 64), (const char *)cell.data);
    return false;
}

/* --- the header row --------------------------------------------------------------------------- */

bool columns_parse_header(struct columns *columns, const struct row *row,
                          char reason[COLUMNS_ERROR_SIZE]) {
    columns->ttl.size = 0;
    columns->skipped = 0;
    find_positions(columns, row);
    detect_keyv(columns, row);
    detect_deno(columns, row);
    infer_other_column(columns, row);
    if (columns->positions[COLUMN_KEY] == ROW_CELLS_MAX ||
        columns->positions[COLUMN_VALUE] == ROW_CELLS_MAX) {
        snprintf(reason, COLUMNS_ERROR_SIZE,
                 "cannot identify the key and value columns; name them key and value in the file");
        return false;
    }
    if (!find_ttl(columns, row, reason)) {
        return false;
    }
    size_t namespace = columns_position_of(row, "namespace");
    columns->ignored_namespace = is_known(columns, namespace) ? ROW_CELLS_MAX : namespace;
    /* Its other columns are internal. */
    bool is_deno = columns->positions[COLUMN_ENCODING] != ROW_CELLS_MAX;
    for (size_t i = 0; i < columns->width && !is_deno; i++) {
        struct slice name = settings_text_trim(row_cell(row, i));
        if (!is_known(columns, i) && name.size > 0) {
            key_set_add(&columns->others, name);
            columns->skipped |= UINT32_C(1) << i;
        }
    }
    return true;
}

void columns_free(struct columns *columns) {
    key_set_free(&columns->others);
    buffer_free(&columns->ttl);
}
