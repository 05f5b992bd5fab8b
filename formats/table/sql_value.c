#include "formats/table/sql_value.h"

#include <ctype.h>

#include "base/number.h"

static enum row_status put_hex(struct sql_text *text, struct slice digits, struct buffer *out) {
    for (size_t i = 0; i < digits.size; i += 2) {
        int byte = number_hex_byte(digits, i);
        if (byte < 0) {
            return sql_fail(text, "invalid hexadecimal bytes");
        }
        buffer_put_u8(out, (uint8_t)byte);
    }
    return ROW_OK;
}

/* X'6162' */
static enum row_status parse_hex(struct sql_text *text, struct buffer *out) {
    struct buffer digits = {0};
    text->at++;
    enum row_status status = sql_parse_string(text, &digits);
    status = status == ROW_OK ? put_hex(text, buffer_slice(&digits), out) : status;
    buffer_free(&digits);
    return status;
}

/* Boolean literals can occur in columns other than the key and the value. */
static bool is_value_word(struct slice word) {
    return slice_equal_nocase(word, "TRUE") || slice_equal_nocase(word, "FALSE");
}

/* A number, NULL or another word, or 0x6162 of MySQL. */
static enum row_status parse_bare(struct sql_text *text, struct buffer *out, bool *is_null) {
    size_t start = text->at;
    int c = sql_peek(text, 0);
    while (sql_is_word(c) || (c > 0 && strchr("+-.", c) != NULL)) {
        text->at++;
        c = sql_peek(text, 0);
    }
    if (c < 0) {
        return sql_at_end(text);
    }
    struct slice word = slice_make(text->text.data + start, text->at - start);
    bool is_hex = word.size >= 2 && memcmp(word.data, "0x", 2) == 0 &&
                  text->dialect->strings != SQL_STRINGS_PLAIN;
    bool is_number =
        word.size > 0 && !isalpha(word.data[0]) && word.data[0] < 0x80 && word.data[0] != '_';
    *is_null = slice_equal_nocase(word, "NULL") || slice_equal_nocase(word, "DEFAULT");
    if ((!*is_null && !is_number && !is_value_word(word)) ||
        (c != ',' && c != ')' && !isspace(c))) {
        return sql_fail(text, "a value is not a string, number or NULL; for SQLite use instead: "
                              "sqlite3 -json FILE 'SELECT key, value FROM keyv'");
    }
    if (is_hex) {
        return put_hex(text, slice_make(word.data + 2, word.size - 2), out);
    }
    buffer_append(out, word.data, *is_null ? 0 : word.size);
    return ROW_OK;
}

/* --- strings with control characters, as sqlite3 dumps them ----------------------------------- */

static enum row_status refuse_call(struct sql_text *text) {
    enum { TOKEN_MAX = 16 }; /* near the end of the text, the token may just be incomplete */
    return !text->is_whole && text->text.size - text->at < TOKEN_MAX
               ? ROW_INCOMPLETE
               : sql_fail(text, "a value contains an unsupported function call");
}

static enum row_status parse_argument(struct sql_text *text, struct buffer *out) {
    sql_skip_space(text);
    return sql_peek(text, 0) == '\'' ? sql_parse_string(text, out) : refuse_call(text);
}

/* Decodes \\ and \u00XX in place, from `start` on. sqlite3 writes no other escapes. */
static bool decode_unistr(struct buffer *out, size_t start) {
    size_t size = start;
    for (size_t i = start; i < out->size; i++) {
        const uint8_t *at = out->data + i;
        int c = at[0];
        if (c == '\\' && out->size - i >= 6 && memcmp(at, "\\u00", 4) == 0) {
            c = number_hex_byte(buffer_slice(out), i + 4);
            if (c < 0 || c > 0x7f) {
                return false;
            }
            i += 5;
        } else if (c == '\\' && (++i == out->size || at[1] != '\\')) {
            return false;
        }
        out->data[size++] = (uint8_t)c;
    }
    out->size = size;
    return true;
}

/* Reads the rest of unistr('a\u000ab'). */
static enum row_status parse_unistr(struct sql_text *text, struct buffer *out) {
    size_t start = out->size;
    enum row_status status =
        sql_accept_char(text, '(') ? parse_argument(text, out) : refuse_call(text);
    return status != ROW_OK || (sql_accept_char(text, ')') && decode_unistr(out, start))
               ? status
               : refuse_call(text);
}

static void replace_marker(struct buffer *out, size_t start, struct slice marker, uint8_t byte) {
    size_t size = start;
    for (size_t i = start; i < out->size;) {
        bool matches =
            out->size - i >= marker.size && memcmp(out->data + i, marker.data, marker.size) == 0;
        out->data[size++] = matches ? byte : out->data[i];
        i += matches ? marker.size : 1;
    }
    out->size = size;
}

/* Reads `,char(10))` or `,char(13))`. Returns the character, or 0 for any other text. */
static uint8_t parse_line_break(struct sql_text *text) {
    if (!sql_accept_char(text, ',') || !sql_accept_word(text, "char") ||
        !sql_accept_char(text, '(')) {
        return 0;
    }
    uint8_t byte = sql_accept_word(text, "10") ? '\n' : sql_accept_word(text, "13") ? '\r' : 0;
    bool is_closed = sql_accept_char(text, ')');
    return is_closed && sql_accept_char(text, ')') ? byte : 0;
}

/* Reads the rest of replace('a\nb','\n',char(10)). One nested call handles carriage returns. */
static enum row_status parse_replace(struct sql_text *text, struct buffer *out, bool is_nested) {
    enum { MARKER_MAX = 32 };
    struct buffer marker = {0};
    size_t start = out->size;
    if (!sql_accept_char(text, '(')) {
        return refuse_call(text);
    }
    enum row_status status = !is_nested && sql_accept_word(text, "replace")
                                 ? parse_replace(text, out, true)
                                 : parse_argument(text, out);
    if (status == ROW_OK) {
        status = sql_accept_char(text, ',') ? parse_argument(text, &marker) : refuse_call(text);
    }
    if (status == ROW_OK) {
        uint8_t byte = parse_line_break(text);
        if (byte != 0 && marker.size > 0 && marker.size <= MARKER_MAX) {
            replace_marker(out, start, buffer_slice(&marker), byte);
        } else {
            status = refuse_call(text);
        }
    }
    buffer_free(&marker);
    return status;
}

/* --- any value -------------------------------------------------------------------------------- */

enum row_status sql_parse_value(struct sql_text *text, struct row *row) {
    static const char *const encodings[] = {"_binary", "_utf8mb4", "_utf8mb3", "_utf8"};
    struct buffer *out = &row->text;
    bool is_null = false;
    for (size_t i = 0; i < sizeof encodings / sizeof encodings[0]; i++) {
        (void)sql_accept_word(text, encodings[i]);
    }
    sql_skip_space(text);
    int c = sql_peek(text, 0);
    bool has_type_prefix = c > 0 && sql_peek(text, 1) == '\'';
    if (has_type_prefix && ((c | 32) == 'n' || (c | 32) == 'b')) { /* N'...' or B'...' */
        text->at++;
        c = '\'';
    }
    enum row_status status;
    if (has_type_prefix && (c | 32) == 'x') {
        status = parse_hex(text, out);
    } else if (c == '\'' || (has_type_prefix && (c | 32) == 'e') ||
               (c == '"' && text->dialect->strings == SQL_STRINGS_ESCAPED)) {
        status = sql_parse_string(text, out);
    } else if (sql_accept_word(text, "unistr")) {
        status = parse_unistr(text, out);
    } else if (sql_accept_word(text, "replace")) {
        status = parse_replace(text, out, false);
    } else {
        status = parse_bare(text, out, &is_null);
    }
    return status != ROW_OK || row_end_cell(row, is_null) ? status : ROW_BAD;
}

enum row_status sql_decode_bytea(struct sql_text *text, struct row *row, uint32_t cells) {
    struct row encoded = {.count = 0};
    enum row_status status = ROW_OK;
    row_copy(&encoded, row);
    row_clear(row);
    for (size_t i = 0; i < encoded.count && status == ROW_OK; i++) {
        struct slice cell = row_cell(&encoded, i);
        if ((cells >> i & 1) == 0 || memchr(cell.data, '\\', cell.size) == NULL) {
            buffer_append_slice(&row->text, cell);
        } else if (cell.size >= 2 && memcmp(cell.data, "\\x", 2) == 0) {
            status = put_hex(text, slice_make(cell.data + 2, cell.size - 2), &row->text);
        } else {
            status = sql_fail(text, "a bytea value is not in hex format; dump the table with "
                                    "PGOPTIONS='-c bytea_output=hex'");
        }
        (void)row_end_cell(row, encoded.is_null[i]);
    }
    row_free(&encoded);
    return status;
}

bool sql_is_hex_bytea(struct slice cell) {
    bool is_hex = slice_has_prefix(cell, "\\x");
    for (size_t i = 2; is_hex && i < cell.size; i += 2) {
        is_hex = number_hex_byte(cell, i) >= 0;
    }
    return is_hex;
}
