/* Bulk-loads an SQLite database from sorted rows, one table at a time, by building each B-tree from
 * its leaves up (sqlite.org/fileformat2.html). SQLite has no bulk loader, and INSERT copies each
 * row four times before it reaches the kernel.
 *
 * No journal is needed: nothing refers to the file until it is synced, and a file left by a crash
 * is removed. */
#pragma once

#include "node/lsm/file/page_writer.h"

/* An INTEGER PRIMARY KEY is stored as the row ID, and its column is NULL. */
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
    unsigned last_size; /* size of the cell at `cells_at` */
    uint8_t bytes[PAGE_BYTES];
};

struct btree_writer {
    struct page_writer pages;
    struct tree_page schema;
    struct tree_page page;
    uint64_t last_id;
    struct buffer dividers; /* length-prefixed cells for the parent level */
};

/* Creates or overwrites the file. An error leaves no file. */
enum error_code btree_writer_begin(struct btree_writer *writer, const char *path,
                                   struct error *error);
/* Switches to SMALL_PAGE_BYTES. Must be called before the first row is added. */
void btree_writer_use_small_pages(struct btree_writer *writer);
/* Returns the space per row of a table with ids and regular pages whose rows are like this one. */
size_t table_row_space(uint64_t id, const struct column *columns, unsigned n);
/* IDs must ascend and fit in 56 bits. page_writer_check() and btree_writer_end() report errors. */
void btree_writer_add(struct btree_writer *writer, uint64_t id, const struct column *columns,
                      unsigned n);
/* Adds a row to a WITHOUT ROWID table, which must not stay empty. The first column is the key, and
 * keys must ascend. */
void btree_writer_add_keyed(struct btree_writer *writer, const struct column *columns, unsigned n);
/* Makes a table of the rows added since the last call. `definition` follows the name in CREATE
 * TABLE. */
void btree_writer_end_table(struct btree_writer *writer, const char *name, const char *definition);
/* Syncs the file, but not its directory. An error removes the file. */
enum error_code btree_writer_end(struct btree_writer *writer, uint64_t *bytes, struct error *error);
void btree_writer_abandon(struct btree_writer *writer);
