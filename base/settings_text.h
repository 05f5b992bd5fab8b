/* Parses the `key = value` configuration files of the server and the CLI.
 *
 * A file may be UTF-8 or UTF-16, with an optional byte order mark, and with LF, CRLF or CR line
 * endings. A # starts a comment at the beginning of a line or after whitespace. A value in single
 * or double quotes is taken literally, including any #, and has no escapes. Ambiguous input is
 * rejected. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

/* Converts a file's contents to UTF-8 without a byte order mark, and appends them to `out`. */
enum error_code settings_text_decode(struct slice file, struct buffer *out, struct error *error);

/* The parser's position. Initialize with {.rest = text}. */
struct settings_text {
    struct slice rest;
    unsigned line; /* line number of the last assignment or error */
};

struct assignment {
    struct slice key; /* empty at the end of the input */
    struct slice value;
};

/* Parses the next assignment. Its slices point into the input. */
enum error_code settings_text_next(struct settings_text *text, struct assignment *assignment,
                                   struct error *error);

/* Calls `take` for each assignment until a call fails. Errors name the file and line. The decoded
 * text is wiped afterwards, because it may contain secrets. */
typedef enum error_code (*settings_text_visit_fn)(void *data, const struct assignment *assignment,
                                                  struct error *error);
enum error_code settings_text_each(const char *name, struct slice file, settings_text_visit_fn take,
                                   void *data, struct error *error);

/* Compares a key with `name`, ignoring case and treating '-' as '_'. */
bool settings_text_is_key(struct slice key, const char *name);

/* Extracts the secret from a file that contains only one word of printable ASCII, or returns an
 * empty slice. The result points into `decoded`, which the caller must wipe. */
struct slice settings_text_secret(struct slice file, struct buffer *decoded);

bool settings_text_is_blank(uint8_t c);
/* Removes leading and trailing whitespace, including no-break spaces. */
struct slice settings_text_trim(struct slice text);

/* Removes surrounding whitespace and quotes from the value of an environment variable. Tools that
 * load environment files may leave quotes or a trailing CR in it. */
struct slice settings_text_trim_env(const char *text);
