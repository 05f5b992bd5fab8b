/* JSON (RFC 8259) as export, import and backups need it: values are found and checked but never
 * turned into numbers or trees, so that what is stored is, byte for byte, what stood in the file.
 * Pure; no recursion. Numbers of any length stay as they are, which no library that reads into
 * doubles could promise. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/utf8.h"

/* Arrays and objects within each other. */
enum { JSON_DEPTH = 1024 };

enum json_status {
    JSON_OK,
    JSON_MORE, /* the text ends in the middle: with more of it this may become OK */
    JSON_BAD   /* nothing that follows can make it JSON */
};

/* A place in a text. `text` may be the beginning of a longer one: then `is_whole` is false. */
struct json_cursor {
    struct slice text;
    size_t at;
    bool is_whole;
    const char *reason; /* why JSON_BAD, for people; static */
};

struct json_cursor json_cursor_make(struct slice text, bool is_whole);

void json_skip_space(struct json_cursor *cursor);
/* The byte at the cursor, or -1 at the end. */
int json_peek(const struct json_cursor *cursor);
/* Passes one value, and *raw is its text without blanks around it. The cursor moves only with
 * JSON_OK. */
enum json_status json_skip_value(struct json_cursor *cursor, struct slice *raw);
/* The same for a string. */
enum json_status json_skip_string(struct json_cursor *cursor, struct slice *raw);
/* Passes blanks and this byte. */
enum json_status json_expect(struct json_cursor *cursor, char wanted);

/* Each reads the next item of the object or array that starts the cursor's text. They return false
 * at its end or at a syntax error. Names and values are raw. */
bool json_next_member(struct json_cursor *cursor, struct slice *name, struct slice *value);
bool json_next_element(struct json_cursor *cursor, struct slice *element);

/* True when the text is one JSON value, with or without blanks around it. */
bool json_is_value(struct slice text);

/* Appends what a string says that json_skip_string() has passed. False, with nothing appended: a
 * lone surrogate, which stands for no character. */
bool json_decode_string(struct slice raw, struct buffer *out);
/* The same, but a lone surrogate becomes U+FFFD, as it does when JavaScript encodes a string. */
void json_decode_string_lossy(struct slice raw, struct buffer *out);

/* Appends a string in quotes; the text must be valid UTF-8. */
void json_append_string(struct buffer *out, struct slice text);
/* The same without the quotes, for a string that is written in parts. */
void json_append_string_part(struct buffer *out, struct slice text);
void json_append_integer(struct buffer *out, int64_t number);
void json_append_double(struct buffer *out, double number);

/* The writer: each sets the comma before it where one is needed. `name` is a member's; NULL: this
 * is an element of an array, the value of json_put_name(), or the whole. */
void json_open(struct buffer *out, const char *name, char bracket); /* '{' or '[' */
void json_close(struct buffer *out, char bracket);
void json_end_line(struct buffer *out); /* closes the outermost object */
void json_put_text(struct buffer *out, const char *name, const char *text);
/* Of a member: "name": "text", or "name_base64" when it is no UTF-8. */
void json_put_bytes(struct buffer *out, const char *name, struct slice bytes);
/* For people: cut off where it ceases to be UTF-8. */
void json_put_words(struct buffer *out, const char *name, struct slice words);
void json_put_unsigned(struct buffer *out, const char *name, uint64_t number);
void json_put_integer(struct buffer *out, const char *name, int64_t number);
void json_put_bool(struct buffer *out, const char *name, bool truth);
void json_put_null(struct buffer *out, const char *name);
/* Writes null unless `is_set`. */
void json_put_optional(struct buffer *out, const char *name, bool is_set, uint64_t number);
/* The value is appended by the caller. */
void json_put_name(struct buffer *out, const char *name);

void base64_encode(struct slice bytes, struct buffer *out);
/* Strict: padded, no blanks, no bits behind the end. False, with nothing appended, otherwise. */
bool base64_decode(struct slice text, struct buffer *out);
