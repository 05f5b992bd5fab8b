#include "formats/table/sql_dump.h"

#include "base/mem.h"
#include "base/settings_text.h"
#include "formats/table/copy_text.h"
#include "formats/table/sql_unique.h"
#include "formats/table/sql_value.h"

enum {
    SKIPPED_TABLE_NAMES_MAX = 5,
    CHILDREN_BYTES_MAX = 256 * 1024,
    DEFINITIONS_BYTES_MAX = 256 * 1024,
    /* Each table name copies the current database and schema. No database permits such names. */
    PLACE_BYTES_MAX = 1024
};

struct parser {
    struct sql_dump *dump;
    struct sql_text text;
    struct row *row;
    enum sql_row_kind *names;
};

static bool parse_any(struct sql_text *text, const char *const *words, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (sql_accept_word(text, words[i])) {
            return true;
        }
    }
    return false;
}

#define TAKE_ANY(text, words) parse_any(text, words, sizeof(words) / sizeof((words)[0]))

/* --- tables ----------------------------------------------------------------------------------- */

/* A table with everything that the dump says about its place. */
struct table_name {
    struct buffer database; /* DATABASE, SCHEMA or DATABASE.SCHEMA */
    size_t last_part;       /* the offset of the last of these parts */
    size_t before_path;     /* the size without a schema from search_path; 0 if none is used */
    struct buffer table;
    bool is_quoted;
};

static void name_free(struct table_name *name) {
    buffer_free(&name->database);
    buffer_free(&name->table);
}

static enum row_status parse_name_part(struct sql_text *text, struct table_name *name) {
    sql_skip_space(text);
    name->is_quoted = !sql_is_word(sql_peek(text, 0));
    name->table.size = 0;
    return sql_parse_name(text, &name->table);
}

static void add_qualifier(struct table_name *name, struct slice qualifier) {
    if (name->database.size > 0) {
        buffer_put_u8(&name->database, '.');
    }
    name->last_part = name->database.size;
    buffer_append_slice(&name->database, qualifier);
}

static enum row_status parse_table(struct sql_text *text, struct table_name *name) {
    const struct sql_dialect *dialect = text->dialect;
    bool is_qualified = false;
    if (dialect->database.size + dialect->schema.size > PLACE_BYTES_MAX) {
        return sql_fail(text, "the name of the current database or schema is too long");
    }
    buffer_append_slice(&name->database, buffer_slice(&dialect->database));
    enum row_status status = parse_name_part(text, name);
    for (; status == ROW_OK && sql_accept_char(text, '.'); is_qualified = true) {
        if (!is_qualified && !dialect->has_schemas) { /* The qualifier overrides USE. */
            name->database.size = 0;
        }
        add_qualifier(name, buffer_slice(&name->table));
        status = parse_name_part(text, name);
    }
    if (!is_qualified && dialect->schema.size > 0) {
        name->before_path = name->database.size;
        add_qualifier(name, buffer_slice(&dialect->schema));
    }
    return status;
}

/* Whether `wanted` is the table's name after the bytes `start` to `end` of its database's name. */
static bool has_qualified_name(const struct table_name *name, size_t start, size_t end,
                               const char *wanted) {
    size_t size = end - start;
    return size > 0 && strlen(wanted) > size + 1 && wanted[size] == '.' &&
           memcmp(wanted, name->database.data + start, size) == 0 &&
           slice_equal_nocase(buffer_slice(&name->table), wanted + size + 1);
}

static bool is_wanted(const struct sql_dump *dump, const struct table_name *name) {
    return slice_equal_nocase(buffer_slice(&name->table), dump->table) ||
           has_qualified_name(name, name->last_part, name->database.size, dump->table) ||
           has_qualified_name(name, 0, name->database.size, dump->table) ||
           has_qualified_name(name, 0, name->before_path, dump->table);
}

/* The caller frees the result. */
static struct buffer full_name(const struct table_name *name) {
    struct buffer full = {0};
    buffer_append_slice(&full, buffer_slice(&name->database));
    buffer_put_u8(&full, '.');
    buffer_append_slice(&full, buffer_slice(&name->table));
    return full;
}

static bool has_too_many_children(const struct sql_dump *dump) {
    return key_set_memory(&dump->children) > CHILDREN_BYTES_MAX;
}

/* Once the list is full, any table may be a child. */
static bool is_child(const struct sql_dump *dump, const struct table_name *name) {
    if (dump->children.count == 0 || has_too_many_children(dump)) {
        return dump->children.count > 0;
    }
    struct buffer full = full_name(name);
    bool found = key_set_has(&dump->children, buffer_slice(&full));
    buffer_free(&full);
    return found;
}

/* Different tables that match the requested name must not be merged. */
static enum row_status record_table_database(struct parser *parser, const struct table_name *name) {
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

/* --- columns ---------------------------------------------------------------------------------- */

static void definition_free(struct sql_definition *definition) {
    buffer_free(&definition->name);
    row_free(&definition->columns);
}

/* Returns the table's latest definition. CREATE TABLE may qualify the name in another way, so the
 * default is the latest definition of any table of that name. */
static const struct sql_definition *find_definition(const struct sql_dump *dump,
                                                    const struct table_name *name) {
    static const struct sql_definition none = {.bytea_columns = 0};
    if (dump->n_definitions == 0) {
        return &none;
    }
    struct buffer full = full_name(name);
    size_t n = dump->n_definitions;
    while (n > 0 &&
           !slice_equal(buffer_slice(&dump->definitions[n - 1].name), buffer_slice(&full))) {
        n--;
    }
    buffer_free(&full);
    return &dump->definitions[(n > 0 ? n : dump->n_definitions) - 1];
}

static uint32_t find_bytea_cells(const struct sql_definition *table, const struct row *names) {
    uint32_t cells = 0;
    for (size_t column = 0; column < table->columns.count; column++) {
        for (size_t i = 0; (table->bytea_columns >> column & 1) != 0 && i < names->count; i++) {
            cells |= (uint32_t)slice_equal(row_cell(names, i), row_cell(&table->columns, column))
                     << i;
        }
    }
    return cells;
}

static bool has_column(const struct sql_definition *table, const char *name) {
    for (size_t i = 0; i < table->columns.count; i++) {
        if (slice_equal_nocase(row_cell(&table->columns, i), name)) {
            return true;
        }
    }
    return false;
}

/* Reads the optional column list (NAME, ...), which defaults to that of CREATE TABLE. */
static enum row_status parse_columns(struct parser *parser, const struct sql_definition *table) {
    struct sql_text *text = &parser->text;
    if (!sql_accept_char(text, '(')) {
        /* The default order would mistake the inherited value for the key. */
        if (table->inherits && has_column(table, "key") && !has_column(table, "value")) {
            return sql_fail(text, "the order of the columns is unknown, because the table inherits "
                                  "some; dump it with pg_dump --column-inserts");
        }
        if (table->columns.count > 0) {
            row_copy(parser->row, &table->columns);
            *parser->names = SQL_CREATE_TABLE_COLUMNS;
        }
        return ROW_OK;
    }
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

/* Whether a word in CREATE TABLE starts a constraint. KEY is a column name except in MySQL. */
static bool is_constraint(const struct sql_text *text, struct slice word) {
    static const char *const words[] = {"CONSTRAINT", "PRIMARY", "UNIQUE",   "FOREIGN", "CHECK",
                                        "EXCLUDE",    "INDEX",   "FULLTEXT", "SPATIAL", "LIKE"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (slice_equal_nocase(word, words[i])) {
            return true;
        }
    }
    return slice_equal_nocase(word, "KEY") && text->dialect->strings == SQL_STRINGS_ESCAPED;
}

/* Reads the column names that follow the table name in a complete CREATE TABLE statement. Records
 * none if the syntax is unexpected. */
static void record_columns(struct sql_definition *table, struct sql_text *text) {
    struct row *columns = &table->columns;
    enum row_status status = sql_accept_char(text, '(') ? ROW_OK : ROW_BAD;
    while (status == ROW_OK) {
        size_t start = columns->text.size;
        sql_skip_space(text);
        bool is_quoted = !sql_is_word(sql_peek(text, 0));
        status = sql_parse_name(text, &columns->text);
        size_t size = columns->text.size - start;
        struct slice name = size > 0 ? slice_make(columns->text.data + start, size) : slice_of("");
        if (!is_quoted && is_constraint(text, name)) {
            columns->text.size = start;
        } else if (status == ROW_OK && !row_end_cell(columns, false)) {
            status = ROW_BAD;
        } else if (status == ROW_OK &&
                   (sql_accept_word(text, "bytea") || sql_accept_word(text, "\"bytea\""))) {
            table->bytea_columns |= UINT32_C(1) << (columns->count - 1);
        }
        status = status == ROW_OK ? sql_skip_list_item(text) : status;
        if (status == ROW_OK && !sql_accept_char(text, ',')) {
            return;
        }
    }
    row_clear(columns);
}

/* Once the list is full, each new definition replaces the last one. */
static void add_definition(struct sql_dump *dump, const struct table_name *name,
                           struct sql_text *text, bool inherits) {
    struct sql_definition definition = {.name = full_name(name), .inherits = inherits};
    record_columns(&definition, text);
    if (dump->definitions_bytes > DEFINITIONS_BYTES_MAX) {
        definition_free(&dump->definitions[--dump->n_definitions]);
    }
    dump->definitions_bytes +=
        sizeof definition + definition.name.capacity + definition.columns.text.capacity;
    ARRAY_GROW(dump->definitions, dump->n_definitions, dump->definitions_capacity, 1);
    dump->definitions[dump->n_definitions++] = definition;
}

/* --- definitions ------------------------------------------------------------------------------ */

/* Returns the text of a statement that has been skipped, and has ended at `end`. */
static struct sql_text statement_until(struct sql_text start, size_t end) {
    start.text.size = end;
    start.is_whole = true;
    return start;
}

/* Skips past the next occurrence of a keyword in a complete statement. */
static bool find_word(struct sql_text *text, const char *word) {
    unsigned ignored = 0;
    while (!sql_accept_word(text, word)) {
        if (sql_peek(text, 0) < 0 || sql_skip_token(text, &ignored) != ROW_OK) {
            return false;
        }
    }
    return true;
}

/* Skips to the first parent in CREATE TABLE. Returns false if the table has none. */
static bool find_parents(struct sql_text *text) {
    struct sql_text ahead = *text;
    if (sql_accept_word(&ahead, "PARTITION") && sql_accept_word(&ahead, "OF")) {
        *text = ahead;
        return true;
    }
    while (find_word(text, "INHERITS")) { /* A column may have this name. */
        if (sql_accept_char(text, '(')) {
            return true;
        }
    }
    return false;
}

/* Whether CREATE TABLE has the requested table or one of its descendants as a parent. */
static bool inherits_from_wanted(const struct sql_dump *dump, struct sql_text text) {
    bool inherits = false;
    for (bool has_parent = find_parents(&text); has_parent && !inherits;
         has_parent = sql_accept_char(&text, ',')) {
        struct table_name parent = {.table = {0}};
        inherits = parse_table(&text, &parent) == ROW_OK &&
                   (is_wanted(dump, &parent) || is_child(dump, &parent));
        name_free(&parent);
    }
    return inherits;
}

static void add_child(struct sql_dump *dump, const struct table_name *name) {
    if (!has_too_many_children(dump)) {
        struct buffer child = full_name(name);
        key_set_add(&dump->children, buffer_slice(&child));
        buffer_free(&child);
    }
}

/* Reads the rest of ALTER TABLE for the requested table or one of its descendants. */
static void note_partition(struct sql_dump *dump, struct sql_text text) {
    struct table_name partition = {.table = {0}};
    if (sql_accept_word(&text, "ATTACH") && sql_accept_word(&text, "PARTITION") &&
        parse_table(&text, &partition) == ROW_OK) {
        add_child(dump, &partition);
    }
    name_free(&partition);
}

enum definition { DEFINES_TABLE, DEFINES_CONSTRAINTS, DEFINES_UNIQUE_INDEX };

/* Reads the rest of a complete CREATE TABLE, ALTER TABLE or CREATE UNIQUE INDEX statement. */
static void note_definition(struct sql_dump *dump, struct sql_text text, enum definition kind) {
    static const char *const before[] = {"IF", "NOT", "EXISTS", "ONLY"};
    if (kind == DEFINES_UNIQUE_INDEX && !find_word(&text, "ON")) {
        return;
    }
    while (TAKE_ANY(&text, before)) {
    }
    struct table_name name = {.table = {0}};
    bool has_name = parse_table(&text, &name) == ROW_OK;
    if (has_name && kind == DEFINES_CONSTRAINTS &&
        (is_wanted(dump, &name) || is_child(dump, &name))) {
        note_partition(dump, text);
    }
    if (has_name && is_wanted(dump, &name)) {
        sql_find_key_parts(text, kind == DEFINES_UNIQUE_INDEX, &dump->key_parts);
        if (kind == DEFINES_TABLE) {
            struct sql_text ahead = text;
            add_definition(dump, &name, &text, find_parents(&ahead));
        }
    } else if (has_name && kind == DEFINES_TABLE && inherits_from_wanted(dump, text)) {
        add_child(dump, &name);
    }
    name_free(&name);
}

static void note_alter_table(struct sql_dump *dump, struct sql_text text) {
    if (sql_accept_word(&text, "ALTER") && sql_accept_word(&text, "TABLE")) {
        note_definition(dump, text, DEFINES_CONSTRAINTS);
    }
}

static enum row_status read_create(struct parser *parser) {
    static const char *const kinds[] = {"TEMP",  "TEMPORARY", "UNLOGGED", "GLOBAL",
                                        "LOCAL", "OR",        "REPLACE"};
    static const char *const with_body[] = {"TRIGGER", "FUNCTION", "PROCEDURE"};
    struct sql_text *text = &parser->text;
    while (TAKE_ANY(text, kinds)) {
    }
    bool is_table = sql_accept_word(text, "TABLE");
    if (!is_table && !sql_accept_word(text, "UNIQUE")) {
        return sql_skip_statement(text, TAKE_ANY(text, with_body));
    }
    const struct sql_text start = *text;
    enum row_status status = sql_skip_statement(text, false);
    if (status == ROW_NONE) {
        note_definition(parser->dump, statement_until(start, text->at),
                        is_table ? DEFINES_TABLE : DEFINES_UNIQUE_INDEX);
    }
    return status;
}

/* --- rows ------------------------------------------------------------------------------------- */

/* PostgreSQL's queries include the rows of a table's children, but its dumps do not. */
static enum row_status refuse_child_rows(struct parser *parser) {
    return sql_fail(
        &parser->text,
        "these rows belong to a partition or a child (INHERITS) of the table; export all rows with "
        "\\copy (SELECT * FROM TABLE), or dump only the parent with pg_dump --table");
}

/* Reads the table name of INSERT INTO or COPY, and sets *wanted or *child. For the requested table,
 * stores the column names in the row. A table without rows cannot be merged with another. */
static enum row_status enter_table(struct parser *parser, bool has_rows, bool *wanted,
                                   bool *child) {
    struct sql_dump *dump = parser->dump;
    struct table_name name = {.table = {0}};
    enum row_status status = parse_table(&parser->text, &name);
    *wanted = status == ROW_OK && is_wanted(dump, &name);
    *child = status == ROW_OK && is_child(dump, &name);
    if (*wanted) {
        const struct sql_definition *definition = find_definition(dump, &name);
        status = parse_columns(parser, definition);
        dump->bytea_cells = find_bytea_cells(definition, parser->row);
        status = status == ROW_OK && has_rows ? record_table_database(parser, &name) : status;
        dump->found |= status == ROW_OK;
        dump->starts_statement |= status == ROW_OK;
    } else if (status == ROW_OK && dump->others.count < SKIPPED_TABLE_NAMES_MAX) {
        key_set_add(&dump->others, buffer_slice(&name.table));
    }
    name_free(&name);
    return status;
}

/* Consumes VALUES and any OVERRIDING clause before it. */
static enum row_status parse_values_word(struct sql_text *text) {
    enum { LONGEST = 40 };
    static const char *const before[] = {"OVERRIDING", "SYSTEM", "USER", "VALUE"};
    size_t start = text->at;
    while (TAKE_ANY(text, before)) {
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
    bool wanted, child;
    while (TAKE_ANY(text, before)) {
    }
    sql_skip_space(text);
    text->dialect->has_backticks = text->dialect->has_backticks || sql_peek(text, 0) == '`';
    enum row_status status = enter_table(parser, true, &wanted, &child);
    if (status == ROW_OK && !wanted) {
        return child ? refuse_child_rows(parser) : sql_skip_simple(text);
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
    bool wanted, child;
    text->dialect->strings = SQL_STRINGS_PLAIN;
    struct sql_text ahead = *text;
    enum row_status status = skip_to_copy_data(&ahead);
    struct slice data = slice_make(ahead.text.data + ahead.at, ahead.text.size - ahead.at);
    if (status == ROW_INCOMPLETE || (data.size < strlen("\\.\r\n") && !text->is_whole)) {
        return ROW_INCOMPLETE;
    }
    bool is_empty = slice_has_prefix(data, "\\.\n") || slice_has_prefix(data, "\\.\r\n") ||
                    slice_equal(data, slice_of("\\."));
    status = enter_table(parser, !is_empty, &wanted, &child);
    status = status == ROW_OK ? skip_to_copy_data(text) : status;
    if (status != ROW_OK) {
        return status;
    }
    parser->dump->state = wanted ? SQL_COPY : child ? SQL_COPY_CHILD : SQL_COPY_SKIPPED_TABLE;
    return *parser->names != SQL_DATA_ROW ? ROW_OK : ROW_NONE;
}

/* --- other statements ------------------------------------------------------------------------- */

/* UPDATE, DELETE and TRUNCATE are skipped for other tables. The latter two are also harmless before
 * the first row. */
static enum row_status read_update_or_delete(struct parser *parser, bool is_update) {
    static const char *const before[] = {"LOW_PRIORITY", "IGNORE", "QUICK",
                                         "FROM",         "TABLE",  "ONLY"};
    struct sql_text *text = &parser->text;
    struct table_name name = {.table = {0}};
    while (TAKE_ANY(text, before)) {
    }
    enum row_status status = parse_table(text, &name);
    bool wanted = status == ROW_OK && is_wanted(parser->dump, &name);
    name_free(&name);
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
    } else if (TAKE_ANY(&text, commits)) {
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
    (void)TAKE_ANY(&text, scopes);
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
        dialect->strings = TAKE_ANY(text, sqlite_keywords)  ? SQL_STRINGS_PLAIN
                           : TAKE_ANY(text, mysql_keywords) ? SQL_STRINGS_ESCAPED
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
    enum row_status status = TAKE_ANY(text, inserts)           ? read_insert(parser)
                             : sql_accept_word(text, "COPY")   ? read_copy(parser)
                             : sql_accept_word(text, "CREATE") ? read_create(parser)
                             : sql_accept_word(text, "UPDATE") ? read_update_or_delete(parser, true)
                             : TAKE_ANY(text, removals)     ? read_update_or_delete(parser, false)
                             : sql_accept_word(text, "USE") ? read_use(parser)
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
        if (parser->dump->state == SQL_COPY_CHILD) {
            parser->text.at = 0;
            return refuse_child_rows(parser);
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
        is_dump = TAKE_ANY(&sql, first) && (sql_peek(&sql, 0) == ' ' || sql_peek(&sql, 0) == ';');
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
    if (status == ROW_OK && *names == SQL_DATA_ROW && dump->bytea_cells != 0) {
        status = sql_decode_bytea(&parser.text, row, dump->bytea_cells);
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
    key_set_free(&dump->children);
    sql_dialect_free(&dump->dialect);
    buffer_free(&dump->spelling);
    buffer_free(&dump->database);
    for (size_t i = 0; i < dump->n_definitions; i++) {
        definition_free(&dump->definitions[i]);
    }
    mem_free(dump->definitions);
}
