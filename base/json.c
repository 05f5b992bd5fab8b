#include "base/json.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"

struct json_cursor json_cursor_make(struct slice text, bool is_whole) {
    return (struct json_cursor){.text = text, .is_whole = is_whole};
}

static bool is_space(uint8_t c) {
    return c == ' ' || c == '\t' || c == '\n' || c == '\r';
}

void json_skip_space(struct json_cursor *cursor) {
    while (cursor->at < cursor->text.size && is_space(cursor->text.data[cursor->at])) {
        cursor->at++;
    }
}

int json_peek(const struct json_cursor *cursor) {
    return cursor->at < cursor->text.size ? cursor->text.data[cursor->at] : -1;
}

static enum json_status syntax_error(struct json_cursor *cursor, const char *reason) {
    cursor->reason = reason;
    return JSON_BAD;
}

/* Reports the unexpected byte `c`, with a specific message for single or typographic quotes. */
static enum json_status bad_text(struct json_cursor *cursor, uint8_t c, const char *reason) {
    return syntax_error(cursor,
                        c == 0xE2 || c == '\'' ? "JSON strings must use double quotes" : reason);
}

static enum json_status at_end(struct json_cursor *cursor) {
    return cursor->is_whole ? syntax_error(cursor, "unexpected end of input") : JSON_MORE;
}

enum json_status json_expect(struct json_cursor *cursor, char wanted) {
    json_skip_space(cursor);
    int c = json_peek(cursor);
    if (c < 0) {
        return at_end(cursor);
    }
    if (c != (unsigned char)wanted) {
        return syntax_error(cursor, wanted == ':'   ? "expected ':' after a JSON property name"
                                    : wanted == '{' ? "expected an object, which begins with {"
                                                    : "unexpected character");
    }
    cursor->at++;
    return JSON_OK;
}

/* --- strings ---------------------------------------------------------------------------------- */

/* Skips an escape sequence. *at is the position after the backslash. */
static enum json_status skip_escape(struct json_cursor *cursor, size_t *at) {
    if (*at == cursor->text.size) {
        return at_end(cursor);
    }
    uint8_t c = cursor->text.data[(*at)++];
    if (c != 'u') {
        return c != '\0' && strchr("\"\\/bfnrt", c) != NULL
                   ? JSON_OK
                   : syntax_error(cursor, "unknown escape in a string");
    }
    for (int i = 0; i < 4; i++) {
        if (*at == cursor->text.size) {
            return at_end(cursor);
        }
        if (number_hex_digit(cursor->text.data[(*at)++]) < 0) {
            return syntax_error(cursor, "\\u needs four hexadecimal digits");
        }
    }
    return JSON_OK;
}

/* Skips one character of a string, which must not be the closing quote. */
static enum json_status skip_character(struct json_cursor *cursor, size_t *at) {
    uint8_t c = cursor->text.data[*at];
    if (c == '\\') {
        (*at)++;
        return skip_escape(cursor, at);
    }
    if (c < 0x20) {
        return syntax_error(cursor, "control character in a string; it must be escaped");
    }
    bool cut;
    size_t size =
        utf8_character_size(slice_make(cursor->text.data + *at, cursor->text.size - *at), &cut);
    if (size == 0) {
        return cut ? at_end(cursor) : syntax_error(cursor, "not UTF-8");
    }
    *at += size;
    return JSON_OK;
}

/* Skips unescaped ASCII characters. Callers scan a large document many times, so this tests eight
 * bytes at once: a subtraction sets the high bit of a control character, a quote or a backslash. */
static size_t skip_ascii(struct slice text, size_t at) {
    const uint64_t ones = UINT64_MAX / 0xFF;
    for (; text.size - at >= sizeof(uint64_t); at += sizeof(uint64_t)) {
        uint64_t word;
        memcpy(&word, text.data + at, sizeof word);
        uint64_t special = word | (word - ones * 0x20) | ((word ^ (ones * '"')) - ones) |
                           ((word ^ (ones * '\\')) - ones);
        if ((special & (ones * 0x80)) != 0) {
            break;
        }
    }
    for (; at < text.size; at++) {
        uint8_t c = text.data[at];
        if (c < 0x20 || c >= 0x80 || c == '"' || c == '\\') {
            break;
        }
    }
    return at;
}

static enum json_status skip_string_at(struct json_cursor *cursor, size_t *at) {
    (*at)++; /* skip the opening quote */
    while ((*at = skip_ascii(cursor->text, *at)) < cursor->text.size) {
        if (cursor->text.data[*at] == '"') {
            (*at)++;
            return JSON_OK;
        }
        enum json_status status = skip_character(cursor, at);
        if (status != JSON_OK) {
            return status;
        }
    }
    return at_end(cursor);
}

enum json_status json_skip_string(struct json_cursor *cursor, struct slice *raw) {
    json_skip_space(cursor);
    size_t at = cursor->at;
    if (at == cursor->text.size) {
        return at_end(cursor);
    }
    if (cursor->text.data[at] != '"') {
        return bad_text(cursor, cursor->text.data[at], "expected a string, which begins with \"");
    }
    enum json_status status = skip_string_at(cursor, &at);
    if (status == JSON_OK) {
        *raw = slice_make(cursor->text.data + cursor->at, at - cursor->at);
        cursor->at = at;
    }
    return status;
}

/* --- values ----------------------------------------------------------------------------------- */

static size_t skip_digits(const struct json_cursor *cursor, size_t *at) {
    size_t before = *at;
    while (*at < cursor->text.size && cursor->text.data[*at] >= '0' &&
           cursor->text.data[*at] <= '9') {
        (*at)++;
    }
    return *at - before;
}

static enum json_status need_digits(struct json_cursor *cursor, size_t *at) {
    if (skip_digits(cursor, at) > 0) {
        return JSON_OK;
    }
    return *at == cursor->text.size ? at_end(cursor) : syntax_error(cursor, "malformed number");
}

static bool is_at(const struct json_cursor *cursor, size_t at, const char *any) {
    return at < cursor->text.size && cursor->text.data[at] != '\0' &&
           strchr(any, cursor->text.data[at]) != NULL;
}

static enum json_status skip_number_at(struct json_cursor *cursor, size_t *at) {
    enum json_status status = JSON_OK;
    if (is_at(cursor, *at, "-")) {
        (*at)++;
    }
    if (is_at(cursor, *at, "0")) {
        (*at)++;
    } else {
        status = need_digits(cursor, at);
    }
    if (status == JSON_OK && is_at(cursor, *at, ".")) {
        (*at)++;
        status = need_digits(cursor, at);
    }
    if (status == JSON_OK && is_at(cursor, *at, "eE")) {
        (*at)++;
        if (is_at(cursor, *at, "+-")) {
            (*at)++;
        }
        status = need_digits(cursor, at);
    }
    /* Another digit could follow. */
    return status == JSON_OK && *at == cursor->text.size && !cursor->is_whole ? JSON_MORE : status;
}

static enum json_status skip_word_at(struct json_cursor *cursor, size_t *at, const char *word) {
    for (const char *c = word; *c != '\0'; c++) {
        if (*at == cursor->text.size) {
            return at_end(cursor);
        }
        if (cursor->text.data[(*at)++] != (uint8_t)*c) {
            return syntax_error(cursor, "expected a JSON value");
        }
    }
    return JSON_OK;
}

static enum json_status skip_scalar_at(struct json_cursor *cursor, size_t *at) {
    uint8_t c = cursor->text.data[*at];
    switch (c) {
    case '"':
        return skip_string_at(cursor, at);
    case 't':
        return skip_word_at(cursor, at, "true");
    case 'f':
        return skip_word_at(cursor, at, "false");
    case 'n':
        return skip_word_at(cursor, at, "null");
    default:
        return c == '-' || (c >= '0' && c <= '9') ? skip_number_at(cursor, at)
                                                  : bad_text(cursor, c, "expected a JSON value");
    }
}

enum expected {
    EXPECT_VALUE,
    EXPECT_VALUE_OR_END, /* after [ */
    EXPECT_KEY,
    EXPECT_KEY_OR_END, /* after { */
    EXPECT_COLON,
    EXPECT_COMMA_OR_END
};

/* The stack of open arrays and objects, with one bit per level. */
struct nesting {
    unsigned depth;
    uint8_t is_object[JSON_DEPTH_MAX / 8];
};

static bool in_object(const struct nesting *nesting) {
    unsigned top = nesting->depth - 1;
    return (nesting->is_object[top / 8] >> (top % 8) & 1) != 0;
}

static bool nesting_open(struct nesting *nesting, bool is_object) {
    if (nesting->depth == JSON_DEPTH_MAX) {
        return false;
    }
    unsigned top = nesting->depth++;
    uint8_t bit = (uint8_t)(1u << (top % 8));
    nesting->is_object[top / 8] = (uint8_t)(is_object ? nesting->is_object[top / 8] | bit
                                                      : nesting->is_object[top / 8] & ~bit);
    return true;
}

static bool closes_container(const struct nesting *nesting, uint8_t c, enum expected expected) {
    bool may_end = expected == EXPECT_VALUE_OR_END || expected == EXPECT_KEY_OR_END ||
                   expected == EXPECT_COMMA_OR_END;
    return may_end && c == (in_object(nesting) ? '}' : ']');
}

/* Skips one token. *at must point to a byte that is not whitespace. */
static enum json_status skip_token(struct json_cursor *cursor, size_t *at, struct nesting *nesting,
                                   enum expected *expected) {
    uint8_t c = cursor->text.data[*at];
    enum json_status status = JSON_OK;
    if (nesting->depth > 0 && closes_container(nesting, c, *expected)) {
        (*at)++;
        nesting->depth--;
        *expected = EXPECT_COMMA_OR_END;
        return JSON_OK;
    }
    switch (*expected) {
    case EXPECT_COLON:
        (*at)++;
        *expected = EXPECT_VALUE;
        return c == ':' ? JSON_OK : syntax_error(cursor, "expected ':' after a JSON property name");
    case EXPECT_COMMA_OR_END:
        (*at)++;
        *expected = in_object(nesting) ? EXPECT_KEY : EXPECT_VALUE;
        return c == ',' ? JSON_OK
                        : syntax_error(cursor, "expected a comma or a closing bracket in JSON");
    case EXPECT_KEY:
    case EXPECT_KEY_OR_END:
        *expected = EXPECT_COLON;
        return c == '"' ? skip_string_at(cursor, at) : bad_text(cursor, c, "expected a string");
    case EXPECT_VALUE:
    case EXPECT_VALUE_OR_END:
        break;
    }
    if (c == '{' || c == '[') {
        (*at)++;
        *expected = c == '{' ? EXPECT_KEY_OR_END : EXPECT_VALUE_OR_END;
        return nesting_open(nesting, c == '{')
                   ? JSON_OK
                   : syntax_error(cursor, "the JSON is nested too deeply");
    }
    status = skip_scalar_at(cursor, at);
    *expected = EXPECT_COMMA_OR_END;
    return status;
}

enum json_status json_skip_value(struct json_cursor *cursor, struct slice *raw) {
    struct nesting nesting = {0};
    enum expected expected = EXPECT_VALUE;
    json_skip_space(cursor);
    size_t at = cursor->at;
    do {
        while (at < cursor->text.size && is_space(cursor->text.data[at])) {
            at++;
        }
        if (at == cursor->text.size) {
            return at_end(cursor);
        }
        enum json_status status = skip_token(cursor, &at, &nesting, &expected);
        if (status != JSON_OK) {
            return status;
        }
    } while (nesting.depth > 0);
    *raw = slice_make(cursor->text.data + cursor->at, at - cursor->at);
    cursor->at = at;
    return JSON_OK;
}

bool json_next_member(struct json_cursor *cursor, struct slice *name, struct slice *value) {
    return json_expect(cursor, cursor->at == 0 ? '{' : ',') == JSON_OK &&
           json_skip_string(cursor, name) == JSON_OK && json_expect(cursor, ':') == JSON_OK &&
           json_skip_value(cursor, value) == JSON_OK;
}

bool json_next_element(struct json_cursor *cursor, struct slice *element) {
    return json_expect(cursor, cursor->at == 0 ? '[' : ',') == JSON_OK &&
           json_skip_value(cursor, element) == JSON_OK;
}

bool json_is_value(struct slice text) {
    struct json_cursor cursor = json_cursor_make(text, true);
    struct slice raw;
    if (json_skip_value(&cursor, &raw) != JSON_OK) {
        return false;
    }
    json_skip_space(&cursor);
    return cursor.at == text.size;
}

/* --- reading ---------------------------------------------------------------------------------- */

static uint32_t hex4(const uint8_t *digits) {
    uint32_t code = 0;
    for (int i = 0; i < 4; i++) {
        code = code << 4 | (uint32_t)number_hex_digit(digits[i]);
    }
    return code;
}

static uint8_t escaped_byte(uint8_t c) {
    switch (c) {
    case 'b':
        return '\b';
    case 'f':
        return '\f';
    case 'n':
        return '\n';
    case 'r':
        return '\r';
    case 't':
        return '\t';
    default:
        return c;
    }
}

/* Decodes the four digits of a Unicode escape, and the second escape of a surrogate pair. Advances
 * *at past them. */
static bool decode_unicode(struct slice raw, size_t *at, struct buffer *out) {
    uint32_t code = hex4(raw.data + *at);
    *at += 4;
    if (code >= 0xD800 && code <= 0xDFFF) {
        bool is_pair = code < 0xDC00 && raw.size - *at >= 7 && raw.data[*at] == '\\' &&
                       raw.data[*at + 1] == 'u';
        uint32_t second = is_pair ? hex4(raw.data + *at + 2) : 0;
        if (second < 0xDC00 || second > 0xDFFF) {
            return false;
        }
        *at += 6;
        code = 0x10000 + ((code - 0xD800) << 10) + (second - 0xDC00);
    }
    utf8_append(out, code);
    return true;
}

/* Returns false if it has replaced a lone surrogate. */
static bool decode_string(struct slice raw, struct buffer *out) {
    bool is_exact = true;
    for (size_t at = 1; at + 1 < raw.size;) {
        const uint8_t *run = raw.data + at;
        const uint8_t *slash = memchr(run, '\\', raw.size - 1 - at);
        size_t plain = slash != NULL ? (size_t)(slash - run) : raw.size - 1 - at;
        buffer_append(out, run, plain);
        at += plain;
        if (slash == NULL) {
            break;
        }
        uint8_t c = raw.data[at + 1];
        at += 2;
        if (c != 'u') {
            buffer_put_u8(out, escaped_byte(c));
        } else if (!decode_unicode(raw, &at, out)) {
            utf8_append(out, 0xFFFD);
            is_exact = false;
        }
    }
    return is_exact;
}

bool json_decode_string(struct slice raw, struct buffer *out) {
    size_t before = out->size;
    if (!decode_string(raw, out)) {
        out->size = before;
        return false;
    }
    return true;
}

void json_decode_string_lossy(struct slice raw, struct buffer *out) {
    (void)decode_string(raw, out);
}

/* --- writing ---------------------------------------------------------------------------------- */

static void append_escaped(struct buffer *out, uint8_t c) {
    static const char short_forms[] = "\bb\ff\nn\rr\tt\"\"\\\\";
    for (const char *form = short_forms; *form != '\0'; form += 2) {
        if ((uint8_t)form[0] == c) {
            buffer_put_u8(out, '\\');
            buffer_put_u8(out, (uint8_t)form[1]);
            return;
        }
    }
    static const char digits[] = "0123456789abcdef";
    const char text[] = {'\\', 'u', '0', '0', digits[c >> 4], digits[c & 15]};
    buffer_append(out, text, sizeof text);
}

static bool needs_escape(uint8_t c) {
    return c < 0x20 || c == '"' || c == '\\' || c == 0x7F;
}

void json_append_string_part(struct buffer *out, struct slice text) {
    size_t plain = 0;
    for (size_t at = 0; at < text.size; at++) {
        if (needs_escape(text.data[at])) {
            buffer_append(out, text.data + plain, at - plain);
            append_escaped(out, text.data[at]);
            plain = at + 1;
        }
    }
    if (text.size > plain) {
        buffer_append(out, text.data + plain, text.size - plain);
    }
}

void json_append_string(struct buffer *out, struct slice text) {
    buffer_reserve(out, text.size + 2);
    buffer_put_u8(out, '"');
    json_append_string_part(out, text);
    buffer_put_u8(out, '"');
}

void json_append_integer(struct buffer *out, int64_t number) {
    char text[24];
    snprintf(text, sizeof text, "%" PRId64, number);
    buffer_put_text(out, text);
}

void json_append_double(struct buffer *out, double number) {
    char text[40];
    snprintf(text, sizeof text, "%.3f", number);
    buffer_put_text(out, text);
}

/* --- writing values and members --------------------------------------------------------------- */

void json_put_name(struct buffer *out, const char *name) {
    if (out->size > 0 && strchr("{[: \n", out->data[out->size - 1]) == NULL) {
        buffer_put_u8(out, ',');
    }
    if (name != NULL) {
        json_append_string(out, slice_of(name));
        buffer_put_u8(out, ':');
    }
}

void json_open(struct buffer *out, const char *name, char bracket) {
    json_put_name(out, name);
    buffer_put_u8(out, (uint8_t)bracket);
}

void json_close(struct buffer *out, char bracket) {
    buffer_put_u8(out, (uint8_t)bracket);
}

void json_end_line(struct buffer *out) {
    buffer_append(out, "}\n", 2);
}

void json_put_message(struct buffer *out, const char *name, struct slice words) {
    json_put_name(out, name);
    json_append_string(out, slice_make(words.data, utf8_valid_size(words)));
}

void json_put_readable(struct buffer *out, const char *name, struct slice bytes) {
    struct buffer text = {0};
    utf8_append_escaped(&text, bytes, true);
    json_put_message(out, name, buffer_slice(&text));
    buffer_free(&text);
}

void json_put_bytes(struct buffer *out, const char *name, struct slice bytes) {
    char encoded_name[64];
    if (utf8_is_valid(bytes)) {
        json_put_name(out, name);
        json_append_string(out, bytes);
        return;
    }
    snprintf(encoded_name, sizeof encoded_name, "%s_base64", name);
    json_put_name(out, encoded_name);
    buffer_put_u8(out, '"');
    base64_encode(bytes, out);
    buffer_put_u8(out, '"');
}

void json_put_text(struct buffer *out, const char *name, const char *text) {
    json_put_bytes(out, name, slice_of(text));
}

void json_put_unsigned(struct buffer *out, const char *name, uint64_t number) {
    json_put_name(out, name);
    buffer_put_decimal(out, number);
}

void json_put_integer(struct buffer *out, const char *name, int64_t number) {
    json_put_name(out, name);
    json_append_integer(out, number);
}

void json_put_bool(struct buffer *out, const char *name, bool truth) {
    json_put_name(out, name);
    buffer_put_text(out, truth ? "true" : "false");
}

void json_put_optional(struct buffer *out, const char *name, bool is_set, uint64_t number) {
    if (is_set) {
        json_put_unsigned(out, name, number);
    } else {
        json_put_null(out, name);
    }
}

void json_put_null(struct buffer *out, const char *name) {
    json_put_name(out, name);
    buffer_put_text(out, "null");
}

/* --- base64 ----------------------------------------------------------------------------------- */

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

void base64_encode(struct slice bytes, struct buffer *out) {
    buffer_reserve(out, (bytes.size + 2) / 3 * 4);
    for (size_t at = 0; at < bytes.size; at += 3) {
        size_t n = bytes.size - at < 3 ? bytes.size - at : 3;
        uint32_t group = (uint32_t)bytes.data[at] << 16;
        group |= n > 1 ? (uint32_t)bytes.data[at + 1] << 8 : 0;
        group |= n > 2 ? bytes.data[at + 2] : 0;
        for (size_t i = 0; i < 4; i++) {
            buffer_put_u8(out, i <= n ? (uint8_t)alphabet[group >> (18 - 6 * i) & 63] : '=');
        }
    }
}

static int base64_digit(uint8_t c) {
    if (c >= 'A' && c <= 'Z') {
        return c - 'A';
    }
    if (c >= 'a' && c <= 'z') {
        return c - 'a' + 26;
    }
    if (c >= '0' && c <= '9') {
        return c - '0' + 52;
    }
    return c == '+' ? 62 : c == '/' ? 63 : -1;
}

/* Decodes a group of four characters, of which the first `n` are digits and the rest are
 * padding. */
static bool decode_group(const uint8_t *text, size_t n, struct buffer *out) {
    uint32_t group = 0;
    for (size_t i = 0; i < n; i++) {
        int digit = base64_digit(text[i]);
        if (digit < 0) {
            return false;
        }
        group |= (uint32_t)digit << (18 - 6 * i);
    }
    if ((n == 2 && (group & 0xFFFF) != 0) || (n == 3 && (group & 0xFF) != 0)) {
        return false;
    }
    for (size_t i = 0; i + 1 < n; i++) {
        buffer_put_u8(out, (uint8_t)(group >> (16 - 8 * i)));
    }
    return true;
}

bool base64_decode(struct slice text, struct buffer *out) {
    size_t before = out->size;
    if (text.size % 4 != 0) {
        return false;
    }
    buffer_reserve(out, text.size / 4 * 3);
    for (size_t at = 0; at < text.size; at += 4) {
        const uint8_t *group = text.data + at;
        size_t n = 4;
        if (at + 4 == text.size && group[3] == '=') {
            n = group[2] == '=' ? 2 : 3;
        }
        if (!decode_group(group, n, out)) {
            out->size = before;
            return false;
        }
    }
    return true;
}
