#include "node/lsm/file/page_writer.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/threshold.h"
#include "os/files.h"
#include "os/fs.h"

/* SQLite's locks are on these bytes, and it leaves their page unused. */
enum { LOCK_BYTES_OFFSET = 1 << 30, LOCKS_SIZE = 512 };
enum { PART_BYTES = 128 << 10 };

static void release(struct page_writer *writer) {
    if (writer->fd >= 0) {
        (void)close(writer->fd);
    }
    buffer_free(&writer->piece);
    mem_free(writer->path);
    *writer = (struct page_writer){.fd = -1};
}

void page_writer_abandon(struct page_writer *writer) {
    (void)files_remove(writer->path, "", NULL);
    release(writer);
}

static void write_at(struct page_writer *writer, uint64_t at, struct slice bytes) {
    if (writer->failure == 0 && fs_write_at(writer->fd, at, bytes) != 0) {
        writer->failure = errno;
    }
}

static void write_piece(struct page_writer *writer) {
    write_at(writer, writer->at, buffer_slice(&writer->piece));
    writer->at += writer->piece.size;
    writer->piece.size = 0;
}

static bool is_cached(int fd, uint64_t at) {
    unsigned char has[PAGE_PIECE_BYTES / PAGE_BYTES];
    void *map = mmap(NULL, PAGE_PIECE_BYTES, PROT_READ, MAP_SHARED, fd, (off_t)at);
    if (map == MAP_FAILED) {
        return false;
    }
    memset(has, 1, sizeof has); /* the kernel's pages may be larger */
    bool has_all = mincore(map, PAGE_PIECE_BYTES, has) == 0 && memchr(has, 0, sizeof has) == NULL;
    (void)munmap(map, PAGE_PIECE_BYTES);
    return has_all;
}

/* If the old data is in the page cache, smaller writes suffice, and they stay in the CPU cache.
 * Otherwise its remaining pages are dropped, because they would prevent a huge page. */
static void begin_piece(struct page_writer *writer) {
    writer->max_bytes =
        is_cached(writer->fd, writer->at) ? PART_BYTES : THRESHOLD(PAGE_PIECE_BYTES);
    if (writer->max_bytes == PAGE_PIECE_BYTES) {
        (void)posix_fadvise(writer->fd, (off_t)writer->at, PAGE_PIECE_BYTES, POSIX_FADV_DONTNEED);
    }
}

static uint8_t *append(struct page_writer *writer) {
    if (writer->piece.size == writer->max_bytes) {
        write_piece(writer);
        if (writer->at % THRESHOLD(PAGE_PIECE_BYTES) == 0) {
            files_write_back(writer->path, writer->is_throttled);
            begin_piece(writer);
        }
    }
    buffer_reserve(&writer->piece, writer->page_bytes);
    writer->piece.size += writer->page_bytes;
    return writer->piece.data + writer->piece.size - writer->page_bytes;
}

static bool is_being_read(int fd) {
    struct flock lock = {.l_type = F_WRLCK, .l_start = LOCK_BYTES_OFFSET, .l_len = LOCKS_SIZE};
    return fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

enum error_code page_writer_begin(struct page_writer *writer, const char *path,
                                  struct error *error) {
    *writer = (struct page_writer){.path = mem_strdup(path), .page_bytes = PAGE_BYTES};
    writer->fd = fs_open_to_overwrite(path, 0644);
    if (writer->fd >= 0 && !is_being_read(writer->fd)) {
        begin_piece(writer);
        memset(append(writer), 0, writer->page_bytes);
        return ERROR_NONE;
    }
    enum error_code code = writer->fd < 0 ? error_set_errno(error, errno, "cannot create %s", path)
                                          : error_set(error, ERROR_LOCKED, "%s is in use", path);
    page_writer_abandon(writer);
    return code;
}

void page_writer_use_small_pages(struct page_writer *writer) {
    ASSERT(page_writer_count(writer) == 1);
    writer->page_bytes = SMALL_PAGE_BYTES;
    writer->piece.size = SMALL_PAGE_BYTES;
}

uint32_t page_writer_count(const struct page_writer *writer) {
    return (uint32_t)((writer->at + writer->piece.size) / writer->page_bytes);
}

uint32_t page_writer_next_number(const struct page_writer *writer) {
    uint32_t next = page_writer_count(writer) + 1;
    return writer->at + writer->piece.size == LOCK_BYTES_OFFSET ? next + 1 : next;
}

uint8_t *page_writer_add(struct page_writer *writer, uint32_t *number) {
    *number = page_writer_next_number(writer);
    if (writer->at + writer->piece.size == LOCK_BYTES_OFFSET) {
        memset(append(writer), 0, writer->page_bytes);
    }
    return append(writer);
}

enum error_code page_writer_check(const struct page_writer *writer, struct error *error) {
    return writer->failure == 0
               ? ERROR_NONE
               : error_set_errno(error, writer->failure, "cannot write %s", writer->path);
}

/* Truncates in steps (see FS_TRUNCATE_STEP_BYTES). Returns 0 or an errno value. */
static int truncate_and_sync(const struct page_writer *writer) {
    const off_t wanted = (off_t)writer->at;
    struct stat info;
    if (fstat(writer->fd, &info) != 0) {
        return errno;
    }
    const off_t step = (off_t)THRESHOLD(FS_TRUNCATE_STEP_BYTES);
    off_t size = info.st_size;
    do {
        size = size - wanted > step ? size - step : wanted;
        if (size < info.st_size && fs_truncate(writer->fd, (uint64_t)size) != 0) {
            return errno;
        }
        files_sync_data(writer->fd, writer->path);
    } while (size > wanted);
    return 0;
}

enum error_code page_writer_end(struct page_writer *writer, const uint8_t first[PAGE_BYTES],
                                struct error *error) {
    write_piece(writer);
    write_at(writer, 0, slice_make(first, writer->page_bytes));
    writer->failure = writer->failure == 0 ? truncate_and_sync(writer) : writer->failure;
    enum error_code code = page_writer_check(writer, error);
    if (code != ERROR_NONE) {
        page_writer_abandon(writer);
    } else {
        release(writer);
    }
    return code;
}
