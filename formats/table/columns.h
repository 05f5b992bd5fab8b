/* Identifies the columns of a table by name.
 *
 * `key` and `value` are required, and `ttl_ms` is optional. Keyv's tables call the key `id` and may
 * have a namespace column. Other columns are ignored, unless one looks like an expiry time. Such a
 * column is rejected, because its unit is unknown and ignoring it would make expiring keys
 * permanent. */
#pragma once

#include <stdint.h>

#include "base/key_set.h"
#include "formats/table/row.h"

enum column {
    COLUMN_KEY,
    COLUMN_VALUE,
    COLUMN_TTL,
    COLUMN_NAMESPACE,   /* Keyv */
    COLUMN_EXPIRES,     /* Keyv; duplicates the expiry time inside the value */
    COLUMN_ENCODING,    /* Deno KV, whose key and value columns are k and v */
    COLUMN_DENO_EXPIRY, /* Deno KV's expiry time */
    COLUMNS
};

enum { COLUMNS_ERROR_SIZE = 256 };

/* A zeroed struct is empty. */
struct columns {
    size_t positions[COLUMNS]; /* column positions; ROW_CELLS_MAX if absent */
    size_t ignored_namespace;  /* the position of that column in a table that is not Keyv's */
    uint32_t skipped;          /* a bit for each skipped position that may be part of a key */
    size_t width;              /* number of columns up to the last named one */
    int64_t ttl_unit_ms;
    struct key_set others; /* names of columns that are left out */
    struct buffer ttl;     /* the name of the TTL column, unless it is ttl_ms */
};

/* Counts the columns without the trailing blank ones that spreadsheets write. */
size_t columns_width(const struct row *row);
/* Returns the position of the named column, or ROW_CELLS_MAX if there is none. */
size_t columns_position_of(const struct row *row, const char *name);
/* Whether the row is certainly a header. */
bool columns_is_header_row(const struct row *row);
/* Whether the row contains the name of the key or value column, possibly by coincidence. */
bool columns_may_be_header_row(const struct row *row);
/* Uses the first column as the key and the second as the value. */
void columns_use_default_order(struct columns *columns, size_t width);
/* Reads a header row. Returns false and fills `reason` if it is rejected. */
bool columns_parse_header(struct columns *columns, const struct row *row,
                          char reason[COLUMNS_ERROR_SIZE]);
void columns_free(struct columns *columns);
