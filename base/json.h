/* A non-recursive JSON (RFC 8259) scanner and writer. The scanner locates and validates values but
 * never converts them to numbers or trees, so import, export and backups preserve them byte for
 * byte. A parser that uses doubles would round long numbers. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/utf8.h"

/* The maximum nesting depth of arrays and objects. */
enum { JSON_DEPTH_MAX = 1024 };

enum json_status {
    JSON_OK,
    JSON_MORE, /* the input is incomplete, but valid so far */
    JSON_BAD   /* the input is invalid, whatever follows */
};

/* A position in the input. `is_whole` is false if more input may follow `text`. */
struct json_cursor {
    struct slice text;
    size_t at;
    bool is_whole;
    const char *reason; /* a static error message, set with JSON_BAD */
};

struct json_cursor json_cursor_make(struct slice text, bool is_whole);

void json_skip_space(struct json_cursor *cursor);
/* Returns the byte at the cursor, or -1 at the end. */
int json_peek(const struct json_cursor *cursor);
/* Skips one value and sets *raw to its text without surrounding whitespace. Unless the result is
 * JSON_OK, the cursor stays before the value. */
enum json_status json_skip_value(struct json_cursor *cursor, struct slice *raw);
/* Like json_skip_value(), but the value must be a string. */
enum json_status json_skip_string(struct json_cursor *cursor, struct slice *raw);
/* Skips whitespace and then the byte `wanted`. */
enum json_status json_expect(struct json_cursor *cursor, char wanted);

/* Each reads the next item of the object or array that starts the cursor's text. They return false
 * at its end or at a syntax error. Names and values are raw. */
bool json_next_member(struct json_cursor *cursor, struct slice *name, struct slice *value);
bool json_next_element(struct json_cursor *cursor, struct slice *element);

/* Returns true if the text is exactly one JSON value, ignoring surrounding whitespace. */
bool json_is_value(struct slice text);

/* Unescapes a string that json_skip_string() has validated, and appends it to `out`. Returns false
 * and appends nothing if it contains an unpaired surrogate. */
bool json_decode_string(struct slice raw, struct buffer *out);
/* The same, but a lone surrogate becomes U+FFFD, as it does when JavaScript encodes a string. */
void json_decode_string_lossy(struct slice raw, struct buffer *out);

/* Appends a string in quotes; the text must be valid UTF-8. */
void json_append_string(struct buffer *out, struct slice text);
/* Like json_append_string() without the quotes, for a string that is written in parts. */
void json_append_string_part(struct buffer *out, struct slice text);
void json_append_integer(struct buffer *out, int64_t number);
void json_append_double(struct buffer *out, double number);

/* The functions below insert a preceding comma where needed. `name` is the member's name. It is
 * NULL for an array element, a top-level value, or the value after json_put_name(). */
void json_open(struct buffer *out, const char *name, char bracket); /* '{' or '[' */
void json_close(struct buffer *out, char bracket);
void json_end_line(struct buffer *out); /* closes the outermost object */
void json_put_text(struct buffer *out, const char *name, const char *text);
/* Writes a string member. Bytes that are not UTF-8 are encoded in a member named NAME_base64. */
void json_put_bytes(struct buffer *out, const char *name, struct slice bytes);
/* Writes a human-readable message, truncated at the first invalid UTF-8 sequence. */
void json_put_message(struct buffer *out, const char *name, struct slice words);
/* Writes data for display. Bytes that are not UTF-8 appear as \xNN. */
void json_put_readable(struct buffer *out, const char *name, struct slice bytes);
void json_put_unsigned(struct buffer *out, const char *name, uint64_t number);
void json_put_integer(struct buffer *out, const char *name, int64_t number);
void json_put_bool(struct buffer *out, const char *name, bool truth);
void json_put_null(struct buffer *out, const char *name);
/* Writes null unless `is_set`. */
void json_put_optional(struct buffer *out, const char *name, bool is_set, uint64_t number);
/* Writes a member's name. The caller appends the value. */
void json_put_name(struct buffer *out, const char *name);

void base64_encode(struct slice bytes, struct buffer *out);
/* Decodes canonical base64: padded, without whitespace, and with zero trailing bits. Otherwise
 * returns false and appends nothing. */
bool base64_decode(struct slice text, struct buffer *out);
