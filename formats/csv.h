/* Rows of CSV, RFC 4180: cells that hold a separator, a quote or a line's end stand in quotes.
 * Pure. */
#pragma once

#include "formats/row.h"

/* The separator that the first row shows: a comma, semicolon, tab or |. 0: none, or several could
 * be meant. */
char csv_separator(struct slice text);

/* The row at the beginning; *used: its bytes, line's end included. */
enum row_status csv_read(struct slice text, bool is_whole, char separator, struct row *row,
                         size_t *used);

/* Appends a cell, in quotes whatever it holds: so it is read as the text that it is. */
void csv_write(struct buffer *out, struct slice cell);
