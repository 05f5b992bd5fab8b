/* What the columns of a table are, by their names. Pure.
 *
 * key and value are needed, ttl_ms may be there. Keyv's own tables call the key id, and may have
 * its namespace beside it. Others are left out, but for one that looks like an expiry: it is
 * refused, since nobody knows its unit, and keys that should end would live for ever. */
#pragma once

#include <stdint.h>

#include "formats/key_set.h"
#include "formats/row.h"

enum column {
    COLUMN_KEY,
    COLUMN_VALUE,
    COLUMN_TTL,
    COLUMN_NAMESPACE, /* of Keyv, ... */
    COLUMN_EXPIRES,   /* ... whose values say the same */
    COLUMN_ENCODING,  /* of Deno KV, whose key and value are k and v, ... */
    COLUMN_ENDS,      /* ... and the moment at which they expire */
    COLUMNS
};

enum { COLUMNS_REASON = 256 };

/* A zeroed struct is empty. */
struct columns {
    size_t places[COLUMNS]; /* ROW_CELLS: there is none */
    size_t width;           /* up to the last one that has a name */
    int64_t ttl_unit_ms;
    struct key_set others; /* names of columns that are left out */
    struct buffer ttl;     /* what ttl_ms is called here, if it is called otherwise */
};

/* Columns up to the last one that is not blank: spreadsheets write more. */
size_t columns_width(const struct row *row);
/* The column of this name; ROW_CELLS: there is none. */
size_t columns_place_of(const struct row *row, const char *name);
/* Whether a row can only be the names of columns. */
bool columns_are_names(const struct row *row);
/* Whether a row has a name of one of both, which may be chance. */
bool columns_may_be_names(const struct row *row);
/* Key and value, in this order. */
void columns_take_order(struct columns *columns, size_t width);
/* False: they are refused, for this reason. */
bool columns_take_names(struct columns *columns, const struct row *row,
                        char reason[COLUMNS_REASON]);
void columns_free(struct columns *columns);
