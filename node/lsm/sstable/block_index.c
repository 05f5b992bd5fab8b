#include "node/lsm/sstable/block_index.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/key_prefix.h"
#include "node/lsm/row/row.h"
#include "os/clock.h"
#include "os/files.h"

enum {
    PAGE_TYPE_INTERIOR = 5,
    PAGE_TYPE_LEAF = 13,
    LEAF_CELLS_OFFSET = 8,
    INTERIOR_CELLS_OFFSET = 12,
    DEPTH_MAX = 8
};
enum {
    RESIDENT_SECONDS_LOG2 = 3
}; /* a page is assumed to stay cached for up to 2^RESIDENT_SECONDS_LOG2 seconds */
enum { BLOCKS_PER_GROUP = 32, GROUPS_PER_SPAN = 16 }; /* blocks per group, and groups per span */
enum { HEAD_BYTES = 256 }; /* usually covers a block's header, tags and offsets */
enum { LOCAL_PAYLOAD_MAX = BLOCK_PAGE_SIZE - 35 }; /* a longer record needs overflow pages */

struct block_group {
    size_t key_at; /* offset in block_index.keys */
    uint32_t key_size;
    uint32_t common;
    uint64_t heads[BLOCKS_PER_GROUP];
    uint32_t pages[BLOCKS_PER_GROUP];
    uint8_t
        seen[BLOCKS_PER_GROUP]; /* the time_now() at which each page was seen in the page cache */
    uint8_t read_at;            /* in a span's first group: when the span was last read */
    uint8_t asked_at; /* in a span's first group: the time of the last query_resident_pages() */
};

static uint32_t *page_of(const struct block_index *index, uint64_t number) {
    return &index->groups[(number - 1) / BLOCKS_PER_GROUP].pages[(number - 1) % BLOCKS_PER_GROUP];
}

static uint8_t *seen_of(const struct block_index *index, uint64_t number) {
    return &index->groups[(number - 1) / BLOCKS_PER_GROUP].seen[(number - 1) % BLOCKS_PER_GROUP];
}

/* ---- SQLite's big-endian integers ---- */

static uint32_t get_u16(const uint8_t *at) {
    return (uint32_t)at[0] << 8 | at[1];
}

static uint32_t get_u32(const uint8_t *at) {
    return get_u16(at) << 16 | get_u16(at + 2);
}

/* Supports numbers below 2^63. Returns the position after it, or NULL if it overruns the page. */
static const uint8_t *get_varint(const uint8_t *at, const uint8_t *end, uint64_t *number) {
    *number = 0;
    for (unsigned i = 0; i < 9 && at != NULL && at < end; i++) {
        *number = *number << 7 | (*at & 127);
        if ((*at++ & 128) == 0) {
            return at;
        }
    }
    return NULL;
}

/* ---- building the index ---- */

static bool read_page(int fd, uint32_t number, uint8_t page[BLOCK_PAGE_SIZE]) {
    return number > 0 && pread(fd, page, BLOCK_PAGE_SIZE, (off_t)(number - 1) * BLOCK_PAGE_SIZE) ==
                             BLOCK_PAGE_SIZE;
}

/* Assigns `page` to all blocks up to `last` that have no page yet. */
static void assign_page_to_blocks(struct block_index *index, uint64_t *noted, uint64_t last,
                                  uint32_t page) {
    last = last < index->n ? last : index->n;
    while (*noted < last) {
        *page_of(index, ++*noted) = page;
    }
}

struct tree_walk {
    uint64_t noted;      /* number of blocks whose page is known */
    unsigned leaf_depth; /* the same for all leaves, so only the first is read; 0 if unknown */
};

/* Records the leaves under a page, whose block numbers are at most `last`. Returns false if the
 * page is invalid. */
static bool walk(struct block_index *index, uint32_t number, uint64_t last, unsigned depth,
                 struct tree_walk *tree) {
    uint8_t page[BLOCK_PAGE_SIZE];
    bool is_leaf = depth == tree->leaf_depth && number > 0;
    if (!is_leaf && (depth > DEPTH_MAX || !read_page(index->fd, number, page))) {
        return false;
    }
    if (is_leaf || page[0] == PAGE_TYPE_LEAF) {
        tree->leaf_depth = depth;
        assign_page_to_blocks(index, &tree->noted, last, number);
        return true;
    }
    unsigned n = get_u16(page + 3);
    if (page[0] != PAGE_TYPE_INTERIOR || INTERIOR_CELLS_OFFSET + 2 * (size_t)n > BLOCK_PAGE_SIZE) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        uint32_t at = get_u16(page + INTERIOR_CELLS_OFFSET + 2 * (size_t)i);
        uint64_t key;
        if (at + 4 > BLOCK_PAGE_SIZE ||
            get_varint(page + at + 4, page + BLOCK_PAGE_SIZE, &key) == NULL ||
            !walk(index, get_u32(page + at), key, depth + 1, tree)) {
            return false;
        }
    }
    return walk(index, get_u32(page + 8), last, depth + 1, tree);
}

/* Builds a group from the first keys of its blocks. `end` is an upper bound for its keys. */
static void fill_group(struct block_index *index, uint64_t at, struct slice first_keys,
                       struct slice end) {
    struct block_group *group = &index->groups[at];
    struct reader keys = reader_make(first_keys);
    struct slice first = reader_bytes(&keys);
    group->key_at = index->keys.size;
    group->key_size = (uint32_t)first.size;
    group->common = (uint32_t)key_common_prefix_size(first, end);
    buffer_append_slice(&index->keys, first);
    index->heads[at] = key_head(first, index->common);
    keys = reader_make(first_keys);
    for (unsigned i = 0; !reader_done(&keys); i++) {
        group->heads[i] = key_head(reader_bytes(&keys), group->common);
    }
}

static enum error_code read_heads(struct block_index *index, const struct database *file,
                                  struct slice last, struct error *error) {
    sqlite3_stmt *get = NULL;
    struct buffer first_keys = {0};
    uint64_t n = 0;
    int rc =
        sqlite3_prepare_v2(file->handle, "SELECT key FROM firsts ORDER BY key", -1, &get, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(get)) == SQLITE_ROW && n < index->n) {
        const void *bytes = sqlite3_column_blob(get, 0);
        struct slice key = slice_make(bytes, (size_t)sqlite3_column_bytes(get, 0));
        if (n > 0 && n % BLOCKS_PER_GROUP == 0) {
            fill_group(index, n / BLOCKS_PER_GROUP - 1, buffer_slice(&first_keys), key);
            first_keys.size = 0;
        }
        buffer_put_bytes(&first_keys, key);
        n++;
        rc = SQLITE_OK;
    }
    sqlite3_finalize(get);
    bool is_whole = rc == SQLITE_DONE && n == index->n;
    if (is_whole) {
        fill_group(index, index->n_groups - 1, buffer_slice(&first_keys), last);
    }
    buffer_free(&first_keys);
    rc = rc == SQLITE_ROW || rc == SQLITE_DONE ? SQLITE_CORRUPT : rc;
    return is_whole ? ERROR_NONE : database_error(file, rc, error);
}

static void map_file(struct block_index *index) {
    void *map = mmap(NULL, index->map_size, PROT_READ, MAP_SHARED, index->fd, 0);
    index->map = map != MAP_FAILED ? map : NULL;
    if (index->map != NULL) { /* Read-ahead would fetch a hundred pages for one row. */
        (void)madvise(map, index->map_size, MADV_RANDOM);
    }
}

static void close_file(struct cached_file *entry) {
    struct block_index *index = LIST_ENTRY(entry, struct block_index, cached);
    if (index->fd >= 0) {
        (void)close(index->fd);
    }
    if (index->map != NULL) {
        (void)munmap((void *)(uintptr_t)index->map, index->map_size);
    }
    index->fd = -1;
    index->map = NULL;
}

static bool reopen_file(struct block_index *index, const char *path) {
    struct stat info;
    cached_file_admit(&index->cached);
    index->fd = open(path, O_RDONLY | O_CLOEXEC);
    /* Reading the mapping of a truncated file would raise SIGBUS. */
    if (index->fd < 0 || fstat(index->fd, &info) != 0 || (size_t)info.st_size < index->map_size) {
        cached_file_close(&index->cached);
        return false;
    }
    map_file(index);
    return true;
}

void block_index_use_cache(struct block_index *index, struct file_cache *cache) {
    file_cache_add(cache, &index->cached, close_file, true);
}

bool block_index_pin(struct block_index *index, const char *path, bool may_wait) {
    return index->n > 0 &&
           (cached_file_try_pin(&index->cached) || (may_wait && reopen_file(index, path)));
}

enum error_code block_index_open(struct block_index *index, const struct database *file,
                                 uint64_t n_blocks, struct slice first, struct slice last,
                                 struct error *error) {
    int64_t root = 0;
    struct tree_walk tree = {0};
    /* This matches the name as SQLite does, so that a file that passes verification also opens. */
    enum error_code code = database_query(
        file, "SELECT rootpage FROM sqlite_schema WHERE lower(name) = 'blocks'", &root, error);
    if (code != ERROR_NONE) {
        return code;
    }
    *index = (struct block_index){.fd = open(file->path, O_RDONLY | O_CLOEXEC), .n = n_blocks};
    if (index->fd < 0) {
        return files_read_error(file->path, errno, error);
    }
    index->common = key_common_prefix_size(first, last);
    index->n_groups = (n_blocks + BLOCKS_PER_GROUP - 1) / BLOCKS_PER_GROUP;
    index->groups = mem_zalloc(index->n_groups, sizeof index->groups[0]);
    index->heads = mem_alloc(index->n_groups * sizeof index->heads[0]);
    index->map_size = (size_t)database_file_bytes(file);
    map_file(index);
    code = read_heads(index, file, last, error);
    if (code == ERROR_NONE && !walk(index, (uint32_t)root, n_blocks, 1, &tree)) {
        code = database_error(file, SQLITE_CORRUPT, error);
    }
    if (code != ERROR_NONE) {
        block_index_close(index);
    }
    return code;
}

void block_index_close(struct block_index *index) {
    cached_file_close(&index->cached);
    if (index->n > 0) {
        close_file(&index->cached);
    }
    buffer_free(&index->keys);
    mem_free(index->heads);
    mem_free(index->groups);
    *index = (struct block_index){0};
}

uint64_t block_index_memory(const struct block_index *index) {
    return index->n_groups * (sizeof index->groups[0] + sizeof index->heads[0]) +
           index->keys.capacity;
}

/* ---- lookups ---- */

static struct block_range range_of(const struct head_search *done) {
    return (struct block_range){.low = done->below, .high = done->up_to};
}

/* Resolves equal heads by comparing the full keys. */
static uint64_t group_of(const struct block_search *search, struct block_range n) {
    const struct block_index *index = search->index;
    while (n.low < n.high) {
        uint64_t middle = n.low + (n.high - n.low) / 2;
        const struct block_group *group = &index->groups[middle];
        struct slice first = slice_make(index->keys.data + group->key_at, group->key_size);
        if (slice_compare(first, search->key) <= 0) {
            n.low = middle + 1;
        } else {
            n.high = middle;
        }
    }
    return n.low > 0 ? n.low - 1 : 0;
}

static void find_groups(const struct block_search *searches, unsigned n, uint64_t *groups) {
    const void *found[BLOCK_SEARCHES_MAX];
    struct head_search heads[BLOCK_SEARCHES_MAX];
    for (unsigned i = 0; i < n; i++) {
        const struct block_index *index = searches[i].index;
        heads[i] = (struct head_search){.heads = index->heads,
                                        .n = index->n_groups,
                                        .head = key_head(searches[i].key, index->common)};
    }
    head_search_all(heads, n);
    for (unsigned i = 0; i < n; i++) {
        groups[i] = group_of(&searches[i], range_of(&heads[i]));
        found[i] = &searches[i].index->groups[groups[i]];
    }
    memory_touch_each(found, n, sizeof(struct block_group));
}

void block_index_find(struct block_search *searches, unsigned n) {
    struct head_search heads[BLOCK_SEARCHES_MAX];
    uint64_t groups[BLOCK_SEARCHES_MAX];
    ASSERT(n <= BLOCK_SEARCHES_MAX);
    find_groups(searches, n, groups);
    for (unsigned i = 0; i < n; i++) {
        const struct block_group *group = &searches[i].index->groups[groups[i]];
        uint64_t left = searches[i].index->n - groups[i] * BLOCKS_PER_GROUP;
        heads[i] = (struct head_search){.heads = group->heads,
                                        .n = left < BLOCKS_PER_GROUP ? left : BLOCKS_PER_GROUP,
                                        .head = key_head(searches[i].key, group->common)};
    }
    head_search_all(heads, n);
    for (unsigned i = 0; i < n; i++) {
        struct block_range in = range_of(&heads[i]);
        searches[i].found =
            (struct block_range){groups[i] * BLOCKS_PER_GROUP + (in.low > 0 ? in.low : 1),
                                 groups[i] * BLOCKS_PER_GROUP + (in.high > 0 ? in.high : 1)};
    }
}

/* Returns NULL if the block's page is not mapped. */
static const uint8_t *mapped_page(const struct block_index *index, uint64_t number) {
    size_t at = (size_t)(*page_of(index, number) - 1) * BLOCK_PAGE_SIZE;
    return index->map != NULL && at + BLOCK_PAGE_SIZE <= index->map_size ? index->map + at : NULL;
}

void block_index_read_ahead(const struct block_index *index, uint64_t number, unsigned n_pages) {
    if (index->map != NULL) {
        (void)posix_fadvise(index->fd, (off_t)(*page_of(index, number) - 1) * BLOCK_PAGE_SIZE,
                            (off_t)n_pages * BLOCK_PAGE_SIZE, POSIX_FADV_WILLNEED);
    }
}

/* Finds a block in a leaf page. */
static bool find_cell(const uint8_t *page, uint64_t number, struct slice *block) {
    const uint8_t *end = page + BLOCK_PAGE_SIZE;
    unsigned n = get_u16(page + 3);
    for (unsigned i = 0; page[0] == PAGE_TYPE_LEAF &&
                         LEAF_CELLS_OFFSET + 2 * (size_t)i + 2 <= BLOCK_PAGE_SIZE && i < n;
         i++) {
        uint64_t size;
        uint64_t row;
        uint64_t head;
        uint64_t type;
        const uint8_t *at = page + get_u16(page + LEAF_CELLS_OFFSET + 2 * (size_t)i);
        const uint8_t *record = get_varint(get_varint(at, end, &size), end, &row);
        if (record == NULL || row != number) {
            continue;
        }
        /* The block number is the row ID, so its column takes just one byte of the record
         * header. */
        const uint8_t *types = get_varint(record, end, &head);
        types = types != NULL ? get_varint(types + 1, end, &type) : NULL;
        if (types == NULL || size > LOCAL_PAYLOAD_MAX || head >= size ||
            (uint64_t)(end - record) < size || type < 12 || (type - 12) / 2 != size - head) {
            return false;
        }
        *block = slice_make(record + head, size - head);
        return true;
    }
    return false;
}

/* Returns a coarse timestamp that is never 0. */
static uint8_t time_now(void) {
    return (uint8_t)((clock_coarse_ms() / 1000) >> RESIDENT_SECONDS_LOG2 | 128);
}

/* A system call costs more than the rest of a lookup. The mapping is therefore used if the page was
 * recently cached, or if the caller may block. */
static const uint8_t *ready_page(const struct block_index *index, uint64_t number, bool may_wait) {
    return may_wait || *seen_of(index, number) == time_now() ? mapped_page(index, number) : NULL;
}

void block_index_prefetch_pages(const struct block_search *searches, unsigned n, bool may_wait) {
    const void *pages[BLOCK_SEARCHES_MAX];
    unsigned n_pages = 0;
    for (unsigned i = 0; i < n; i++) {
        pages[n_pages] = ready_page(searches[i].index, searches[i].found.high, may_wait);
        n_pages += pages[n_pages] != NULL;
    }
    memory_touch_each(pages, n_pages, HEAD_BYTES);
}

/* Records which pages of a span are in the page cache. */
struct cached_pages {
    uint32_t first;
    size_t n;
    unsigned char has[2 * GROUPS_PER_SPAN * BLOCKS_PER_GROUP];
};

/* A group counts as cached only if all its pages are. A missing page suggests memory pressure, so
 * the others may be evicted soon. */
static bool has_all_pages(const struct block_index *index, uint64_t group,
                          const struct cached_pages *cached) {
    bool has_all = true;
    for (uint64_t at = group * BLOCKS_PER_GROUP;
         at < (group + 1) * BLOCKS_PER_GROUP && at < index->n && has_all; at++) {
        uint32_t page = *page_of(index, at + 1) - cached->first;
        has_all = page < cached->n && (cached->has[page] & 1) != 0;
    }
    return has_all;
}

/* Finds the cached pages of a whole span with one system call. */
static void query_resident_pages(struct block_index *index, uint64_t first_group, uint8_t now) {
    uint64_t first = first_group * BLOCKS_PER_GROUP + 1;
    uint64_t last = first - 1 + (uint64_t)GROUPS_PER_SPAN * BLOCKS_PER_GROUP;
    last = last < index->n ? last : index->n;
    const uint8_t *from = mapped_page(index, first);
    const uint8_t *to = mapped_page(index, last);
    if (from == NULL || to == NULL || to < from || sysconf(_SC_PAGESIZE) != BLOCK_PAGE_SIZE) {
        return;
    }
    struct cached_pages cached = {.first = *page_of(index, first),
                                  .n = (size_t)(to - from) / BLOCK_PAGE_SIZE + 1};
    cached.n = cached.n < sizeof cached.has ? cached.n : sizeof cached.has;
    if (mincore((void *)(uintptr_t)from, cached.n * BLOCK_PAGE_SIZE, cached.has) != 0) {
        return;
    }
    for (uint64_t group = first_group; group * BLOCKS_PER_GROUP < last; group++) {
        if (has_all_pages(index, group, &cached)) {
            memset(index->groups[group].seen, now, BLOCKS_PER_GROUP);
        }
    }
}

/* A second read of a span within a short time suggests that more will follow. */
static void note_read(struct block_index *index, uint64_t number) {
    uint64_t first_group = (number - 1) / BLOCKS_PER_GROUP / GROUPS_PER_SPAN * GROUPS_PER_SPAN;
    struct block_group *span = &index->groups[first_group];
    uint8_t now = time_now();
    *seen_of(index, number) = now;
    if (span->read_at == now && span->asked_at != now) {
        span->asked_at = now;
        query_resident_pages(index, first_group, now);
    }
    span->read_at = now;
}

bool block_index_mapped(const struct block_index *index, uint64_t number, bool may_wait,
                        struct slice *block) {
    const uint8_t *page = ready_page(index, number, may_wait);
    return page != NULL && find_cell(page, number, block);
}

enum block_read block_index_read(struct block_index *index, uint64_t number, bool may_wait,
                                 uint8_t page[BLOCK_PAGE_SIZE], struct slice *block) {
    const uint8_t *mapped = ready_page(index, number, may_wait);
    if (mapped != NULL) {
        return find_cell(mapped, number, block) ? BLOCK_READ : BLOCK_NEEDS_SQLITE;
    }
    off_t at = (off_t)(*page_of(index, number) - 1) * BLOCK_PAGE_SIZE;
    struct iovec whole = {.iov_base = page, .iov_len = BLOCK_PAGE_SIZE};
    ssize_t n = may_wait ? pread(index->fd, page, BLOCK_PAGE_SIZE, at)
                         : preadv2(index->fd, &whole, 1, at, RWF_NOWAIT);
    if (n != BLOCK_PAGE_SIZE) {
        return may_wait ? BLOCK_NEEDS_SQLITE : BLOCK_WOULD_WAIT;
    }
    note_read(index, number);
    return find_cell(page, number, block) ? BLOCK_READ : BLOCK_NEEDS_SQLITE;
}
