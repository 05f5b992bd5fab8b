/* Text of settings as people save it: lines `key = value`, read alike by server and command line.
 *
 * The text may be UTF-8 or UTF-16, with or without a byte order mark, with lines that end as on any
 * system. A comment starts at a # that begins the line or follows a blank. A value may stand in ""
 * or
 * '', and is then taken as it stands, a # included; there are no escapes. What could mean two
 * things is refused. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

/* The text of a file in UTF-8, without a mark; appended to `out`. */
enum error_code settings_text_decode(struct slice file, struct buffer *out, struct error *error);

/* Where reading is; starts as {.rest = text}. */
struct settings_text {
    struct slice rest;
    unsigned line; /* of what settings_text_next() gave or refused */
};

struct assignment {
    struct slice key; /* size 0 at the end of the text */
    struct slice value;
};

/* The next assignment. The slices are parts of the text. */
enum error_code settings_text_next(struct settings_text *text, struct assignment *assignment,
                                   struct error *error);

/* Gives every assignment of a file to `take`, until one is refused. The error names file and line;
 * the text, which may hold secrets, is wiped. */
typedef enum error_code (*settings_text_take)(void *data, const struct assignment *assignment,
                                              struct error *error);
enum error_code settings_text_each(const char *name, struct slice file, settings_text_take take,
                                   void *data, struct error *error);

/* Whether a key is this name: capitals do not matter, and - is _. */
bool settings_text_is_key(struct slice key, const char *name);

/* The secret of a file that holds one and nothing else: printable ASCII without blanks. It is a
 * part of `decoded`, which the caller wipes; size 0: there is none. */
struct slice settings_text_secret(struct slice file, struct buffer *decoded);

bool settings_text_is_blank(uint8_t c);
/* Without blanks around it, no-break spaces among them. */
struct slice settings_text_trim(struct slice text);

/* What a variable of the environment says. Whoever passes files of variables on may have left a CR
 * behind the value, and quotes around it: both are taken off. */
struct slice settings_text_variable(const char *text);
