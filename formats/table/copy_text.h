/* Parses the text format of PostgreSQL's COPY: tabs between columns, \N for NULL, and backslash
 * escapes. */
#pragma once

#include "formats/table/row.h"

/* Parses the first row. *used is its size, including the line ending. Returns ROW_NONE for the end
 * marker \. of the table. */
enum row_status copy_text_read(struct slice text, bool is_whole, struct row *row, size_t *used);
