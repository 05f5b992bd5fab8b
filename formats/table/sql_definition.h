/* Reads the statements of an SQL dump that define tables. */
#pragma once

#include "base/key_set.h"
#include "formats/table/sql_catalog.h"

enum sql_definition { SQL_CREATE_TABLE, SQL_ALTER_TABLE, SQL_CREATE_UNIQUE_INDEX };

/* Reads the rest of a complete statement. Adds the columns and parents of any table to `catalog`,
 * and the unique columns of the table `wanted` to `key_parts` (see sql_unique.h). Syntax that it
 * does not understand is not an error, because most definitions do not affect the import. */
void sql_definition_read(struct sql_text text, enum sql_definition kind, const char *wanted,
                         struct sql_catalog *catalog, struct key_set *key_parts);
