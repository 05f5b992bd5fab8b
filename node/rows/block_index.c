#include "node/rows/block_index.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"

enum { HEAD_SIZE = 8, INTERIOR = 5, LEAF = 13, LEAF_CELLS = 8, INTERIOR_CELLS = 12, DEPTH_MAX = 8 };
enum { SEEN_BITS = 3 }; /* what the kernel had this many seconds ago, as a power of two, it has */
enum { LOCAL_MAX = BLOCK_PAGE - 35 }; /* a longer row goes on in other pages */

/* ---- numbers as SQLite writes them: the highest byte first ---- */

static uint32_t get_u16(const uint8_t *at) {
    return (uint32_t)at[0] << 8 | at[1];
}

static uint32_t get_u32(const uint8_t *at) {
    return get_u16(at) << 16 | get_u16(at + 2);
}

/* Numbers here have less than 63 bits. Returns where the next one begins; NULL: not in the page. */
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

/* ---- making it ---- */

static bool read_page(int fd, uint32_t number, uint8_t page[BLOCK_PAGE]) {
    return number > 0 &&
           pread(fd, page, BLOCK_PAGE, (off_t)(number - 1) * BLOCK_PAGE) == BLOCK_PAGE;
}

/* The numbers up to `last` that have no page yet are on this one. */
static void note_page(struct block_index *index, uint64_t *noted, uint64_t last, uint32_t page) {
    last = last < index->n ? last : index->n;
    while (*noted < last) {
        index->pages[(*noted)++] = page;
    }
}

/* Notes the leaves below a page; `last`: no number below it is larger. False when the page cannot
 * be one. */
static bool walk(struct block_index *index, uint32_t number, uint64_t last, unsigned depth,
                 uint64_t *noted) {
    uint8_t page[BLOCK_PAGE];
    if (depth > DEPTH_MAX || !read_page(index->fd, number, page)) {
        return false;
    }
    if (page[0] == LEAF) {
        note_page(index, noted, last, number);
        return true;
    }
    unsigned n = get_u16(page + 3);
    if (page[0] != INTERIOR || INTERIOR_CELLS + 2 * (size_t)n > BLOCK_PAGE) {
        return false;
    }
    for (unsigned i = 0; i < n; i++) {
        uint32_t at = get_u16(page + INTERIOR_CELLS + 2 * (size_t)i);
        uint64_t key;
        if (at + 4 > BLOCK_PAGE || get_varint(page + at + 4, page + BLOCK_PAGE, &key) == NULL ||
            !walk(index, get_u32(page + at), key, depth + 1, noted)) {
            return false;
        }
    }
    return walk(index, get_u32(page + 8), last, depth + 1, noted);
}

static uint64_t head_of(struct slice key, size_t at) {
    uint8_t bytes[HEAD_SIZE] = {0};
    uint64_t head;
    if (key.size > at) {
        memcpy(bytes, key.data + at, key.size - at < HEAD_SIZE ? key.size - at : HEAD_SIZE);
    }
    memcpy(&head, bytes, sizeof head);
    return __builtin_bswap64(head);
}

static enum error_code read_heads(struct block_index *index, const struct database *file,
                                  struct error *error) {
    sqlite3_stmt *get = NULL;
    uint64_t n = 0;
    int rc =
        sqlite3_prepare_v2(file->handle, "SELECT key FROM firsts ORDER BY key", -1, &get, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(get)) == SQLITE_ROW && n < index->n) {
        const void *key = sqlite3_column_blob(get, 0);
        index->heads[n++] =
            head_of(slice_make(key, (size_t)sqlite3_column_bytes(get, 0)), index->common);
        rc = SQLITE_OK;
    }
    sqlite3_finalize(get);
    if (rc != SQLITE_DONE) {
        return database_error(file, rc == SQLITE_ROW ? SQLITE_CORRUPT : rc, error);
    }
    return n == index->n ? ERROR_NONE : database_error(file, SQLITE_CORRUPT, error);
}

enum error_code block_index_open(struct block_index *index, const struct database *file,
                                 uint64_t n_blocks, struct slice first, struct slice last,
                                 struct error *error) {
    int64_t root = 0;
    uint64_t noted = 0;
    enum error_code code = database_query(
        file, "SELECT rootpage FROM sqlite_schema WHERE name = 'blocks'", &root, error);
    if (code != ERROR_NONE) {
        return code;
    }
    *index = (struct block_index){.fd = open(file->path, O_RDONLY | O_CLOEXEC), .n = n_blocks};
    if (index->fd < 0) {
        return error_set_errno(error, errno, "open %s", file->path);
    }
    while (index->common < first.size && index->common < last.size &&
           first.data[index->common] == last.data[index->common]) {
        index->common++;
    }
    buffer_append(&index->start, first.data, index->common);
    index->heads = mem_alloc(n_blocks * sizeof index->heads[0]);
    index->pages = mem_zalloc(n_blocks, sizeof index->pages[0]);
    index->seen = mem_zalloc(n_blocks, 1);
    index->map_size = (size_t)database_file_bytes(file);
    void *map = mmap(NULL, index->map_size, PROT_READ, MAP_SHARED, index->fd, 0);
    index->map = map != MAP_FAILED ? map : NULL;
    code = read_heads(index, file, error);
    if (code == ERROR_NONE && !walk(index, (uint32_t)root, n_blocks, 0, &noted)) {
        code = database_error(file, SQLITE_CORRUPT, error);
    }
    if (code != ERROR_NONE) {
        block_index_close(index);
    }
    return code;
}

void block_index_close(struct block_index *index) {
    if (index->n > 0) {
        (void)close(index->fd);
    }
    if (index->map != NULL) {
        (void)munmap((void *)(uintptr_t)index->map, index->map_size);
    }
    mem_free(index->seen);
    buffer_free(&index->start);
    mem_free(index->heads);
    mem_free(index->pages);
    *index = (struct block_index){0};
}

/* ---- using it ---- */

bool block_index_find(const struct block_index *index, struct slice key, uint64_t *number) {
    size_t common = key.size < index->common ? key.size : index->common;
    int order = common > 0 ? memcmp(key.data, index->start.data, common) : 0;
    if (order != 0 || key.size < index->common) {
        *number = order > 0 ? index->n : 0;
        return true;
    }
    uint64_t head = head_of(key, index->common);
    uint64_t low = 0;
    uint64_t high = index->n;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (index->heads[middle] < head) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *number = low;
    return low == index->n || index->heads[low] != head;
}

/* The block among those of a leaf. */
static bool find_cell(const uint8_t *page, uint64_t number, struct slice *block) {
    const uint8_t *end = page + BLOCK_PAGE;
    unsigned n = get_u16(page + 3);
    for (unsigned i = 0; page[0] == LEAF && LEAF_CELLS + 2 * (size_t)i + 2 <= BLOCK_PAGE && i < n;
         i++) {
        uint64_t size;
        uint64_t row;
        uint64_t head;
        uint64_t type;
        const uint8_t *at = page + get_u16(page + LEAF_CELLS + 2 * (size_t)i);
        const uint8_t *record = get_varint(get_varint(at, end, &size), end, &row);
        if (record == NULL || row != number) {
            continue;
        }
        /* The number itself stands in the row's key, and takes a byte of the record's head. */
        const uint8_t *types = get_varint(record, end, &head);
        types = types != NULL ? get_varint(types + 1, end, &type) : NULL;
        if (types == NULL || size > LOCAL_MAX || head >= size || (uint64_t)(end - record) < size ||
            type < 12 || (type - 12) / 2 != size - head) {
            return false;
        }
        *block = slice_make(record + head, size - head);
        return true;
    }
    return false;
}

/* Never 0. */
static uint8_t time_now(void) {
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC_COARSE, &now);
    return (uint8_t)(now.tv_sec >> SEEN_BITS | 128);
}

/* A system call takes longer than all the rest of a look at a page: so one that was there a moment
 * ago is read from the file's memory, as are all by who may wait. */
enum block_read block_index_read(struct block_index *index, uint64_t number, bool may_wait,
                                 uint8_t page[BLOCK_PAGE], struct slice *block) {
    size_t at = (size_t)(index->pages[number - 1] - 1) * BLOCK_PAGE;
    struct iovec whole = {.iov_base = page, .iov_len = BLOCK_PAGE};
    uint8_t now = time_now();
    bool is_mapped = index->map != NULL && at + BLOCK_PAGE <= index->map_size;
    if (is_mapped && (may_wait || index->seen[number - 1] == now)) {
        return find_cell(index->map + at, number, block) ? BLOCK_READ : BLOCK_ELSEWHERE;
    }
    ssize_t n = may_wait ? pread(index->fd, page, BLOCK_PAGE, (off_t)at)
                         : preadv2(index->fd, &whole, 1, (off_t)at, RWF_NOWAIT);
    if (n != BLOCK_PAGE) {
        return may_wait ? BLOCK_ELSEWHERE : BLOCK_WOULD_WAIT;
    }
    index->seen[number - 1] = now;
    return find_cell(page, number, block) ? BLOCK_READ : BLOCK_ELSEWHERE;
}
