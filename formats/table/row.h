/* A table row, as the CSV, COPY and SQL parsers return it. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"

enum { ROW_CELLS_MAX = 32 };

/* A zeroed struct is empty. */
struct row {
    struct buffer text; /* all cells, concatenated */
    size_t ends[ROW_CELLS_MAX];
    bool is_null[ROW_CELLS_MAX];
    bool is_quoted[ROW_CELLS_MAX]; /* CSV: leading and trailing spaces are significant */
    size_t count;
    const char *reason; /* static error message for ROW_BAD */
};

enum row_status {
    ROW_OK,
    ROW_INCOMPLETE, /* the text ends within the row */
    ROW_BAD,
    ROW_NONE /* what was read holds no row */
};

void row_clear(struct row *row);
/* Ends the cell whose text was appended to row->text. Returns false if there are too many. */
bool row_end_cell(struct row *row, bool is_null);
void row_copy(struct row *to, const struct row *from);
/* Returns an empty slice if `i` is past the last cell. */
struct slice row_cell(const struct row *row, size_t i);
void row_free(struct row *row);
