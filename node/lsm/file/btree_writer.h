/* Writes an SQLite database whose rows come in their order, table by table: each b-tree is built
 * from its leaves up (sqlite.org/fileformat2.html). SQLite has no such way to load a table, and
 * INSERT copies each row four times on its way to the kernel.
 *
 * There is no journal: until the file is synced nobody knows it, and a crash leaves one that is
 * removed. */
#pragma once

#include "node/lsm/file/page_writer.h"

/* An INTEGER PRIMARY KEY is the row's id, and NULL among its columns. */
struct column {
    enum { COLUMN_NULL, COLUMN_INTEGER, COLUMN_BLOB, COLUMN_TEXT } kind;
    uint32_t integer;
    struct slice bytes;
};

/* A page of a b-tree that is being filled. */
struct tree_page {
    uint8_t kind;
    unsigned head_at;
    unsigned n_cells;
    unsigned cells_at;
    unsigned last_size; /* of the cell there */
    uint8_t bytes[PAGE_BYTES];
};

struct btree_writer {
    struct page_writer pages;
    struct tree_page schema;
    struct tree_page page;
    uint64_t last_id;
    struct buffer dividers; /* the cells for the level above, each behind its size */
};

/* Creates the file, or overwrites it. On error there is no file. */
enum error_code btree_writer_begin(struct btree_writer *writer, const char *path,
                                   struct error *error);
/* Switches to SMALL_PAGE_BYTES. Must be called before the first row is added. */
void btree_writer_use_small_pages(struct btree_writer *writer);
/* Returns the space per row of a table with ids and regular pages whose rows are like this one. */
size_t table_row_space(uint64_t id, const struct column *columns, unsigned n);
/* Ids ascend, and have less than 56 bits. Errors show in page_writer_check(), and at the end. */
void btree_writer_add(struct btree_writer *writer, uint64_t id, const struct column *columns,
                      unsigned n);
/* For a table WITHOUT ROWID, which must get a row. Its key comes first, and ascends. */
void btree_writer_add_keyed(struct btree_writer *writer, const struct column *columns, unsigned n);
/* The rows since the last call are a table. `definition` follows its name in CREATE TABLE. */
void btree_writer_end_table(struct btree_writer *writer, const char *name, const char *definition);
/* The file is synced, its name is not. On error there is no file. */
enum error_code btree_writer_end(struct btree_writer *writer, uint64_t *bytes, struct error *error);
void btree_writer_abandon(struct btree_writer *writer);
