/* Converts Deno KV entries. Key parts are joined with colons, and values become JSON. Types that
 * JSON lacks use the closest equivalent, following JSON.stringify() where it preserves the data:
 * dates and bytes (as base64) become strings, maps and sets become arrays, and big integers become
 * numbers. A value that consists only of bytes is stored unchanged.
 *
 * The input is either JSON from @deno/kv-utils, kv-toolbox or JSON.stringify(), or rows of the
 * SQLite file of Deno or denokv. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "formats/key_form.h"

/* How an export writes the members of an "object", "Array", "Map" or "Set". @deno/kv-utils wraps
 * each member in {"type", "value"}. Early kv-toolbox releases use the same type names with plain
 * JSON members. The first non-empty container of a file decides. */
enum deno_members { DENO_MEMBERS_UNKNOWN, DENO_MEMBERS_TYPED, DENO_MEMBERS_PLAIN };

enum deno_part {
    DENO_PART_BYTES,
    DENO_PART_STRING,
    DENO_PART_NUMBER,
    DENO_PART_BIGINT,
    DENO_PART_BOOLEAN
};

struct deno {
    enum deno_members members; /* the caller carries it from one entry to the next */
    struct buffer *out;        /* the output is appended here */
    bool had_non_json_type;    /* the value contained a type that JSON lacks */
    uint32_t key_form;         /* of a converted key; see formats/key_form.h */
    const char *reason;        /* static error message if the conversion fails */
    void (*yield)(void);       /* optional; called before each nested value */
};

/* Adds the key part that has been written from deno->out's offset `start` to the key's form. */
static inline void deno_end_part(struct deno *deno, enum deno_part type, size_t start) {
    size_t size = deno->out->size - start;
    struct slice part = size > 0 ? slice_make(deno->out->data + start, size) : slice_of("");
    deno->key_form = key_form_add_part(deno->key_form, (uint8_t)type, part);
}

/* Converts an array of key parts. *is_typed says that the parts, and thus the value, are objects
 * with a type field. */
bool deno_key_of_json(struct deno *deno, struct slice parts, bool *is_typed);
/* Converts a typed value such as {"type": "string", "value": "x"}. */
bool deno_value_of_json(struct deno *deno, struct slice typed);

/* These convert the columns k and v. `encoding` is the column v_encoding. */
bool deno_key_of_row(struct deno *deno, struct slice packed);
bool deno_value_of_row(struct deno *deno, struct slice value, int64_t encoding);
