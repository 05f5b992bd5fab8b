/* Finds the columns that identify a row together with the column `key`, such as `tenant` in
 * PRIMARY KEY (tenant, key). Rows that differ in such a column are different keys of the source. */
#pragma once

#include "base/key_set.h"
#include "formats/table/sql_text.h"

/* Reads the rest of a complete statement, and adds such columns of each PRIMARY KEY and UNIQUE
 * constraint to `parts`. `is_index` means that the next list has the columns of a unique index. */
void sql_find_key_parts(struct sql_text text, bool is_index, struct key_set *parts);
