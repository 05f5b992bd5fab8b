#include "base/settings_text.h"

#include <ctype.h>

#include "base/assert.h"
#include "base/json.h"

/* --- encodings -------------------------------------------------------------------------------- */

enum encoding { UTF_8, UTF_16_LITTLE, UTF_16_BIG };

/* Detects the encoding and strips any byte order mark. Settings start with an ASCII character, so a
 * zero in the first two bytes reveals UTF-16 even without a mark. */
static enum encoding detect_encoding(struct slice *file) {
    const uint8_t *data = file->data;
    if (file->size >= 3 && memcmp(data, "\xEF\xBB\xBF", 3) == 0) {
        *file = slice_make(data + 3, file->size - 3);
        return UTF_8;
    }
    if (file->size < 2) {
        return UTF_8;
    }
    bool little = data[0] == 0xFF && data[1] == 0xFE;
    bool big = data[0] == 0xFE && data[1] == 0xFF;
    if (little || big) {
        *file = slice_make(data + 2, file->size - 2);
    }
    if (little || (data[0] != 0 && data[1] == 0)) {
        return UTF_16_LITTLE;
    }
    return big || (data[0] == 0 && data[1] != 0) ? UTF_16_BIG : UTF_8;
}

static uint32_t unit_at(struct slice text, size_t at, enum encoding encoding) {
    uint8_t first = text.data[at];
    uint8_t second = text.data[at + 1];
    return encoding == UTF_16_LITTLE ? (uint32_t)(first | second << 8)
                                     : (uint32_t)(first << 8 | second);
}

static bool decode_utf16(struct slice text, enum encoding encoding, struct buffer *out) {
    for (size_t at = 0; at < text.size; at += 2) {
        if (text.size - at < 2) {
            return false;
        }
        uint32_t code = unit_at(text, at, encoding);
        if (code >= 0xD800 && code <= 0xDFFF) {
            at += 2;
            uint32_t second = text.size - at >= 2 ? unit_at(text, at, encoding) : 0;
            if (code >= 0xDC00 || second < 0xDC00 || second > 0xDFFF) {
                return false;
            }
            code = 0x10000 + ((code - 0xD800) << 10) + (second - 0xDC00);
        }
        utf8_append(out, code);
    }
    return true;
}

enum error_code settings_text_decode(struct slice file, struct buffer *out, struct error *error) {
    size_t before = out->size;
    enum encoding encoding = detect_encoding(&file);
    bool valid = true;
    if (encoding == UTF_8) {
        buffer_append_slice(out, file);
    } else {
        valid = decode_utf16(file, encoding, out);
    }
    if (!valid || (out->size > before && memchr(out->data + before, 0, out->size - before))) {
        return error_set(error, ERROR_SYNTAX, "not a text file; save it as UTF-8");
    }
    return ERROR_NONE;
}

/* --- lines ------------------------------------------------------------------------------------ */

bool settings_text_is_blank(uint8_t c) {
    return c == ' ' || c == '\t' || c == '\v' || c == '\f' || c == '\r' || c == '\n';
}

/* Returns the size of the whitespace character at the start or end of `text`, or 0 if there is
 * none. */
static size_t whitespace_size(struct slice text, bool at_end) {
    if (text.size == 0) {
        return 0;
    }
    if (settings_text_is_blank(text.data[at_end ? text.size - 1 : 0])) {
        return 1;
    }
    const uint8_t *pair = at_end ? text.data + text.size - 2 : text.data;
    return text.size >= 2 && memcmp(pair, "\xC2\xA0", 2) == 0 ? 2 : 0;
}

struct slice settings_text_trim(struct slice text) {
    size_t blank;
    while ((blank = whitespace_size(text, false)) > 0) {
        text = slice_make(text.data + blank, text.size - blank);
    }
    while ((blank = whitespace_size(text, true)) > 0) {
        text.size -= blank;
    }
    return text;
}

/* Consumes and returns the first line, which ends with LF, CRLF or CR. */
static struct slice next_line(struct slice *rest) {
    size_t size = 0;
    while (size < rest->size && rest->data[size] != '\n' && rest->data[size] != '\r') {
        size++;
    }
    struct slice line = slice_make(rest->data, size);
    bool pair = rest->size - size >= 2 && memcmp(rest->data + size, "\r\n", 2) == 0;
    size += pair ? 2 : size < rest->size;
    *rest = slice_make(rest->data + size, rest->size - size);
    return line;
}

static struct slice without_comment(struct slice text) {
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == '#' && whitespace_size(slice_make(text.data, i), true) > 0) {
            return slice_make(text.data, i);
        }
    }
    return text;
}

/* Detects the typographic quotes that word processors substitute for plain ones. */
static bool is_curly_quote(struct slice value) {
    return value.size >= 3 && memcmp(value.data, "\xE2\x80", 2) == 0 && value.data[2] >= 0x98 &&
           value.data[2] <= 0x9F;
}

static enum error_code unquote(struct slice *value, struct error *error) {
    uint8_t quote = value->data[0];
    const uint8_t *end = memchr(value->data + 1, quote, value->size - 1);
    if (end == NULL) {
        return error_set(error, ERROR_SYNTAX, "the value has an opening %c but no closing quote",
                         quote);
    }
    size_t size = (size_t)(end - value->data) + 1;
    struct slice trailing = slice_make(value->data + size, value->size - size);
    if (settings_text_trim(without_comment(trailing)).size > 0) {
        return error_set(error, ERROR_SYNTAX,
                         "unexpected text after the closing quote; if the value contains quotes, "
                         "enclose it in the other kind of quote");
    }
    *value = slice_make(value->data + 1, size - 2);
    return ERROR_NONE;
}

/* `rest` is the untrimmed text after '=', so that `key = # text` is recognized as a comment. */
static enum error_code parse_value(struct slice rest, struct slice *value, struct error *error) {
    *value = settings_text_trim(rest);
    if (value->size > 0 && (value->data[0] == '"' || value->data[0] == '\'')) {
        return unquote(value, error);
    }
    if (is_curly_quote(*value)) {
        return error_set(error, ERROR_SYNTAX,
                         "the value begins with a typographic quote; use a plain \" or no quotes");
    }
    *value = settings_text_trim(without_comment(rest));
    return ERROR_NONE;
}

enum error_code settings_text_next(struct settings_text *text, struct assignment *assignment,
                                   struct error *error) {
    *assignment = (struct assignment){.key = {0}};
    struct slice line = {0};
    while (text->rest.size > 0 && (line.size == 0 || line.data[0] == '#')) {
        line = settings_text_trim(next_line(&text->rest));
        text->line++;
    }
    if (line.size == 0 || line.data[0] == '#') {
        return ERROR_NONE;
    }
    const uint8_t *equals = memchr(line.data, '=', line.size);
    size_t at = equals != NULL ? (size_t)(equals - line.data) : 0;
    assignment->key = settings_text_trim(slice_make(line.data, at));
    if (assignment->key.size == 0) {
        /* The message does not quote the line, which may contain a secret. */
        return error_set(error, ERROR_SYNTAX, "expected `key = value`");
    }
    return parse_value(slice_make(equals + 1, line.size - at - 1), &assignment->value, error);
}

bool settings_text_is_key(struct slice key, const char *name) {
    if (key.size != strlen(name)) {
        return false;
    }
    for (size_t i = 0; i < key.size; i++) {
        int c = key.data[i] == '-' ? '_' : tolower(key.data[i]);
        if (c != (name[i] == '-' ? '_' : name[i])) {
            return false;
        }
    }
    return true;
}

enum error_code settings_text_each(const char *name, struct slice file, settings_text_visit_fn take,
                                   void *data, struct error *error) {
    struct buffer decoded = {0};
    /* Reserve the full size now, because reallocation would leave secrets in freed memory. */
    buffer_reserve(&decoded, 2 * file.size + 1);
    enum error_code code = settings_text_decode(file, &decoded, error);
    struct settings_text text = {.rest = buffer_slice(&decoded)};
    struct assignment next = {.key = slice_of("?")};
    while (code == ERROR_NONE && next.key.size > 0) {
        code = settings_text_next(&text, &next, error);
        if (code == ERROR_NONE && next.key.size > 0) {
            code = take(data, &next, error);
        }
    }
    buffer_wipe(&decoded);
    if (code == ERROR_NONE) {
        return code;
    }
    return text.line > 0 ? error_wrap(error, "%s:%u", name, text.line)
                         : error_wrap(error, "%s", name);
}

struct slice settings_text_secret(struct slice file, struct buffer *decoded) {
    if (settings_text_decode(file, decoded, NULL) != ERROR_NONE) {
        return (struct slice){0};
    }
    struct slice secret = settings_text_trim(buffer_slice(decoded));
    ASSERT(secret.data != NULL || secret.size == 0);
    for (size_t i = 0; i < secret.size; i++) {
        if (secret.data[i] <= ' ' || secret.data[i] >= 0x7F) {
            return (struct slice){0};
        }
    }
    return secret;
}

struct slice settings_text_trim_env(const char *text) {
    struct slice value = settings_text_trim(slice_of(text));
    bool has_quotes =
        value.size >= 2 && (value.data[0] == '"' || value.data[0] == '\'') &&
        memchr(value.data + 1, value.data[0], value.size - 1) == value.data + value.size - 1;
    return has_quotes ? slice_make(value.data + 1, value.size - 2) : value;
}
