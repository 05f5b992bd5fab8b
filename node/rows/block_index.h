/* Where the blocks of a file of rows stand in it, in memory: so a row is found with a look at one
 * page, which may be read past SQLite, and without waiting where the kernel has it.
 *
 * Pages are those of SQLite's file format (sqlite.org/fileformat2.html): leaves of the table
 * `blocks` hold a block or a few each, by their numbers. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "node/rows/database.h"

enum { BLOCK_INDEX_BYTES = 13 }; /* of memory, for a block */

/* Zeroed: there is none. */
struct block_index {
    int fd;
    uint64_t n;
    size_t common;       /* all keys begin with as many bytes ... */
    struct buffer start; /* ... which are these */
    uint64_t *heads;     /* the next bytes of each block's first key, as a number */
    uint32_t *pages;
    uint8_t *seen;      /* when the kernel had each page, a few seconds as a number */
    const uint8_t *map; /* of the file; NULL: it could not be mapped */
    size_t map_size;
};

/* `first` and `last` are keys of the file, which nobody changes: closing another descriptor of it
 * takes no lock away that anybody needs. */
enum error_code block_index_open(struct block_index *index, const struct database *file,
                                 uint64_t n_blocks, struct slice first, struct slice last,
                                 struct error *error);
void block_index_close(struct block_index *index);

/* The last block that begins at or before the key; 0: none does. False when only the whole keys
 * would tell. */
bool block_index_find(const struct block_index *index, struct slice key, uint64_t *number);

enum block_read { BLOCK_READ, BLOCK_WOULD_WAIT, BLOCK_ELSEWHERE };
enum { BLOCK_PAGE = 4096 };
/* Reads the page of a block; *block points into it, or into the file's memory. BLOCK_ELSEWHERE: ask
 * SQLite. */
enum block_read block_index_read(struct block_index *index, uint64_t number, bool may_wait,
                                 uint8_t page[BLOCK_PAGE], struct slice *block);
