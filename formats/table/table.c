#include "formats/table/table.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash_table.h"
#include "base/number.h"
#include "base/settings_text.h"
#include "formats/deno/deno.h"
#include "formats/input/field.h"
#include "formats/key_form.h"
#include "formats/table/copy_text.h"
#include "formats/table/csv.h"
#include "formats/table/sql_value.h"

enum { TABLES_IN_ERROR_MAX = 4 };

static bool is_keyv(struct slice value) {
    static const char start[] = "{\"value\":";
    return value.size > sizeof start && memcmp(value.data, start, sizeof start - 1) == 0;
}

static bool is_keyv_undefined(struct slice value) {
    static const char start[] = "{\"expires\":";
    return value.size > sizeof start && memcmp(value.data, start, sizeof start - 1) == 0;
}

/* Handles the first row of a table without a header. A row without a value is probably a title. */
static enum error_code use_default_order(struct table *table, const struct window *window,
                                         struct error *error) {
    const struct row *row = &table->row;
    columns_use_default_order(&table->columns,
                              table->format == TABLE_CSV ? columns_width(row) : row->count);
    if (table->format != TABLE_SQL && columns_may_be_header_row(row)) {
        return window_refuse(window,
                             "cannot tell whether the first row is a header; name its columns key "
                             "and value, or add the header row key,value",
                             error);
    }
    if (table->columns.width == 2 && !is_keyv(row_cell(row, 0))) {
        return ERROR_NONE;
    }
    return window_refuse(window,
                         "expected two columns, key and value, or a first row with these names; "
                         "remove any text above or beside the table",
                         error);
}

/* If a dump has declared the table's key, only its columns tell two keys apart. */
static void narrow_skipped_columns(struct table *table) {
    uint32_t parts = 0;
    for (size_t i = 0; i < table->columns.width; i++) {
        parts |= (uint32_t)key_set_has(&table->sql.key_parts, row_cell(&table->row, i)) << i;
    }
    if ((table->columns.skipped & parts) != 0) {
        table->columns.skipped &= parts;
    }
}

static enum error_code parse_names(struct table *table, const struct window *window,
                                   struct error *error) {
    char reason[COLUMNS_ERROR_SIZE];
    table->has_column_names = true;
    if (!columns_parse_header(&table->columns, &table->row, reason)) {
        return window_refuse(window, reason, error);
    }
    table->sql.cells.bytea &= ~table->columns.skipped; /* They need not be in hex format. */
    narrow_skipped_columns(table);
    return ERROR_NONE;
}

/* --- rows ------------------------------------------------------------------------------------- */

/* "60.000" is sixty in some locales and sixty thousand in others. */
static bool may_group_thousands(struct slice text) {
    return text.size >= 5 && text.size <= 7 && text.data[text.size - 4] == '.' &&
           text.data[0] != '0' && memchr(text.data, 'e', text.size) == NULL &&
           memchr(text.data, 'E', text.size) == NULL;
}

static enum error_code parse_ttl(const struct columns *columns, const struct window *window,
                                 struct slice cell, int64_t *ttl_ms, struct error *error) {
    return !may_group_thousands(cell) && field_parse_expiry(cell, columns->ttl_unit_ms, ttl_ms)
               ? ERROR_NONE
               : window_refuse(
                     window,
                     "the TTL must be empty or a positive number without thousands separators",
                     error);
}

/* COPY ... HEADER and `mysql --batch` write the same first row as a tab-separated CSV file, but use
 * backslash escapes. */
static bool has_ambiguous_escape(const struct table *table, enum column column) {
    size_t position = table->columns.positions[column];
    struct slice cell = row_cell(&table->row, position);
    bool has_escape = false;
    if (!table->is_detected || table->separator != '\t' || table->row.is_quoted[position]) {
        return false;
    }
    for (size_t i = 0; i < cell.size; i++) {
        if (cell.data[i] == '\\') {
            if (++i == cell.size || strchr("bfnrtvN0\\", cell.data[i]) == NULL) {
                return false;
            }
            has_escape = true;
        }
    }
    return has_escape;
}

static bool has_ambiguous_type(const struct table *table, enum column column) {
    size_t position = table->columns.positions[column];
    return (table->sql.cells.untyped >> position & 1) != 0 &&
           sql_is_hex_bytea(row_cell(&table->row, position));
}

/* Detects unquoted spaces after a separator or around a key, which are probably unintended. */
static bool has_stray_blanks(const struct table *table) {
    size_t at_key = table->columns.positions[COLUMN_KEY];
    size_t at_value = table->columns.positions[COLUMN_VALUE];
    struct slice key = row_cell(&table->row, at_key);
    struct slice value = row_cell(&table->row, at_value);
    bool is_key_bad = !table->row.is_quoted[at_key] && settings_text_trim(key).size != key.size;
    bool is_value_bad =
        !table->row.is_quoted[at_value] && value.size > 0 && settings_text_is_blank(value.data[0]);
    /* Rows of Keyv are not typed by hand, and psql does not quote spaces. */
    return table->format == TABLE_CSV && !is_keyv(value) && (is_key_bad || is_value_bad);
}

/* A namespace is part of the source's key, whether it becomes a prefix or is left out. */
static uint32_t form_of_key(const struct table *table) {
    size_t position = table->columns.positions[COLUMN_NAMESPACE];
    if (position != ROW_CELLS_MAX) {
        struct slice prefix = row_cell(&table->row, position);
        return key_form_add_part(KEY_FORM_VERBATIM, prefix.size > 0, prefix);
    }
    position = table->columns.ignored_namespace;
    return position != ROW_CELLS_MAX
               ? key_form_add(KEY_FORM_VERBATIM, hash_bytes(row_cell(&table->row, position)))
               : KEY_FORM_VERBATIM;
}

/* Any other skipped column may be part of the source's key, such as the ID of a tenant. */
static uint32_t form_of_skipped_cells(const struct table *table) {
    uint32_t form = KEY_FORM_VERBATIM;
    for (size_t i = 0; i < table->columns.width; i++) {
        if ((table->columns.skipped >> i & 1) != 0) {
            form = key_form_add(form, hash_bytes(row_cell(&table->row, i)));
        }
    }
    return form;
}

static bool skips_namespace_and_more(const struct columns *columns) {
    return columns->ignored_namespace != ROW_CELLS_MAX &&
           (columns->skipped & ~(UINT32_C(1) << columns->ignored_namespace)) != 0;
}

/* Newer Keyv tables store the namespace in its own column. Their `expires` column duplicates the
 * expiry time in the value. */
static enum error_code parse_keyv(struct table *table, const struct window *window,
                                  struct slice *key, struct slice value, struct error *error) {
    const size_t *positions = table->columns.positions;
    struct slice namespace = row_cell(&table->row, positions[COLUMN_NAMESPACE]);
    if (row_cell(&table->row, positions[COLUMN_EXPIRES]).size > 0 && !is_keyv(value) &&
        !is_keyv_undefined(value)) {
        return window_refuse(
            window,
            "the table has Keyv's expires column, but the value is not in Keyv's format; for other "
            "tables, use a ttl_ms column with the remaining milliseconds",
            error);
    }
    if (namespace.size > 0) {
        buffer_assign(&table->key, namespace);
        buffer_put_u8(&table->key, ':');
        buffer_append_slice(&table->key, *key);
        *key = buffer_slice(&table->key);
    }
    return ERROR_NONE;
}

/* Converts a row of Deno KV. Its remaining columns are ignored. */
static enum error_code parse_deno(struct table *table, const struct window *window,
                                  struct slice *key, struct slice *value, struct error *error) {
    const size_t *positions = table->columns.positions;
    struct deno deno = {.out = &table->key, .yield = window->yield};
    int64_t encoding = 0;
    int64_t deno_expiry_ms = 0;
    (void)number_parse_integer(row_cell(&table->row, positions[COLUMN_ENCODING]), &encoding);
    (void)number_parse_integer(row_cell(&table->row, positions[COLUMN_DENO_EXPIRY]),
                               &deno_expiry_ms);
    table->expires_ms = deno_expiry_ms > 0 ? deno_expiry_ms : 0;
    table->key.size = 0;
    table->value.size = 0;
    bool ok = deno_key_of_row(&deno, *key);
    deno.out = &table->value;
    ok = ok && deno_value_of_row(&deno, *value, encoding);
    table->key_form = deno.key_form;
    table->is_form_uncertain = false;
    table->skipped_form = KEY_FORM_VERBATIM;
    table->had_non_json_value = deno.had_non_json_type;
    *key = buffer_slice(&table->key);
    *value = buffer_slice(&table->value);
    return ok ? ERROR_NONE : window_refuse(window, deno.reason, error);
}

static enum error_code parse_row(struct table *table, const struct window *window,
                                 struct slice *key, struct slice *value, int64_t *ttl_ms,
                                 struct error *error) {
    const struct row *row = &table->row;
    const size_t *positions = table->columns.positions;
    if (columns_width(row) > table->columns.width) {
        return window_refuse(window, "the row has more columns than the first row", error);
    }
    if (positions[COLUMN_KEY] >= row->count || positions[COLUMN_VALUE] >= row->count ||
        row->is_null[positions[COLUMN_KEY]] || row->is_null[positions[COLUMN_VALUE]]) {
        return window_refuse(window, "a key or a value is missing", error);
    }
    if (has_ambiguous_escape(table, COLUMN_KEY) || has_ambiguous_escape(table, COLUMN_VALUE)) {
        return window_refuse(window,
                             "a backslash is ambiguous in a tab-separated file; use --format copy "
                             "if it starts an escape sequence, or --format csv if it is literal",
                             error);
    }
    if (has_ambiguous_type(table, COLUMN_KEY) || has_ambiguous_type(table, COLUMN_VALUE)) {
        return error_set(error, ERROR_INVALID,
                         "line %" PRIu64 ": a cell that starts with \\x may be text or a bytea, "
                         "because %s; dump just the table and its parents",
                         window->line, sql_doubt_text(table->sql.cells.type_doubt));
    }
    if (has_stray_blanks(table)) {
        return window_refuse(window,
                             "spaces around a key or before a value; remove them, or put the cell "
                             "in quotes if they belong to it",
                             error);
    }
    *key = row_cell(row, positions[COLUMN_KEY]);
    *value = row_cell(row, positions[COLUMN_VALUE]);
    if (positions[COLUMN_ENCODING] != ROW_CELLS_MAX) {
        return parse_deno(table, window, key, value, error);
    }
    struct slice ttl = settings_text_trim(row_cell(row, positions[COLUMN_TTL]));
    if (csv_take_escape_marker(&ttl)) {
        *key = csv_unescape(*key);
        *value = csv_unescape(*value);
    }
    table->key_form = form_of_key(table);
    /* `others` includes the columns of earlier statements, whose keys this row may repeat. */
    table->is_form_uncertain =
        table->key_form == KEY_FORM_VERBATIM && table->columns.others.count > 0;
    table->key_form = table->is_form_uncertain ? form_of_skipped_cells(table) : table->key_form;
    table->skipped_form = skips_namespace_and_more(&table->columns) ? form_of_skipped_cells(table)
                                                                    : KEY_FORM_VERBATIM;
    enum error_code code = parse_keyv(table, window, key, *value, error);
    return code == ERROR_NONE ? parse_ttl(&table->columns, window, ttl, ttl_ms, error) : code;
}

/* Detects a header that is not the first row. After a real header, quoted names are data. */
static bool is_misplaced_header(const struct table *table) {
    const struct row *row = &table->row;
    return table->format != TABLE_SQL && table->has_begun && columns_is_header_row(row) &&
           columns_position_of(row, "key") != ROW_CELLS_MAX &&
           !(table->has_column_names && row->is_quoted[0] && row->is_quoted[1]);
}

/* A row of two cells of which only the second is a Keyv value shows the order by itself. */
static enum error_code check_order(const struct table *table, const struct window *window,
                                   struct error *error) {
    const struct row *row = &table->row;
    const struct sql_cells *cells = &table->sql.cells;
    struct slice value = row_cell(row, 1);
    if (cells->order_doubt == SQL_DOUBT_NONE || row->count <= cells->n_ordered ||
        (row->count == 2 && (is_keyv(value) || is_keyv_undefined(value)))) {
        return ERROR_NONE;
    }
    return error_set(error, ERROR_INVALID,
                     "line %" PRIu64 ": the order of the columns is unknown, because %s; create "
                     "the dump with pg_dump --column-inserts",
                     window->line, sql_doubt_text(cells->order_doubt));
}

/* Classifies the row. *is_entry is true for data and false for a header. */
static enum error_code interpret_row(struct table *table, const struct window *window,
                                     enum sql_row_kind names, bool *is_entry, struct error *error) {
    bool is_first = !table->has_begun;
    if (is_misplaced_header(table)) {
        return window_refuse(window, "the header row must come first: remove the lines above it",
                             error);
    }
    bool are_names =
        names == SQL_STATEMENT_COLUMNS ||
        (is_first && (table->format != TABLE_SQL || names == SQL_CREATE_TABLE_COLUMNS) &&
         columns_is_header_row(&table->row));
    *is_entry = !are_names && names == SQL_DATA_ROW;
    table->has_begun = table->has_begun || are_names || *is_entry;
    if (are_names) {
        return parse_names(table, window, error);
    }
    enum error_code code = *is_entry ? check_order(table, window, error) : ERROR_NONE;
    return code == ERROR_NONE && is_first && *is_entry ? use_default_order(table, window, error)
                                                       : code;
}

/* --- reading ---------------------------------------------------------------------------------- */

/* Takes the separator from Excel's "sep=;" line, or else detects it from the first row. */
static enum row_status find_separator(struct table *table, struct slice text, bool is_whole,
                                      size_t *used) {
    static const char mark[] = "sep=";
    if (text.size < 6 && !is_whole) {
        return ROW_INCOMPLETE;
    }
    if (text.data[0] == '\n' || text.data[0] == '\r') {
        *used = 1;
        return ROW_NONE;
    }
    if (text.size >= 6 && memcmp(text.data, mark, 4) == 0) {
        table->separator = (char)text.data[4];
        *used = 5;
        return ROW_NONE; /* the rest of the line is a blank row */
    }
    table->separator = csv_separator(text);
    if (table->separator == 0) {
        table->row.reason = "cannot detect the column separator; add a header row key,value that "
                            "uses the file's separator";
        return ROW_BAD;
    }
    return ROW_OK;
}

static enum row_status read_csv(struct table *table, struct slice text, bool is_whole,
                                size_t *used) {
    if (table->separator == 0) {
        enum row_status status = find_separator(table, text, is_whole, used);
        if (status != ROW_OK) {
            return status;
        }
    }
    enum row_status status = csv_read(text, is_whole, table->separator, &table->row, used);
    return status == ROW_OK && columns_width(&table->row) == 0 ? ROW_NONE : status;
}

static enum row_status read_row(struct table *table, struct slice text, bool is_whole,
                                enum sql_row_kind *names, size_t *used) {
    enum row_status status;
    *names = SQL_DATA_ROW;
    switch (table->format) {
    case TABLE_SQL:
        status = sql_dump_read(&table->sql, text, is_whole, &table->row, names, used);
        table->has_begun = table->has_begun && !table->sql.starts_statement;
        table->sql.starts_statement = false;
        return status;
    case TABLE_COPY:
        return copy_text_read(text, is_whole, &table->row, used);
    default:
        return read_csv(table, text, is_whole, used);
    }
}

/* Formats the dump's first table names as a comma-separated list. */
static void list_tables(const struct key_set *tables, char *out, size_t capacity) {
    struct slice name;
    size_t at = 0;
    size_t used = 0;
    unsigned n = 0;
    for (; n < TABLES_IN_ERROR_MAX && used < capacity && key_set_next(tables, &at, &name); n++) {
        used += (size_t)snprintf(out + used, capacity - used, "%s%.*s", n > 0 ? ", " : "",
                                 (int)name.size, (const char *)name.data);
    }
    if (used < capacity && tables->count > n) {
        snprintf(out + used, capacity - used, " and others");
    }
}

/* A dump that lacks an end marker may be a table that the user has extracted. It is accepted if the
 * table's rows are known to have ended. A merge deletes nothing, so it also accepts a dump that
 * lacks only a closing comment. */
static bool accepts_missing_marker(const struct table *table) {
    const struct sql_markers *markers = &table->sql.dialect.markers;
    return table->sql.found && (markers->is_past_rows ||
                                (!table->replaces && !sql_markers_have_open_statement(markers)));
}

/* Checks the state of the table at the end of the input. */
static enum error_code check_end(const struct table *table, const struct window *window,
                                 struct error *error) {
    char tables[256] = "";
    if (table->format != TABLE_SQL) {
        return table->has_begun ? ERROR_NONE : window_refuse(window, "the file is empty", error);
    }
    if (table->sql.state != SQL_STATEMENTS) {
        return window_refuse(window, "the dump is truncated: it ends within a statement", error);
    }
    const char *missing = sql_markers_missing(&table->sql.dialect.markers);
    if (missing != NULL && !accepts_missing_marker(table)) {
        return error_set(error, ERROR_INVALID,
                         "line %" PRIu64 ": the dump is truncated: it ends without \"%s\". Create "
                         "it again, or append that line if you have shortened it on purpose",
                         window->line, missing);
    }
    if (table->sql.found) {
        return ERROR_NONE;
    }
    if (table->sql.others.count == 0) {
        return window_refuse(window, "the dump has no rows", error);
    }
    list_tables(&table->sql.others, tables, sizeof tables);
    return error_set(
        error, ERROR_INVALID,
        "line %" PRIu64
        ": the dump has no rows for table %s, only for %s; select a table with --table",
        window->line, table->sql.table, tables);
}

/* Skips leading white space, so that an error names the line on which the row starts. */
static void skip_blanks(const struct table *table, struct window *window) {
    struct slice text = window_rest(window);
    size_t size = 0;
    bool has_blanks = table->format == TABLE_SQL && table->sql.state < SQL_COPY;
    while (has_blanks && size < text.size && settings_text_is_blank(text.data[size])) {
        size++;
    }
    window_consume(window, size);
}

static enum error_code refuse_syntax(struct table *table, struct window *window,
                                     struct error *error) {
    struct slice text = window_rest(window);
    const uint8_t *end = memchr(text.data, '\n', text.size);
    if (table->format == TABLE_SQL && table->sql.state != SQL_COPY) {
        window_consume(window, table->used); /* advance to the position of the error */
    } else if (table->has_begun && end != NULL) {
        table->used = (size_t)(end + 1 - text.data);
        window->resume = table->format == TABLE_CSV ? RESUME_NEXT_LINE : RESUME_NEXT_ENTRY;
    }
    return window_refuse(window, table->row.reason, error);
}

enum error_code table_next(struct table *table, struct window *window, struct slice *key,
                           struct slice *value, int64_t *ttl_ms, bool *found, struct error *error) {
    enum error_code code = ERROR_NONE;
    *found = false;
    while (code == ERROR_NONE && !*found) {
        if (window->yield != NULL) { /* The window can hold megabytes of statements without rows. */
            window->yield();
        }
        window_consume(window, table->used);
        table->used = 0;
        skip_blanks(table, window);
        struct slice text = window_rest(window);
        if (text.size == 0 && window->ended) {
            return check_end(table, window, error);
        }
        enum sql_row_kind names = SQL_DATA_ROW;
        enum row_status status = text.size == 0
                                     ? ROW_INCOMPLETE
                                     : read_row(table, text, window->ended, &names, &table->used);
        if (status == ROW_INCOMPLETE) {
            table->used = 0; /* the row is read again from its beginning */
            code = window_fill(window, error);
            continue;
        }
        if (status == ROW_BAD) {
            return refuse_syntax(table, window, error);
        }
        if (status == ROW_OK) {
            code = interpret_row(table, window, names, found, error);
        }
        if (code == ERROR_NONE && *found) {
            code = parse_row(table, window, key, value, ttl_ms, error);
            window->resume = RESUME_NEXT_ENTRY;
        }
    }
    return code;
}

bool table_skips_part_of_key(const struct table *table) {
    struct slice part;
    for (size_t at = 0; key_set_next(&table->sql.key_parts, &at, &part);) {
        if (key_set_has(&table->columns.others, part)) {
            return true;
        }
    }
    return false;
}

void table_free(struct table *table) {
    sql_dump_free(&table->sql);
    columns_free(&table->columns);
    row_free(&table->row);
    buffer_free(&table->key);
    buffer_free(&table->value);
}

/* --- detecting the format --------------------------------------------------------------------- */

static bool is_header_or_keyv_row(const struct row *row) {
    return columns_is_header_row(row) || (row->count == 2 && is_keyv(row_cell(row, 1)));
}

enum table_format table_detect(struct slice text, bool is_whole) {
    struct row row = {.count = 0};
    enum table_format format = TABLE_NONE;
    size_t used;
    if (is_sql_dump(text)) {
        return TABLE_SQL;
    }
    char separator = csv_separator(text);
    if (separator != 0 && csv_read(text, is_whole, separator, &row, &used) == ROW_OK &&
        is_header_or_keyv_row(&row)) {
        format = TABLE_CSV;
    } else if (copy_text_read(text, is_whole, &row, &used) == ROW_OK &&
               is_header_or_keyv_row(&row)) {
        format = TABLE_COPY;
    }
    row_free(&row);
    return format;
}
