/* Values in an SQL dump: strings, numbers, NULL, hexadecimal bytes, and the function calls that
 * sqlite3 writes for strings with control characters. Pure. */
#pragma once

#include <stdint.h>

#include "formats/table/sql_text.h"

/* Reads one value of a VALUES list and appends it to the row as a cell. */
enum row_status sql_parse_value(struct sql_text *text, struct row *row);

/* Decodes PostgreSQL's bytea format in the cells whose bit is set in `cells`. */
enum row_status sql_decode_bytea(struct sql_text *text, struct row *row, uint32_t cells);
/* Whether a cell has the form of a bytea in hex format. */
bool sql_is_hex_bytea(struct slice cell);
