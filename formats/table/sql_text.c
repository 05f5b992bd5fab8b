#include "formats/table/sql_text.h"

#include <ctype.h>

#include "base/json.h"
#include "base/limits.h"
#include "base/settings_text.h"

enum row_status sql_fail(struct sql_text *text, const char *reason) {
    text->reason = reason;
    return ROW_BAD;
}

enum row_status sql_at_end(struct sql_text *text) {
    return text->is_whole ? sql_fail(text, "the dump is truncated: it ends within a statement")
                          : ROW_INCOMPLETE;
}

int sql_peek(const struct sql_text *text, size_t ahead) {
    size_t at = text->at + ahead;
    return at < text->text.size ? text->text.data[at] : -1;
}

static struct slice rest_of(const struct sql_text *text) {
    return slice_make(text->text.data + text->at, text->text.size - text->at);
}

static bool starts_with(const struct sql_text *text, const char *start) {
    struct slice rest = rest_of(text);
    size_t size = strlen(start);
    return rest.size >= size && memcmp(rest.data, start, size) == 0;
}

/* Skips past the next `end`. If there is none, skips everything and returns false. */
static bool skip_through(struct sql_text *text, struct slice end) {
    struct slice rest = rest_of(text);
    const uint8_t *found = rest.size > 0 ? memmem(rest.data, rest.size, end.data, end.size) : NULL;
    text->at = found != NULL ? (size_t)(found - text->text.data) + end.size : text->text.size;
    return found != NULL;
}

/* --- detecting the dialect -------------------------------------------------------------------- */

void sql_dialect_init(struct sql_dialect *dialect, const char *format) {
    dialect->defaults_to_plain = strcmp(format, "sql") == 0;
    dialect->strings = strcmp(format, "mysql") == 0 ? SQL_STRINGS_ESCAPED : SQL_STRINGS_UNKNOWN;
}

void sql_dialect_free(struct sql_dialect *dialect) {
    buffer_free(&dialect->database);
    buffer_free(&dialect->schema);
}

static bool mentions(struct slice text, const char *word) {
    size_t size = strlen(word);
    for (size_t i = 0; i + size <= text.size; i++) {
        if (slice_equal_nocase(slice_make(text.data + i, size), word)) {
            return true;
        }
    }
    return false;
}

void sql_detect_dialect(struct sql_dialect *dialect, struct slice statement) {
    if (mentions(statement, "sql_mode")) {
        dialect->strings =
            mentions(statement, "NO_BACKSLASH_ESCAPES") ? SQL_STRINGS_PLAIN : SQL_STRINGS_ESCAPED;
    } else if (mentions(statement, "standard_conforming_strings")) {
        dialect->strings = mentions(statement, "off") ? SQL_STRINGS_ESCAPED : SQL_STRINGS_PLAIN;
    }
}

/* The first comments of a dump name the dump tool and the database server. */
static void detect_from_comment(struct sql_dialect *dialect, struct slice comment) {
    static const struct {
        const char *name;
        enum sql_string_escaping strings;
    } programs[] = {{"PostgreSQL", SQL_STRINGS_PLAIN},
                    {"SQLite", SQL_STRINGS_PLAIN},
                    {"MySQL", SQL_STRINGS_ESCAPED},
                    {"MariaDB", SQL_STRINGS_ESCAPED},
                    {"phpMyAdmin", SQL_STRINGS_ESCAPED}};
    for (size_t i = 0; i < sizeof programs / sizeof programs[0]; i++) {
        if (dialect->strings == SQL_STRINGS_UNKNOWN && mentions(comment, programs[i].name)) {
            dialect->strings = programs[i].strings;
        }
    }
}

/* Handles an executable comment, which only MySQL has. */
static void detect_from_command(struct sql_dialect *dialect, struct slice command) {
    if (dialect->strings == SQL_STRINGS_UNKNOWN) {
        dialect->strings = SQL_STRINGS_ESCAPED;
    }
    sql_detect_dialect(dialect, command);
}

/* Removes `start` and `end` from the text if it has both. */
static bool unwrap(struct slice *text, const char *start, const char *end) {
    size_t n_start = strlen(start), n_end = strlen(end);
    if (text->size < n_start + n_end || !slice_has_prefix(*text, start) ||
        memcmp(text->data + text->size - n_end, end, n_end) != 0) {
        return false;
    }
    *text = slice_make(text->data + n_start, text->size - n_start - n_end);
    return true;
}

/* Reads \connect NAME. pg_dump writes a connection string for a name with special characters. */
static void detect_from_psql(struct sql_dialect *dialect, struct slice line) {
    struct slice name = settings_text_trim(line);
    if (unwrap(&name, "\\connect ", "")) {
        if (!unwrap(&name, "-reuse-previous=on \"dbname='", "'\"")) {
            (void)unwrap(&name, "\"", "\"");
        }
        buffer_assign(&dialect->database, name);
        dialect->has_schemas = true;
        dialect->schema.size = 0;
    }
}

/* --- white space, words and symbols ----------------------------------------------------------- */

bool sql_is_word(int c) {
    return c >= 0x80 || c == '_' || c == '$' || (c >= 0 && isalnum(c));
}

void sql_skip_space(struct sql_text *text) {
    for (;;) {
        int c = sql_peek(text, 0);
        if ((c == '-' || c == '/') && sql_peek(text, 1) < 0 && !text->is_whole) {
            text->at++; /* this may start a comment, so more input is needed */
            return;
        }
        size_t start = text->at;
        bool is_command = starts_with(text, "/*!") || starts_with(text, "/*M!");
        bool is_line = c == '\\' || starts_with(text, "--") ||
                       (c == '#' && text->dialect->strings != SQL_STRINGS_PLAIN);
        if (c >= 0 && isspace(c)) {
            text->at++;
            continue;
        }
        if (!is_line && !starts_with(text, "/*")) {
            return;
        }
        bool is_ended = skip_through(text, slice_of(is_line ? "\n" : "*/"));
        struct slice passed = slice_make(text->text.data + start, text->at - start);
        if (text->is_between_statements && (is_ended || text->is_whole)) {
            sql_markers_read_comment(&text->dialect->markers, passed);
        }
        if (!is_ended) {
            return;
        }
        if (is_command) {
            detect_from_command(text->dialect, passed);
        } else if (c == '\\' && text->is_between_statements) {
            detect_from_psql(text->dialect, passed);
        } else if (c != '\\') {
            detect_from_comment(text->dialect, passed);
        }
    }
}

bool sql_accept_word(struct sql_text *text, const char *word) {
    sql_skip_space(text);
    size_t size = strlen(word);
    struct slice rest = rest_of(text);
    bool matches = rest.size >= size && slice_equal_nocase(slice_make(rest.data, size), word);
    bool may_continue = rest.size == size && !text->is_whole;
    if (!matches || may_continue || sql_is_word(sql_peek(text, size))) {
        return false;
    }
    text->at += size;
    return true;
}

bool sql_accept_char(struct sql_text *text, char sign) {
    sql_skip_space(text);
    bool found = sql_peek(text, 0) == sign;
    text->at += found;
    return found;
}

bool sql_accept_any(struct sql_text *text, const char *const *words, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (sql_accept_word(text, words[i])) {
            return true;
        }
    }
    return false;
}

/* --- names and strings ------------------------------------------------------------------------ */

/* Decodes the MySQL escape that consists of a backslash and `c`. */
static void put_escaped(struct buffer *out, uint8_t c) {
    static const char from[] = "bnrtZ";
    static const char to[] = "\b\n\r\t\x1A";
    const char *at = c != '\0' ? strchr(from, c) : NULL;
    if (c == '%' || c == '_') {
        buffer_put_u8(out, '\\');
    }
    buffer_put_u8(out, at != NULL ? (uint8_t)to[at - from] : c == '0' ? '\0' : c);
}

static bool has_closing_quote(struct slice text, bool has_escapes) {
    uint8_t quote = text.data[0];
    for (size_t i = 1; i < text.size; i++) {
        if (text.data[i] == quote && (i + 1 == text.size || text.data[i + 1] != quote)) {
            return true;
        }
        i += text.data[i] == quote || (has_escapes && text.data[i] == '\\');
    }
    return false;
}

/* Copies quoted text to `raw`, and decodes only doubled quotes. With `has_escapes`, a quote after a
 * backslash does not end the text, and sets *has_quote. */
static enum row_status skip_quoted(struct sql_text *text, bool has_escapes, struct buffer *raw,
                                   bool *has_quote) {
    int quote = sql_peek(text, 0);
    /* An unclosed quote must not cause the rest of a large file to be copied. */
    if (rest_of(text).size > 16 * MIB && !has_closing_quote(rest_of(text), has_escapes)) {
        return sql_at_end(text);
    }
    for (text->at++;; text->at++) {
        int c = sql_peek(text, 0);
        int next = sql_peek(text, 1);
        if (c < 0 || (next < 0 && !text->is_whole)) {
            return sql_at_end(text);
        }
        if (c == quote && next != quote) {
            text->at++;
            return ROW_OK;
        }
        if (c == '\\' && has_escapes) {
            *has_quote = *has_quote || next == quote;
            buffer_put_u8(raw, '\\');
            c = next;
            text->at++;
        } else {
            text->at += c == quote;
        }
        if (c < 0) {
            return sql_at_end(text);
        }
        buffer_put_u8(raw, (uint8_t)c);
    }
}

static void unescape(struct slice raw, struct buffer *out) {
    for (size_t i = 0; i < raw.size; i++) {
        if (raw.data[i] == '\\' && i + 1 < raw.size) {
            put_escaped(out, raw.data[++i]);
        } else {
            buffer_put_u8(out, raw.data[i]);
        }
    }
}

/* Whether every backslash starts an escape that MySQL writes. */
static bool can_be_escaped(struct slice raw) {
    for (size_t i = 0; i < raw.size; i++) {
        if (raw.data[i] != '\\') {
            continue;
        }
        i++;
        if (i == raw.size || raw.data[i] == '\0' || strchr("0'\"bnrtZ\\%_", raw.data[i]) == NULL) {
            return false;
        }
    }
    return true;
}

/* Guesses the dialect from a string. Values are often JSON that is valid in only one dialect. */
static enum sql_string_escaping detect_escaping(struct slice raw, bool has_quote) {
    struct buffer other = {0};
    unescape(raw, &other);
    bool is_escaped = json_is_value(buffer_slice(&other));
    bool is_plain = !has_quote && json_is_value(raw);
    buffer_free(&other);
    if (!can_be_escaped(raw) && !has_quote) {
        return SQL_STRINGS_PLAIN;
    }
    return is_escaped == is_plain ? SQL_STRINGS_UNKNOWN
           : is_escaped           ? SQL_STRINGS_ESCAPED
                                  : SQL_STRINGS_PLAIN;
}

/* In PostgreSQL's E'' strings, dumps escape only quotes and backslashes. */
static enum row_status check_escapes(struct sql_text *text, struct slice raw) {
    for (size_t i = 0; i + 1 < raw.size; i++) {
        if (raw.data[i] == '\\' && raw.data[++i] != '\\' && raw.data[i] != '\'') {
            return sql_fail(text, "unsupported escape in an E'' string");
        }
    }
    return ROW_OK;
}

/* Handles a string at `start` that contains a backslash while the dialect is unknown. */
static enum row_status classify_string(struct sql_text *text, size_t start, struct buffer *raw,
                                       bool has_quote) {
    struct sql_dialect *dialect = text->dialect;
    enum sql_string_escaping found = detect_escaping(buffer_slice(raw), has_quote);
    if (found == SQL_STRINGS_UNKNOWN && !dialect->defaults_to_plain && dialect->has_backticks) {
        found = SQL_STRINGS_ESCAPED;
    }
    if (found == SQL_STRINGS_UNKNOWN && !dialect->defaults_to_plain) {
        text->at = start;
        return sql_fail(text, "a backslash is ambiguous; use --format mysql if MySQL wrote this "
                              "dump, or else --format sql");
    }
    if (found != SQL_STRINGS_UNKNOWN) {
        dialect->strings = found;
    }
    if (found == SQL_STRINGS_ESCAPED || !has_quote) {
        return ROW_OK;
    }
    text->at = start;
    raw->size = 0;
    return skip_quoted(text, false, raw, &has_quote);
}

static enum row_status parse_escape_string(struct sql_text *text, struct buffer *raw,
                                           struct buffer *out) {
    bool has_quote = false;
    text->at++;
    enum row_status status = skip_quoted(text, true, raw, &has_quote);
    status = status == ROW_OK ? check_escapes(text, buffer_slice(raw)) : status;
    unescape(buffer_slice(raw), out);
    return status;
}

static enum row_status parse_plain(struct sql_text *text, struct buffer *raw, struct buffer *out) {
    const enum sql_string_escaping *strings = &text->dialect->strings;
    size_t start = text->at;
    bool has_quote = false;
    enum row_status status = skip_quoted(text, *strings != SQL_STRINGS_PLAIN, raw, &has_quote);
    bool has_backslash = raw->size > 0 && memchr(raw->data, '\\', raw->size) != NULL;
    if (status != ROW_INCOMPLETE && has_backslash && *strings == SQL_STRINGS_UNKNOWN) {
        status = classify_string(text, start, raw, has_quote);
    }
    if (*strings == SQL_STRINGS_ESCAPED) {
        unescape(buffer_slice(raw), out);
    } else {
        buffer_append_slice(out, buffer_slice(raw));
    }
    return status;
}

enum row_status sql_parse_string(struct sql_text *text, struct buffer *out) {
    struct buffer raw = {0};
    bool has_type_prefix = (sql_peek(text, 0) | 32) == 'e';
    enum row_status status =
        has_type_prefix ? parse_escape_string(text, &raw, out) : parse_plain(text, &raw, out);
    buffer_free(&raw);
    return status;
}

enum row_status sql_parse_name(struct sql_text *text, struct buffer *out) {
    sql_skip_space(text);
    int c = sql_peek(text, 0);
    if (c == '"' || c == '`') {
        bool has_quote = false;
        return skip_quoted(text, false, out, &has_quote);
    }
    size_t start = text->at;
    while (sql_is_word(sql_peek(text, 0))) {
        text->at++;
    }
    buffer_append(out, text->text.data + start, text->at - start);
    if (text->at == text->text.size) {
        return sql_at_end(text);
    }
    return text->at > start
               ? ROW_OK
               : sql_fail(text, "expected an SQL identifier, such as a table or column name");
}

/* --- statements ------------------------------------------------------------------------------- */

/* Skips a dollar-quoted string, $$...$$ or $TAG$...$TAG$. */
static void skip_dollar_quoted(struct sql_text *text) {
    size_t size = 1;
    while (sql_is_word(sql_peek(text, size)) && sql_peek(text, size) != '$') {
        size++;
    }
    struct slice tag = slice_make(text->text.data + text->at, size + 1);
    text->at += size;
    if (sql_peek(text, 0) == '$') {
        text->at++;
        skip_through(text, tag);
    }
}

/* Skips a word or an E'' string, and updates the block nesting depth. */
static enum row_status skip_word(struct sql_text *text, struct buffer *ignored, unsigned *depth) {
    size_t start = text->at;
    if ((sql_peek(text, 0) | 32) == 'e' && sql_peek(text, 1) == '\'') {
        return sql_parse_string(text, ignored);
    }
    while (sql_is_word(sql_peek(text, 0))) {
        text->at++;
    }
    struct slice word = slice_make(text->text.data + start, text->at - start);
    if (slice_equal_nocase(word, "BEGIN") || slice_equal_nocase(word, "CASE")) {
        (*depth)++;
    } else if (slice_equal_nocase(word, "END") && *depth > 0) {
        (*depth)--;
    }
    if (text->follows_insert && slice_equal_nocase(word, "INTO") && text->insert_at == 0) {
        text->insert_at = text->at;
    }
    text->follows_insert =
        slice_equal_nocase(word, "INSERT") || slice_equal_nocase(word, "REPLACE");
    return ROW_OK;
}

enum row_status sql_skip_token(struct sql_text *text, unsigned *depth) {
    struct buffer ignored = {0};
    enum row_status status = ROW_OK;
    bool is_mysql = text->dialect->strings == SQL_STRINGS_ESCAPED;
    bool has_quote = false;
    int c = sql_peek(text, 0);
    if (c == '\'') {
        status = sql_parse_string(text, &ignored);
    } else if (c == '"' || c == '`') {
        status = skip_quoted(text, c == '"' && is_mysql, &ignored, &has_quote);
    } else if (c == '$' && !is_mysql) {
        skip_dollar_quoted(text);
    } else if (sql_is_word(c)) {
        status = skip_word(text, &ignored, depth);
    } else {
        text->at++;
    }
    buffer_free(&ignored);
    return status;
}

enum row_status sql_skip_list_item(struct sql_text *text) {
    enum row_status status = ROW_OK;
    unsigned ignored = 0;
    for (unsigned depth = 0; status == ROW_OK;) {
        sql_skip_space(text);
        int c = sql_peek(text, 0);
        if (depth == 0 && (c == ',' || c == ')')) {
            break;
        }
        depth += c == '(';
        depth -= c == ')';
        status = c < 0 ? sql_at_end(text) : sql_skip_token(text, &ignored);
    }
    return status;
}

enum row_status sql_skip_statement(struct sql_text *text, bool has_body) {
    enum row_status status = ROW_OK;
    unsigned depth = 0;
    bool has_ended = false;
    text->insert_at = 0;
    text->follows_insert = false;
    while (status == ROW_OK && !has_ended) {
        sql_skip_space(text);
        int c = sql_peek(text, 0);
        has_ended = c == ';' && (!has_body || depth == 0);
        status = c < 0 ? sql_at_end(text) : sql_skip_token(text, &depth);
    }
    return status == ROW_OK ? ROW_NONE : status;
}

enum row_status sql_skip_simple(struct sql_text *text) {
    enum row_status status = sql_skip_statement(text, false);
    if (status != ROW_INCOMPLETE && text->insert_at > 0) {
        text->at = text->insert_at;
        return sql_fail(text, "an INSERT within another statement: is a ; missing before it?");
    }
    return status;
}
