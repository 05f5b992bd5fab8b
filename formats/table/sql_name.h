/* The name of a table in an SQL dump, with everything that the dump says about its place. */
#pragma once

#include "formats/table/sql_text.h"

struct sql_name {
    struct buffer database; /* DATABASE, SCHEMA or DATABASE.SCHEMA */
    size_t last_part;       /* the offset of the last of these parts */
    size_t before_path;     /* the size without a schema from search_path; 0 if none is used */
    struct buffer table;
    bool is_quoted;
    bool is_wanted; /* It matches the name that the user has requested. */
};

/* Reads a name into a zeroed struct, which the caller frees even after an error. `wanted` is NAME,
 * DATABASE.NAME, SCHEMA.NAME or DATABASE.SCHEMA.NAME. */
enum row_status sql_name_parse(struct sql_text *text, const char *wanted, struct sql_name *name);
void sql_name_free(struct sql_name *name);
