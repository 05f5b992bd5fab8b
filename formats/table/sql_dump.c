#include "formats/table/sql_dump.h"

#include "base/settings_text.h"
#include "formats/table/copy_text.h"
#include "formats/table/sql_definition.h"
#include "formats/table/sql_value.h"

enum { SKIPPED_TABLE_NAMES_MAX = 5, SKIPPED_TABLE_NAME_BYTES_MAX = 256 };

struct parser {
    struct sql_dump *dump;
    struct sql_text text;
    struct row *row;
    enum sql_row_kind *names;
};

/* --- tables ----------------------------------------------------------------------------------- */

/* Different tables that match the requested name must not be merged. */
static enum row_status record_table_database(struct parser *parser, const struct sql_name *name) {
    struct sql_dump *dump = parser->dump;
    if (dump->has_rows &&
        !slice_equal(buffer_slice(&dump->database), buffer_slice(&name->database))) {
        return sql_fail(&parser->text,
                        "several databases in the dump have a table of this name; use --table "
                        "DATABASE.TABLE or SCHEMA.TABLE, or DATABASE.SCHEMA.TABLE for pg_dumpall");
    }
    if (dump->has_rows && (dump->is_quoted || name->is_quoted) &&
        !slice_equal(buffer_slice(&dump->spelling), buffer_slice(&name->table))) {
        return sql_fail(&parser->text, "several tables in the dump have this name, apart from its "
                                       "case; dump only one of them");
    }
    if (!dump->has_rows) {
        buffer_append_slice(&dump->spelling, buffer_slice(&name->table));
        dump->is_quoted = name->is_quoted;
        buffer_append_slice(&dump->database, buffer_slice(&name->database));
    }
    dump->has_rows = true;
    return ROW_OK;
}

/* Reads the rest of the column list (NAME, ...). */
static enum row_status parse_column_list(struct parser *parser) {
    struct sql_text *text = &parser->text;
    *parser->names = SQL_STATEMENT_COLUMNS;
    do {
        enum row_status status = sql_parse_name(text, &parser->row->text);
        if (status != ROW_OK || !row_end_cell(parser->row, false)) {
            return status != ROW_OK ? status : ROW_BAD;
        }
    } while (sql_accept_char(text, ','));
    if (sql_accept_char(text, ')')) {
        return ROW_OK;
    }
    return text->at == text->text.size ? sql_at_end(text) : sql_fail(text, "expected a )");
}

/* Reads the optional column list, which defaults to the columns of the table's definition. */
static enum row_status parse_columns(struct parser *parser, const struct sql_name *name) {
    struct sql_columns table = {.bytea = 0};
    enum row_status status = ROW_OK;
    sql_catalog_find_wanted(&parser->dump->catalog, name, &table);
    if (sql_accept_char(&parser->text, '(')) {
        status = parse_column_list(parser);
        parser->dump->cells = sql_columns_describe_list(&table, parser->row);
    } else {
        parser->dump->cells = sql_columns_describe_default(&table, parser->row);
        *parser->names = parser->row->count > 0 ? SQL_CREATE_TABLE_COLUMNS : SQL_DATA_ROW;
    }
    sql_columns_free(&table);
    return status;
}

/* --- definitions ------------------------------------------------------------------------------ */

/* Returns the text of a statement that has been skipped, and has ended at `end`. */
static struct sql_text statement_until(struct sql_text start, size_t end) {
    start.text.size = end;
    start.is_whole = true;
    return start;
}

static void note_definition(struct sql_dump *dump, struct sql_text text, enum sql_definition kind) {
    sql_definition_read(text, kind, dump->table, &dump->catalog, &dump->key_parts);
}

static void note_alter_table(struct sql_dump *dump, struct sql_text text) {
    if (sql_accept_word(&text, "ALTER") && sql_accept_word(&text, "TABLE")) {
        note_definition(dump, text, SQL_ALTER_TABLE);
    }
}

static enum row_status read_create(struct parser *parser) {
    static const char *const kinds[] = {"TEMP",  "TEMPORARY", "UNLOGGED", "GLOBAL",
                                        "LOCAL", "OR",        "REPLACE",  "FOREIGN"};
    static const char *const with_body[] = {"TRIGGER", "FUNCTION", "PROCEDURE"};
    struct sql_text *text = &parser->text;
    while (SQL_ACCEPT_ANY(text, kinds)) {
    }
    bool is_table = sql_accept_word(text, "TABLE");
    if (!is_table && !sql_accept_word(text, "UNIQUE")) {
        return sql_skip_statement(text, SQL_ACCEPT_ANY(text, with_body));
    }
    const struct sql_text start = *text;
    enum row_status status = sql_skip_statement(text, false);
    if (status == ROW_NONE) {
        note_definition(parser->dump, statement_until(start, text->at),
                        is_table ? SQL_CREATE_TABLE : SQL_CREATE_UNIQUE_INDEX);
    }
    return status;
}

/* --- rows ------------------------------------------------------------------------------------- */

/* PostgreSQL's queries include the rows of a table's descendants, but its dumps do not. */
static enum row_status skip_rows(struct parser *parser, const struct sql_name *name) {
    struct sql_dump *dump = parser->dump;
    switch (sql_catalog_find_relation(&dump->catalog, name)) {
    case SQL_PARTITION:
        return sql_fail(&parser->text, "these rows belong to a partition of the table; create the "
                                       "dump with pg_dump --load-via-partition-root");
    case SQL_CHILD:
        return sql_fail(
            &parser->text,
            "these rows belong to a child (INHERITS) of the table; export all rows with "
            "\\copy (SELECT * FROM TABLE), or dump only the parent with pg_dump --table");
    case SQL_RELATION_UNKNOWN:
        return sql_fail(
            &parser->text,
            "the dump has too many partitions or children (INHERITS) to tell whether "
            "these rows belong to the table; export it with \\copy (SELECT * FROM TABLE)");
    case SQL_UNRELATED:
        break;
    }
    if (dump->others.count < SKIPPED_TABLE_NAMES_MAX) {
        size_t size = name->table.size;
        size = size < SKIPPED_TABLE_NAME_BYTES_MAX ? size : SKIPPED_TABLE_NAME_BYTES_MAX;
        key_set_add(&dump->others, slice_make(name->table.data, size));
    }
    return ROW_OK;
}

/* Reads the table name of INSERT INTO or COPY, and sets *wanted. For the requested table, stores
 * the column names in the row. A table without rows is neither merged with another nor skipped. */
static enum row_status enter_table(struct parser *parser, bool has_rows, bool *wanted) {
    struct sql_dump *dump = parser->dump;
    struct sql_name name = {.table = {0}};
    enum row_status status = sql_name_parse(&parser->text, dump->table, &name);
    *wanted = name.is_wanted;
    if (*wanted) {
        status = parse_columns(parser, &name);
        status = status == ROW_OK && has_rows ? record_table_database(parser, &name) : status;
        dump->found |= status == ROW_OK;
        dump->starts_statement |= status == ROW_OK;
    } else if (status == ROW_OK && has_rows) {
        status = skip_rows(parser, &name);
    }
    sql_name_free(&name);
    return status;
}

/* Consumes VALUES and any OVERRIDING clause before it. */
static enum row_status parse_values_word(struct sql_text *text) {
    enum { LONGEST = 40 };
    static const char *const before[] = {"OVERRIDING", "SYSTEM", "USER", "VALUE"};
    size_t start = text->at;
    while (SQL_ACCEPT_ANY(text, before)) {
    }
    if (sql_accept_word(text, "VALUES")) {
        return ROW_OK;
    }
    return text->text.size - start < LONGEST && !text->is_whole
               ? ROW_INCOMPLETE
               : sql_fail(text, "unsupported SQL statement");
}

static enum row_status read_insert(struct parser *parser) {
    static const char *const before[] = {"OR",       "IGNORE",       "REPLACE", "ABORT",
                                         "ROLLBACK", "FAIL",         "DELAYED", "LOW_PRIORITY",
                                         "INTO",     "HIGH_PRIORITY"};
    struct sql_text *text = &parser->text;
    bool wanted;
    while (SQL_ACCEPT_ANY(text, before)) {
    }
    sql_skip_space(text);
    text->dialect->has_backticks = text->dialect->has_backticks || sql_peek(text, 0) == '`';
    enum row_status status = enter_table(parser, true, &wanted);
    if (status == ROW_OK && !wanted) {
        return sql_skip_simple(text);
    }
    status = status == ROW_OK ? parse_values_word(text) : status;
    if (status != ROW_OK) {
        return status;
    }
    parser->dump->state = SQL_VALUES;
    return *parser->names != SQL_DATA_ROW ? ROW_OK : ROW_NONE;
}

/* Skips the rest of a COPY statement and of its line. */
static enum row_status skip_to_copy_data(struct sql_text *text) {
    enum row_status status = sql_skip_statement(text, false);
    if (status != ROW_NONE) {
        return status;
    }
    const uint8_t *at = text->text.data + text->at;
    const uint8_t *end = memchr(at, '\n', text->text.size - text->at);
    if (end == NULL) {
        return sql_at_end(text);
    }
    text->at = (size_t)(end + 1 - text->text.data);
    return ROW_OK;
}

static enum row_status read_copy(struct parser *parser) {
    struct sql_text *text = &parser->text;
    bool wanted;
    text->dialect->strings = SQL_STRINGS_PLAIN;
    struct sql_text ahead = *text;
    enum row_status status = skip_to_copy_data(&ahead);
    struct slice data = slice_make(ahead.text.data + ahead.at, ahead.text.size - ahead.at);
    if (status == ROW_INCOMPLETE || (data.size < strlen("\\.\r\n") && !text->is_whole)) {
        return ROW_INCOMPLETE;
    }
    bool is_empty = slice_has_prefix(data, "\\.\n") || slice_has_prefix(data, "\\.\r\n") ||
                    slice_equal(data, slice_of("\\."));
    status = enter_table(parser, !is_empty, &wanted);
    status = status == ROW_OK ? skip_to_copy_data(text) : status;
    if (status != ROW_OK) {
        return status;
    }
    parser->dump->state = wanted ? SQL_COPY : SQL_COPY_SKIPPED_TABLE;
    return *parser->names != SQL_DATA_ROW ? ROW_OK : ROW_NONE;
}

/* --- other statements ------------------------------------------------------------------------- */

/* UPDATE, DELETE and TRUNCATE are skipped for other tables. The latter two are also harmless before
 * the first row. */
static enum row_status read_update_or_delete(struct parser *parser, bool is_update) {
    static const char *const before[] = {"LOW_PRIORITY", "IGNORE", "QUICK",
                                         "FROM",         "TABLE",  "ONLY"};
    struct sql_text *text = &parser->text;
    struct sql_name name = {.table = {0}};
    while (SQL_ACCEPT_ANY(text, before)) {
    }
    enum row_status status = sql_name_parse(text, parser->dump->table, &name);
    bool wanted = name.is_wanted;
    sql_name_free(&name);
    if (wanted && (is_update || parser->dump->found)) {
        return sql_fail(text, "the dump updates or deletes rows of the table; create a dump that "
                              "has only INSERT statements");
    }
    return status == ROW_OK ? sql_skip_simple(text) : status;
}

static enum row_status read_use(struct parser *parser) {
    struct buffer name = {0};
    enum row_status status = sql_parse_name(&parser->text, &name);
    if (status == ROW_OK) {
        struct buffer *database = &parser->dump->dialect.database;
        buffer_assign(database, buffer_slice(&name));
        parser->dump->dialect.has_schemas = false;
        status = sql_skip_simple(&parser->text);
    }
    buffer_free(&name);
    return status;
}

/* Returns the next line, or an empty slice if it is incomplete. */
static struct slice next_line(struct sql_text *text) {
    struct slice rest = slice_make(text->text.data + text->at, text->text.size - text->at);
    const uint8_t *end = rest.size > 0 ? memchr(rest.data, '\n', rest.size) : NULL;
    if (end != NULL || text->is_whole) {
        rest.size = end != NULL ? (size_t)(end + 1 - rest.data) : rest.size;
        text->at += rest.size;
        return rest;
    }
    return slice_make(rest.data, 0);
}

static bool is_semicolon(struct slice line) {
    return slice_equal(settings_text_trim(line), slice_of(";"));
}

/* Whether the line is "DELIMITER ;". */
static bool ends_delimited(struct slice line) {
    static const char word[] = "DELIMITER";
    size_t size = sizeof word - 1;
    return line.size > size && slice_equal_nocase(slice_make(line.data, size), word) &&
           is_semicolon(slice_make(line.data + size, line.size - size));
}

/* Skips the statements under a custom DELIMITER, which define triggers or procedures. */
static enum row_status skip_delimited(struct sql_text *text) {
    struct slice line = next_line(text);
    bool is_over = is_semicolon(line);
    while (line.size > 0 && !is_over) {
        line = next_line(text);
        is_over = ends_delimited(line);
    }
    return line.size > 0 ? ROW_NONE : sql_at_end(text);
}

/* Notes a complete statement that opens or closes a pair of markers. */
static void note_marker(struct sql_text text) {
    static const char *const commits[] = {"COMMIT", "END"};
    struct sql_markers *markers = &text.dialect->markers;
    if (sql_accept_word(&text, "BEGIN")) {
        sql_markers_set(markers, SQL_MARKER_TRANSACTION, true);
    } else if (SQL_ACCEPT_ANY(&text, commits)) {
        sql_markers_set(markers, SQL_MARKER_TRANSACTION, false);
    } else if (sql_accept_word(&text, "UNLOCK")) {
        sql_markers_set(markers, SQL_MARKER_LOCK, false);
    } else if (sql_accept_word(&text, "START") && sql_accept_word(&text, "TRANSACTION")) {
        sql_markers_set(markers, SQL_MARKER_TRANSACTION, true);
    } else if (sql_accept_word(&text, "LOCK") && sql_accept_word(&text, "TABLES")) {
        sql_markers_set(markers, SQL_MARKER_LOCK, true);
    }
}

/* Reads the rest of a complete SET statement. Until version 10.3, pg_dump selected each schema with
 * search_path instead of qualifying names. */
static void note_search_path(struct sql_text text) {
    static const char *const scopes[] = {"SESSION", "LOCAL"};
    (void)SQL_ACCEPT_ANY(&text, scopes);
    if (!sql_accept_word(&text, "search_path") ||
        !(sql_accept_char(&text, '=') || sql_accept_word(&text, "TO"))) {
        return;
    }
    struct buffer *schema = &text.dialect->schema;
    schema->size = 0;
    if (!sql_accept_word(&text, "DEFAULT")) {
        (void)(sql_peek(&text, 0) == '\'' ? sql_parse_string(&text, schema)
                                          : sql_parse_name(&text, schema));
    }
}

static enum row_status read_other(struct parser *parser) {
    static const char *const sqlite_keywords[] = {"PRAGMA", "BEGIN TRANSACTION"};
    static const char *const mysql_keywords[] = {"LOCK"};
    struct sql_text *text = &parser->text;
    struct sql_dialect *dialect = text->dialect;
    const struct sql_text statement = *text;
    size_t start = text->at;
    if (sql_accept_word(text, "ROLLBACK")) {
        return sql_fail(text, "the dump ends in ROLLBACK, which sqlite3 writes when it cannot read "
                              "the whole database");
    }
    bool is_set = sql_accept_word(text, "SET");
    const struct sql_text setting = *text;
    if (dialect->strings == SQL_STRINGS_UNKNOWN && !is_set) {
        dialect->strings = SQL_ACCEPT_ANY(text, sqlite_keywords)  ? SQL_STRINGS_PLAIN
                           : SQL_ACCEPT_ANY(text, mysql_keywords) ? SQL_STRINGS_ESCAPED
                                                                  : SQL_STRINGS_UNKNOWN;
    }
    enum row_status status = sql_skip_simple(text);
    if (is_set && status == ROW_NONE) {
        sql_detect_dialect(dialect, slice_make(text->text.data + start, text->at - start));
        note_search_path(statement_until(setting, text->at));
    } else if (status == ROW_NONE) {
        note_marker(statement);
        note_alter_table(parser->dump, statement_until(statement, text->at));
    }
    return status;
}

static enum row_status read_statement(struct parser *parser) {
    static const char *const inserts[] = {"INSERT", "REPLACE"};
    static const char *const removals[] = {"DELETE", "TRUNCATE"};
    struct sql_text *text = &parser->text;
    unsigned unclosed = text->dialect->markers.unclosed;
    text->is_between_statements = true;
    sql_skip_space(text);
    text->is_between_statements = false;
    if (text->at == text->text.size) {
        return text->is_whole ? ROW_NONE : ROW_INCOMPLETE;
    }
    enum row_status status = SQL_ACCEPT_ANY(text, inserts)     ? read_insert(parser)
                             : sql_accept_word(text, "COPY")   ? read_copy(parser)
                             : sql_accept_word(text, "CREATE") ? read_create(parser)
                             : sql_accept_word(text, "UPDATE") ? read_update_or_delete(parser, true)
                             : SQL_ACCEPT_ANY(text, removals) ? read_update_or_delete(parser, false)
                             : sql_accept_word(text, "USE")   ? read_use(parser)
                             : sql_accept_word(text, "DELIMITER") ? skip_delimited(text)
                                                                  : read_other(parser);
    /* A script may start another transaction for the table's next rows. */
    struct sql_markers *markers = &text->dialect->markers;
    bool has_begun = (markers->unclosed & ~unclosed & 1U << SQL_MARKER_TRANSACTION) != 0;
    bool is_in_rows = parser->dump->state == SQL_VALUES || parser->dump->state == SQL_COPY;
    if (status == ROW_OK || status == ROW_NONE) {
        markers->is_past_rows = !is_in_rows && !has_begun;
    }
    return status;
}

/* --- values ----------------------------------------------------------------------------------- */

/* Reads (VALUE, ...) and a following comma. Anything other than a comma ends the statement. */
static enum row_status read_values(struct parser *parser) {
    struct sql_text *text = &parser->text;
    if (!sql_accept_char(text, '(')) {
        return text->at == text->text.size ? sql_at_end(text) : sql_fail(text, "expected a (");
    }
    do {
        enum row_status status = sql_parse_value(text, parser->row);
        if (status != ROW_OK) {
            return status;
        }
    } while (sql_accept_char(text, ','));
    if (!sql_accept_char(text, ')')) {
        return text->at == text->text.size ? sql_at_end(text) : sql_fail(text, "expected a )");
    }
    if (sql_accept_char(text, ',')) {
        return ROW_OK;
    }
    enum row_status status = sql_skip_simple(text);
    if (status == ROW_NONE) {
        parser->dump->state = SQL_STATEMENTS;
        status = ROW_OK;
    }
    return status;
}

/* Skips the COPY rows of another table, with any number of columns, up to the end marker. */
static enum row_status skip_copy_data(struct parser *parser) {
    enum { SKIP_CHUNK_BYTES = 1 << 16 };
    while (parser->text.at < SKIP_CHUNK_BYTES) {
        struct slice line = next_line(&parser->text);
        if (line.size == 0) {
            return parser->text.at > 0 ? ROW_NONE : sql_at_end(&parser->text);
        }
        if (slice_equal(settings_text_trim(line), slice_of("\\."))) {
            parser->dump->state = SQL_STATEMENTS;
            break;
        }
    }
    return ROW_NONE;
}

static enum row_status read_copy_row(struct parser *parser) {
    struct sql_text *text = &parser->text;
    if (text->text.size == 0) {
        return sql_at_end(text);
    }
    enum row_status status = copy_text_read(text->text, text->is_whole, parser->row, &text->at);
    if (status == ROW_OK && text->text.data[text->at - 1] != '\n') {
        return sql_at_end(text); /* the last value may be truncated */
    }
    if (status == ROW_NONE) {
        parser->dump->state = SQL_STATEMENTS;
        text->dialect->markers.is_past_rows = true;
    }
    return status;
}

/* --- the whole dump --------------------------------------------------------------------------- */

bool is_sql_dump(struct slice text) {
    static const char *const first[] = {"PRAGMA", "BEGIN", "CREATE",  "INSERT",  "COPY",
                                        "SET",    "START", "USE",     "LOCK",    "DROP",
                                        "DELETE", "ALTER", "REPLACE", "TRUNCATE"};
    struct sql_dialect dialect = {.strings = SQL_STRINGS_UNKNOWN};
    struct sql_text sql = {.text = text, .is_whole = true, .dialect = &dialect};
    bool is_dump = false;
    if (text.size > 0 && text.data[0] != '\\') {
        while (sql_accept_char(&sql, ';')) { /* follows one of MySQL's executable comments */
        }
        is_dump =
            SQL_ACCEPT_ANY(&sql, first) && (sql_peek(&sql, 0) == ' ' || sql_peek(&sql, 0) == ';');
    }
    sql_dialect_free(&dialect);
    return is_dump;
}

enum row_status sql_dump_read(struct sql_dump *dump, struct slice text, bool is_whole,
                              struct row *row, enum sql_row_kind *names, size_t *used) {
    struct parser parser = {.dump = dump,
                            .text = {.text = text, .is_whole = is_whole, .dialect = &dump->dialect},
                            .row = row,
                            .names = names};
    enum sql_string_escaping strings = dump->dialect.strings;
    enum row_status status;
    row_clear(row);
    row->reason = NULL;
    *names = SQL_DATA_ROW;
    switch (dump->state) {
    case SQL_STATEMENTS:
        status = read_statement(&parser);
        break;
    case SQL_VALUES:
        status = read_values(&parser);
        break;
    case SQL_COPY:
        status = read_copy_row(&parser);
        break;
    default:
        status = skip_copy_data(&parser);
        break;
    }
    if (status == ROW_OK && *names == SQL_DATA_ROW && dump->cells.bytea != 0) {
        status = sql_decode_bytea(&parser.text, row, dump->cells.bytea);
    }
    if (status == ROW_INCOMPLETE) {
        dump->dialect.strings =
            strings; /* a later dialect setting must not apply to earlier text */
    }
    row->reason = parser.text.reason != NULL ? parser.text.reason : row->reason;
    *used = parser.text.at;
    return status;
}

void sql_dump_free(struct sql_dump *dump) {
    key_set_free(&dump->others);
    key_set_free(&dump->key_parts);
    sql_catalog_free(&dump->catalog);
    sql_dialect_free(&dump->dialect);
    buffer_free(&dump->spelling);
    buffer_free(&dump->database);
}
