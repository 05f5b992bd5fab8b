/* The columns of a table in an SQL dump, including those that it inherits in PostgreSQL. Pure.
 *
 * A new table gets the columns of its parents and then its own, and columns of the same name are
 * merged. ALTER TABLE can lead to another order, which pg_dump --inserts uses for the values, but
 * does not state. The order therefore counts as unknown unless the definitions settle it. */
#pragma once

#include <stdint.h>

#include "formats/table/row.h"

/* Why a dump does not determine something about a table's columns. */
enum sql_doubt {
    SQL_DOUBT_NONE,
    SQL_DOUBT_PARENT,
    SQL_DOUBT_LIMIT,
    SQL_DOUBT_HISTORY,
    SQL_DOUBT_CASE
};

/* Returns a clause that follows "because". */
const char *sql_doubt_text(enum sql_doubt doubt);

/* A zeroed struct describes a table that the dump does not define. */
struct sql_columns {
    bool is_defined;
    struct row names;
    uint32_t bytea;          /* a bit for each of `names` that has the type bytea */
    enum sql_doubt gap;      /* why the table may have more columns than `names` */
    enum sql_doubt disorder; /* why `names` may not be its first columns, in this order */
};

/* Appends a column. Returns false if there are too many. */
bool sql_columns_add(struct sql_columns *columns, struct slice name, bool is_bytea);
/* Merges the columns of the table's next parent. */
void sql_columns_inherit(struct sql_columns *columns, const struct sql_columns *parent);
/* Merges the columns that the table's own definition lists, after those of all parents. */
void sql_columns_add_own(struct sql_columns *columns, const struct sql_columns *own,
                         bool is_pg_dump);
/* Leaves a zeroed struct. */
void sql_columns_free(struct sql_columns *columns);

/* What is known about the cells of one statement's rows. A zeroed struct has no doubts. */
struct sql_cells {
    uint32_t bytea;   /* a bit for each cell that is a bytea */
    uint32_t untyped; /* a bit for each that may be one, because of `type_doubt` */
    enum sql_doubt type_doubt;
    /* With an `order_doubt`, the columns of a row with more than `n_ordered` cells are unknown. */
    size_t n_ordered;
    enum sql_doubt order_doubt;
};

/* Describes a statement that lists the columns `names`. */
struct sql_cells sql_columns_describe_list(const struct sql_columns *table,
                                           const struct row *names);
/* Describes a statement that lists no columns. Stores their names, if known, in the empty row. */
struct sql_cells sql_columns_describe_default(const struct sql_columns *table, struct row *names);
