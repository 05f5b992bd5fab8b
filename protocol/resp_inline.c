#include "protocol/resp_inline.h"

#include "base/number.h"
#include "protocol/resp.h"

static bool is_blank(uint8_t c) {
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* Decodes an escape sequence. `in` must point to the byte after the backslash. */
static uint8_t unescape(struct resp_inline *words) {
    uint8_t c = *words->in++;
    switch (c) {
    case 'n':
        return '\n';
    case 'r':
        return '\r';
    case 't':
        return '\t';
    case 'b':
        return '\b';
    case 'a':
        return '\a';
    case 'x':
        if (words->end - words->in >= 2) {
            int high = number_hex_digit(words->in[0]);
            int low = number_hex_digit(words->in[1]);
            if (high >= 0 && low >= 0) {
                words->in += 2;
                return (uint8_t)(high * 16 + low);
            }
        }
        return c;
    default:
        return c;
    }
}

/* Reads up to the closing quote, which must end the word. False when it is missing or does not. */
static bool unquote(struct resp_inline *words, uint8_t quote) {
    while (words->in < words->end) {
        uint8_t c = *words->in++;
        if (c == quote) {
            return words->in == words->end || is_blank(*words->in);
        }
        if (c == '\\' && words->in < words->end) {
            if (quote == '"') {
                c = unescape(words);
            } else if (*words->in == '\'') {
                c = *words->in++;
            }
        }
        *words->out++ = c;
    }
    return false;
}

static bool read_word(struct resp_inline *words) {
    while (words->in < words->end && !is_blank(*words->in)) {
        uint8_t c = *words->in++;
        if (c != '"' && c != '\'') {
            *words->out++ = c;
        } else if (!unquote(words, c)) {
            return false;
        }
    }
    return true;
}

enum resp_inline_status resp_inline_next(struct resp_inline *words, struct slice *word) {
    while (words->in < words->end && is_blank(*words->in)) {
        words->in++;
    }
    if (words->in == words->end) {
        return RESP_INLINE_END;
    }
    const uint8_t *start = words->out;
    if (!read_word(words)) {
        return RESP_INLINE_UNBALANCED;
    }
    *word = slice_make(start, (size_t)(words->out - start));
    return RESP_INLINE_WORD;
}

/* ---- detecting other protocols ---- */

/* A web page can make a browser send data that looks like commands to any port, but it cannot
 * control how the connection starts. That is always an HTTP request line, which ends with the
 * version, a TLS handshake, or a binary WebRTC header with a low first byte. */

static bool is_version(struct slice word) {
    return word.size == sizeof "HTTP/1.1" - 1 &&
           slice_equal_nocase(slice_make(word.data, sizeof "HTTP/" - 1), "HTTP/");
}

static struct slice first_word(struct slice line) {
    size_t size = 0;
    while (size < line.size && line.data[size] != ' ' && line.data[size] != '\r') {
        size++;
    }
    return slice_make(line.data, size);
}

static struct slice last_word(struct slice line) {
    size_t end = line.size;
    while (end > 0 && (line.data[end - 1] == '\r' || line.data[end - 1] == ' ')) {
        end--;
    }
    size_t start = end;
    while (start > 0 && line.data[start - 1] != ' ') {
        start--;
    }
    return slice_make(line.data + start, end - start);
}

bool resp_is_foreign_byte(uint8_t first) {
    bool is_blank = first == ' ' || (first >= '\t' && first <= '\r');
    return !is_blank && (first < ' ' || first > '~');
}

bool resp_is_foreign_line(struct slice line) {
    struct slice first = first_word(line);
    struct slice last = last_word(line);
    size_t host = sizeof "Host:" - 1;
    return slice_equal_nocase(first, "POST") ||
           (first.size >= host && slice_equal_nocase(slice_make(first.data, host), "Host:")) ||
           (last.data != first.data && is_version(last));
}
