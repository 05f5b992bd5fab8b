/* Reads keys and values from a table in CSV, PostgreSQL's COPY format or an SQL dump.
 *
 * The columns are key and value, in this order unless a header names them
 * (formats/table/columns.h). Ambiguous input, such as a title above the table, is rejected. */
#pragma once

#include <stdint.h>

#include "formats/input/window.h"
#include "formats/table/columns.h"
#include "formats/table/sql_dump.h"

enum table_format { TABLE_NONE, TABLE_CSV, TABLE_COPY, TABLE_SQL };

/* Starts as {.form = form, .sql = {.table = name}}. */
struct table {
    enum table_format format;
    bool is_detected; /* the form was guessed from the content */
    char separator;   /* of CSV; 0: not known yet */
    struct sql_dump sql;
    struct row row;
    size_t used; /* size of the row that was returned last */
    bool has_begun;
    bool has_column_names; /* the column names are known */
    bool replaces; /* the rows will replace a project's keys, so a missing row deletes a key */
    struct columns columns;
    struct buffer key; /* holds a key that was assembled from parts */
    struct buffer value;
    uint32_t key_form;       /* of the row's key; see formats/key_form.h */
    bool is_form_uncertain;  /* as in struct entry */
    uint32_t skipped_form;   /* as in struct entry */
    int64_t expires_ms;      /* the row's expiry as a Unix time, or 0 if not given */
    bool had_non_json_value; /* the row's value contained a type that JSON lacks */
};

/* Guesses the format from the start of the input. Returns TABLE_CSV or TABLE_COPY only if the first
 * row is unambiguous: a header, or a row with a Keyv value. */
enum table_format table_detect(struct slice text, bool is_whole);

/* Reads the next row, which is valid until the next call. *found is false at the end. *ttl_ms is 0
 * if the key does not expire. */
enum error_code table_next(struct table *table, struct window *window, struct slice *key,
                           struct slice *value, int64_t *ttl_ms, bool *found, struct error *error);
/* Whether a dump has declared a key that consists of the column `key` and a skipped column. */
bool table_skips_part_of_key(const struct table *table);
void table_free(struct table *table);
