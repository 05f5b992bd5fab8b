/* The in-memory index from keys to the blocks of an SSTable. With it, a lookup reads one page
 * and bypasses SQLite.
 *
 * The index keeps the first key of each group of blocks, and only the head (key_prefix.h) of
 * each block's first key. The pages are leaves of the table `blocks`
 * (sqlite.org/fileformat2.html). One thread uses an index at a time. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "node/lsm/file/database.h"
#include "node/lsm/file/file_cache.h"
#include "node/lsm/row/head_search.h"

enum { BLOCK_INDEX_BYTES = 15 }; /* of memory for a block, with keys of common size */

struct block_group;

/* Zeroed: there is none. */
struct block_index {
    int fd;
    uint64_t n;
    uint64_t n_groups;
    struct block_group *groups;
    struct buffer keys; /* the first of each group */
    size_t common;      /* all keys of the file begin with as many same bytes ... */
    uint64_t *heads;    /* ... and these go on so */
    const uint8_t *map; /* of the file; NULL: it could not be mapped */
    size_t map_size;
    struct cached_file cached; /* covers `fd` and `map` */
};

/* `first` and `last` are keys of the file, which nobody changes: closing another descriptor of it
 * takes no lock away that anybody needs. */
enum error_code block_index_open(struct block_index *index, const struct database *file,
                                 uint64_t n_blocks, struct slice first, struct slice last,
                                 struct error *error);
void block_index_close(struct block_index *index);
/* Lets the cache close and unmap the file. The index must not move afterwards. */
void block_index_use_cache(struct block_index *index, struct file_cache *cache);
/* Pins index->cached, which all functions that access pages require. Returns false if there is no
 * index, or if the file is closed and either `may_wait` is false or it cannot be reopened. */
bool block_index_pin(struct block_index *index, const char *path, bool may_wait);
uint64_t block_index_memory(const struct block_index *index);

/* The last block that begins at or before a key is one of these; mostly they are the same. */
struct block_range {
    uint64_t low;
    uint64_t high;
};

/* For a key from `first` to `last`. */
struct block_search {
    const struct block_index *index;
    struct slice key;
    struct block_range found;
};

enum { BLOCK_SEARCHES_MAX = HEAD_SEARCHES_MAX };
/* They go step by step side by side, so that their waits for the memory overlap. */
void block_index_find(struct block_search *searches, unsigned n);
/* Has the heads of the blocks brought near that were found. */
void block_index_fetch_pages(const struct block_search *searches, unsigned n, bool may_wait);
/* Has the kernel begin to read so many pages, from that of a block on. By itself it reads no more
 * than is looked at. */
void block_index_read_ahead(const struct block_index *index, uint64_t number, unsigned n_pages);

enum block_read { BLOCK_READ, BLOCK_WOULD_WAIT, BLOCK_ELSEWHERE };
enum { BLOCK_PAGE = 4096 };
/* Reads the page of a block; *block points into it, or into the file's memory. BLOCK_ELSEWHERE: ask
 * SQLite. */
enum block_read block_index_read(struct block_index *index, uint64_t number, bool may_wait,
                                 uint8_t page[BLOCK_PAGE], struct slice *block);
/* The same where it can be had from the file's memory. */
bool block_index_mapped(const struct block_index *index, uint64_t number, bool may_wait,
                        struct slice *block);
