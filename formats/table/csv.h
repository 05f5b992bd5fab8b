/* Reads and writes CSV (RFC 4180). Cells that contain a separator, quote or newline are quoted. */
#pragma once

#include "formats/table/row.h"

/* Detects the separator from the first row: a comma, semicolon, tab or |. Returns 0 if there is
 * none or it is ambiguous. */
char csv_separator(struct slice text);

/* Parses the first row. *used is its size, including the line ending. */
enum row_status csv_read(struct slice text, bool is_whole, char separator, struct row *row,
                         size_t *used);

/* Spreadsheets evaluate a cell such as =1+2 even if it is quoted. Export puts an apostrophe before
 * it and appends a marker to the row's ttl_ms cell:
 *
 *     "sum","'=1+2",5000 escaped
 *
 * Import removes apostrophes only in marked rows, so files from other sources keep theirs. The
 * marker is not a column of its own, because that would change every export for the programs that
 * read it, and earlier releases would ignore the column and store the apostrophe. They refuse a
 * marked row. */
#define CSV_ESCAPE_MARKER "escaped"

bool csv_is_formula(struct slice cell);
/* Appends a quoted cell. */
void csv_write(struct buffer *out, struct slice cell, bool is_row_escaped);
/* Removes the marker from a ttl_ms cell and returns whether it was present. */
bool csv_take_escape_marker(struct slice *ttl);
/* Returns the original text of a cell in a marked row. */
struct slice csv_unescape(struct slice cell);
