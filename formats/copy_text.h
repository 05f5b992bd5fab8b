/* Rows as PostgreSQL's COPY writes them in its text form: a tab between columns, \N for NULL, and
 * backslashes before what would be misread. Pure. */
#pragma once

#include "formats/row.h"

/* The row at the beginning; *used: its bytes, line's end included. ROW_NONE: \. ends the table. */
enum row_status copy_text_read(struct slice text, bool is_whole, struct row *row, size_t *used);
