/* Reads the rows of one table from an SQL dump of `sqlite3 FILE .dump`, pg_dump, mysqldump or a
 * similar tool. It understands INSERT, REPLACE and COPY, and skips other statements and tables. A
 * statement that would change rows that were already returned is rejected. */
#pragma once

#include "base/key_set.h"
#include "formats/table/sql_catalog.h"
#include "formats/table/sql_text.h"

enum sql_state { SQL_STATEMENTS, SQL_VALUES, SQL_COPY, SQL_COPY_SKIPPED_TABLE };

/* Starts as {.table = name}, which may be DATABASE.NAME, SCHEMA.NAME or DATABASE.SCHEMA.NAME. */
struct sql_dump {
    const char *table;
    struct sql_dialect dialect;
    enum sql_state state;
    bool found;               /* the table has been seen */
    bool has_rows;            /* it has been seen with a row */
    struct buffer database;   /* the database of that row */
    struct buffer spelling;   /* its name at that point */
    bool is_quoted;           /* that name was in quotes */
    bool starts_statement;    /* a new statement begins, which may have other columns */
    struct sql_cells cells;   /* of the rows of the current statement */
    struct key_set others;    /* the first tables whose rows were skipped */
    struct key_set key_parts; /* the columns that identify a row; see sql_unique.h */
    struct sql_catalog catalog;
};

/* The kind of row that sql_dump_read() returned. */
enum sql_row_kind {
    SQL_DATA_ROW,
    SQL_STATEMENT_COLUMNS,   /* the column names of the current statement */
    SQL_CREATE_TABLE_COLUMNS /* the column names from CREATE TABLE */
};

/* Whether a text begins like such a dump. */
bool is_sql_dump(struct slice text);

/* Consumes *used bytes at the start of `text`. Returns ROW_OK for a data row or column names, and
 * ROW_NONE if it skipped something else. Call it repeatedly until the text is consumed. */
enum row_status sql_dump_read(struct sql_dump *dump, struct slice text, bool is_whole,
                              struct row *row, enum sql_row_kind *names, size_t *used);
void sql_dump_free(struct sql_dump *dump);
