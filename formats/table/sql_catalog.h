/* The tables that an SQL dump has defined so far: their columns, and which of them descend from
 * the wanted table. A dump may define the tables of all schemas before the rows of any.
 *
 * The catalog's memory is bounded. It records what it had to omit, so that a lookup reports a doubt
 * instead of a wrong answer. No lookup follows parents, so their depth and cycles cost nothing. */
#pragma once

#include "base/hash_table.h"
#include "formats/table/sql_columns.h"
#include "formats/table/sql_name.h"

/* How a table is related to a parent, or to the wanted table. */
enum sql_relation { SQL_UNRELATED, SQL_CHILD, SQL_PARTITION, SQL_RELATION_UNKNOWN };

/* A zeroed struct is empty. */
struct sql_catalog {
    struct hash_table tables;
    uint64_t seed;
    size_t size_bytes;
    const struct sql_table *latest_wanted; /* the last table of that name that was defined */
    bool has_descendants;                  /* A wanted table has a child or a partition. */
    bool has_reordered_partition;          /* One of them may order its columns differently. */
    bool lacks_definitions, lacks_links, lacks_wanted; /* These did not fit. */
};

/* Stores a copy of all columns of a table, and replaces any earlier definition. */
void sql_catalog_define(struct sql_catalog *catalog, const struct sql_name *name,
                        const struct sql_columns *columns);
/* Makes a table a child or a partition. The tables need not be defined, and the links of a
 * hierarchy may arrive in any order. */
void sql_catalog_link(struct sql_catalog *catalog, const struct sql_name *parent,
                      const struct sql_name *child, enum sql_relation relation);
/* Records that links of unknown tables were left out. */
void sql_catalog_omit_links(struct sql_catalog *catalog);
/* Links a partition that was defined on its own, and so has its own order of columns. */
void sql_catalog_attach(struct sql_catalog *catalog, const struct sql_name *parent,
                        const struct sql_name *partition);

/* These copy a table's columns into a zeroed struct, which the caller frees. The second is for the
 * rows of a wanted table. CREATE TABLE may have qualified the name in another way, so it defaults
 * to the latest definition of any table of that name. */
void sql_catalog_find(const struct sql_catalog *catalog, const struct sql_name *name,
                      struct sql_columns *columns);
void sql_catalog_find_wanted(const struct sql_catalog *catalog, const struct sql_name *name,
                             struct sql_columns *columns);
/* Tells whether a table descends from a wanted table, at any depth. */
enum sql_relation sql_catalog_find_relation(const struct sql_catalog *catalog,
                                            const struct sql_name *name);
void sql_catalog_free(struct sql_catalog *catalog);
