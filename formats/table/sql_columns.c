#include "formats/table/sql_columns.h"

/* Each statement copies the names, so longer ones are truncated. PostgreSQL keeps only 63 bytes. */
enum { NAME_BYTES_MAX = 256 };

const char *sql_doubt_text(enum sql_doubt doubt) {
    static const char *const texts[] = {
        [SQL_DOUBT_NONE] = "",
        [SQL_DOUBT_PARENT] = "the dump lacks the columns of a parent (INHERITS) of the table",
        [SQL_DOUBT_LIMIT] = "the dump defines too many tables, parents or columns",
        [SQL_DOUBT_HISTORY] = "it depends on how the table's parents or partitions were created",
        [SQL_DOUBT_CASE] = "the dump defines two tables whose names differ only in case"};
    return texts[doubt];
}

bool sql_columns_add(struct sql_columns *columns, struct slice name, bool is_bytea) {
    if (columns->names.count == ROW_CELLS_MAX) {
        return false;
    }
    columns->bytea |= (uint32_t)is_bytea << columns->names.count;
    name.size = name.size < NAME_BYTES_MAX ? name.size : NAME_BYTES_MAX;
    buffer_append_slice(&columns->names.text, name);
    return row_end_cell(&columns->names, false);
}

void sql_columns_free(struct sql_columns *columns) {
    row_free(&columns->names);
    *columns = (struct sql_columns){.is_defined = false};
}

/* Returns the number of columns if none has the name. */
static size_t position_of(const struct sql_columns *columns, struct slice name) {
    size_t i = 0;
    while (i < columns->names.count && !slice_equal(row_cell(&columns->names, i), name)) {
        i++;
    }
    return i;
}

/* --- inheritance ------------------------------------------------------------------------------ */

static enum sql_doubt first_doubt(enum sql_doubt a, enum sql_doubt b) {
    return a != SQL_DOUBT_NONE ? a : b;
}

/* A column that is added to a parent follows the own columns of its existing children. A parent is
 * assumed to have been created with its first column, its key and its value. */
static bool may_have_later_columns(const struct sql_columns *columns) {
    for (size_t i = 1; i < columns->names.count; i++) {
        struct slice name = row_cell(&columns->names, i);
        if (!slice_equal_nocase(name, "key") && !slice_equal_nocase(name, "value")) {
            return true;
        }
    }
    return false;
}

static void merge(struct sql_columns *columns, const struct sql_columns *more) {
    enum sql_doubt disorder = first_doubt(columns->gap, more->disorder);
    if (may_have_later_columns(columns)) {
        disorder = first_doubt(disorder, SQL_DOUBT_HISTORY);
    }
    for (size_t i = 0; i < more->names.count; i++) {
        struct slice name = row_cell(&more->names, i);
        if (position_of(columns, name) < columns->names.count) {
            continue;
        }
        columns->disorder = first_doubt(columns->disorder, disorder);
        if (!sql_columns_add(columns, name, (more->bytea >> i & 1) != 0)) {
            columns->gap = SQL_DOUBT_LIMIT;
        }
    }
    columns->gap = first_doubt(columns->gap, more->gap);
}

void sql_columns_inherit(struct sql_columns *columns, const struct sql_columns *parent) {
    merge(columns, parent);
    if (!parent->is_defined) {
        columns->gap = first_doubt(columns->gap, SQL_DOUBT_PARENT);
    }
}

static bool has_order_of(const struct sql_columns *columns, const struct sql_columns *own) {
    size_t previous = 0;
    for (size_t i = 0; i < own->names.count; i++) {
        size_t position = position_of(columns, row_cell(&own->names, i));
        if (position < previous) {
            return false;
        }
        previous = position;
    }
    return true;
}

/* pg_dump lists a table's own columns in the order of their values, even if ALTER TABLE ... INHERIT
 * gave the table a parent with another order. In any other file, such a list may mean either. */
void sql_columns_add_own(struct sql_columns *columns, const struct sql_columns *own,
                         bool is_pg_dump) {
    merge(columns, own);
    if (!own->is_defined) {
        columns->gap = first_doubt(columns->gap, SQL_DOUBT_LIMIT);
    }
    bool agrees = has_order_of(columns, own);
    if (own->names.count == columns->names.count &&
        (is_pg_dump || (agrees && columns->gap == SQL_DOUBT_NONE))) {
        row_copy(&columns->names, &own->names);
        columns->bytea = own->bytea;
        columns->disorder = SQL_DOUBT_NONE;
    } else if (!agrees) {
        columns->disorder = first_doubt(columns->disorder, SQL_DOUBT_HISTORY);
    }
}

/* --- statements ------------------------------------------------------------------------------- */

struct sql_cells sql_columns_describe_list(const struct sql_columns *table,
                                           const struct row *names) {
    struct sql_cells cells = {.type_doubt = table->gap};
    for (size_t i = 0; i < names->count; i++) {
        size_t position = position_of(table, row_cell(names, i));
        if (position < table->names.count) {
            cells.bytea |= (table->bytea >> position & 1) << i;
        } else if (table->gap != SQL_DOUBT_NONE) {
            cells.untyped |= UINT32_C(1) << i;
        }
    }
    return cells;
}

struct sql_cells sql_columns_describe_default(const struct sql_columns *table, struct row *names) {
    enum sql_doubt doubt = first_doubt(table->disorder, table->gap);
    struct sql_cells cells = {.type_doubt = doubt, .order_doubt = doubt};
    if (table->disorder == SQL_DOUBT_NONE) {
        row_copy(names, &table->names);
        cells.bytea = table->bytea;
        cells.n_ordered = names->count;
    }
    if (doubt != SQL_DOUBT_NONE) {
        cells.untyped = (uint32_t)(UINT64_MAX << cells.n_ordered);
    }
    return cells;
}
