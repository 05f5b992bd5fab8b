/* Writes the pages of a new SQLite file sequentially, and the header page last. A recycled file
 * is overwritten and then truncated.
 *
 * Writes are as large as a huge page. Where the file system supports that, a mapping of the file
 * then needs one page fault and one TLB entry per 2 MiB. For one thread at a time. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum { PAGE_BYTES = 4096, SMALL_PAGE_BYTES = 1024, PAGE_PIECE_BYTES = 2 << 20 };

struct page_writer {
    char *path;
    int fd;
    unsigned page_bytes;
    struct buffer piece; /* pages that are not written yet */
    uint64_t at;         /* the file offset of `piece` */
    size_t max_bytes;    /* size limit of one write */
    int failure;         /* errno of a failed write, which left a hole in the file */
    bool is_throttled;   /* pauses for as long as each write-back took */
};

/* Returns ERROR_LOCKED if an SQLite connection is reading the file. An error leaves no file. */
enum error_code page_writer_begin(struct page_writer *writer, const char *path,
                                  struct error *error);
/* Must be called before the first page is added. */
void page_writer_use_small_pages(struct page_writer *writer);
/* Returns the next page, which must be filled completely before any other call. Page numbers start
 * at 1. */
uint8_t *page_writer_add(struct page_writer *writer, uint32_t *number);
uint32_t page_writer_next_number(const struct page_writer *writer);
uint32_t page_writer_count(const struct page_writer *writer);
/* Returns an error if any write has failed. */
enum error_code page_writer_check(const struct page_writer *writer, struct error *error);
/* Syncs the file, but not its directory. An error removes the file. */
enum error_code page_writer_end(struct page_writer *writer, const uint8_t first[PAGE_BYTES],
                                struct error *error);
void page_writer_abandon(struct page_writer *writer);
