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

enum { INDEX_BYTES_PER_BLOCK = 15 }; /* memory per block, with typical keys */

struct block_group;

/* A zeroed struct means that the file has no index. */
struct block_index {
    int fd;
    uint64_t n;
    uint64_t n_groups;
    struct block_group *groups;
    struct buffer keys; /* the first key of each group */
    size_t common;      /* length of the prefix that all keys of the file share */
    uint64_t *heads;    /* the head of each key in `keys` */
    const uint8_t *map; /* of the file; NULL: it could not be mapped */
    size_t map_size;
    struct cached_file cached; /* covers `fd` and `map` */
};

/* `first` and `last` are the file's first and last keys. The file is immutable, so it is harmless
 * that closing a second descriptor releases its POSIX locks. */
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

/* The candidates for the last block that starts at or before a key. Usually low == high. */
struct block_range {
    uint64_t low;
    uint64_t high;
};

/* The key must lie between the file's first and last keys. */
struct block_search {
    const struct block_index *index;
    struct slice key;
    struct block_range found;
};

enum { BLOCK_SEARCHES_MAX = HEAD_SEARCHES_MAX };
/* Interleaves the searches so that their cache misses overlap. */
void block_index_find(struct block_search *searches, unsigned n);
/* Loads the headers of the blocks that were found into the CPU cache. */
void block_index_prefetch_pages(const struct block_search *searches, unsigned n, bool may_wait);
/* Asks the kernel to read `n_pages` ahead, starting at a block. Automatic read-ahead is off. */
void block_index_read_ahead(const struct block_index *index, uint64_t number, unsigned n_pages);

enum block_read { BLOCK_READ, BLOCK_WOULD_WAIT, BLOCK_NEEDS_SQLITE };
enum { BLOCK_PAGE_SIZE = 4096 };
/* Reads a block. *block points into `page` or the file's mapping. BLOCK_NEEDS_SQLITE means that the
 * block must be read through SQLite. */
enum block_read block_index_read(struct block_index *index, uint64_t number, bool may_wait,
                                 uint8_t page[BLOCK_PAGE_SIZE], struct slice *block);
/* Like block_index_read(), but returns false unless the mapping can be used. */
bool block_index_mapped(const struct block_index *index, uint64_t number, bool may_wait,
                        struct slice *block);
