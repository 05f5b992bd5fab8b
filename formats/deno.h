/* Keys and values of Deno KV as they find room here: a key's parts with colons between them, and a
 * value as JSON. What JSON has no word for becomes what is closest to it, as JSON.stringify() does
 * where that keeps it: dates and bytes (as base64) texts, maps and sets arrays, large integers
 * numbers. Bytes that are a whole value stay what they are.
 *
 * Two sources: JSON as @deno/kv-utils and kv-toolbox export it, or as JSON.stringify() makes it of
 * an entry; and rows of the SQLite file that Deno and denokv keep. Pure. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* How an export writes the members of an "object", "Array", "Map" or "Set". @deno/kv-utils wraps
 * each member in {"type", "value"}. Early kv-toolbox releases use the same type names with plain
 * JSON members. The first non-empty container of a file decides. */
enum deno_members { DENO_MEMBERS_UNKNOWN, DENO_MEMBERS_TYPED, DENO_MEMBERS_PLAIN };

struct deno {
    enum deno_members members; /* the caller carries it from one entry to the next */
    struct buffer *out;        /* what is converted is appended */
    bool is_changed;           /* the value holds what JSON has no word for */
    const char *reason;        /* why it cannot be converted, for people; static */
    void (*yield)(void);       /* optional; called before each nested value */
};

/* An array of parts. *is_typed: they are objects with their types, and so is the value. */
bool deno_key_of_json(struct deno *deno, struct slice parts, bool *is_typed);
/* {"type": "string", "value": "x"} */
bool deno_value_of_json(struct deno *deno, struct slice typed);

/* The columns k and v; `encoding` is that of v_encoding. */
bool deno_key_of_row(struct deno *deno, struct slice packed);
bool deno_value_of_row(struct deno *deno, struct slice value, int64_t encoding);
