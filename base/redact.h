/* Keeps secrets out of error messages.
 *
 * Some secrets can be recognized anywhere: PEM text, tokens, the login of a URL and the signed
 * query of an HTTP URL. Code that emits a message removes them with redact() or redact_copy().
 * Other secrets, such as the administrator's, are arbitrary strings. Code that quotes a file name
 * or a setting that it could not use passes the value through redact_value().
 *
 * No function allocates memory, and all are thread-safe. */
#pragma once

#include "base/bytes.h"

/* The text that replaces a secret. */
#define REDACTED "(redacted)"

/* Copies `text` without recognizable secrets. The ID of a token is public, and is kept. Like
 * snprintf(), it truncates the copy to `size` bytes and returns the untruncated length. `out` may
 * be NULL if `size` is 0, and must not overlap `text`. */
size_t redact_copy(char *out, size_t size, const char *text);

struct redacted {
    char text[2048];
};

/* Like redact_copy(), for use as an argument: redact(message).text. */
struct redacted redact(const char *text);

/* Returns true if `text` contains a project token or the secret of a named credential. */
bool redact_has_token(struct slice text);

/* Returns true if `value` mixes upper and lower case as base64 does, and has a secret's length. */
bool redact_looks_random(struct slice value);

/* Returns true if `value` could be a secret instead of a path, an address or a short word. */
bool redact_may_be_secret(struct slice value);

/* Returns `value`, or a static placeholder if it could be a secret. */
const char *redact_value(const char *value);
