#include "node/lsm/file/page_checksums.h"

#include <string.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/mem.h"

static size_t bytes_within_page(uint64_t offset, size_t wanted) {
    size_t left = PAGE_CHECKSUM_BYTES - offset % PAGE_CHECKSUM_BYTES;
    return wanted < left ? wanted : left;
}

void page_checksums_add(struct buffer *table, uint64_t offset, struct slice bytes) {
    for (size_t at = 0, size; at < bytes.size; at += size) {
        if ((offset + at) % PAGE_CHECKSUM_BYTES == 0) {
            buffer_put_u32(table, 0);
        }
        uint8_t *last = table->data + table->size - sizeof(uint32_t);
        size = bytes_within_page(offset + at, bytes.size - at);
        bytes_put_u32(last, crc32c(bytes_get_u32(last), bytes.data + at, size));
    }
}

void page_checksums_finish(struct buffer *table, uint64_t size) {
    static const uint8_t zeros[PAGE_CHECKSUM_BYTES];
    size_t padding = bytes_within_page(size, sizeof zeros) % sizeof zeros;
    page_checksums_add(table, size, slice_make(zeros, padding));
}

/* ---- verified reads ---- */

/* Replaces the methods of one open file. A VFS would have to be registered for the whole process,
 * and could not know a file's table when it opens the file. */
struct verifier {
    sqlite3_io_methods methods; /* first, so that the file's pMethods points to this struct */
    const sqlite3_io_methods *original;
    struct slice table;
};

static struct verifier *verifier_of(const sqlite3_file *file) {
    return (struct verifier *)(uintptr_t)file->pMethods;
}

static int read_page(sqlite3_file *file, uint64_t number, uint8_t page[PAGE_CHECKSUM_BYTES]) {
    const struct verifier *verifier = verifier_of(file);
    if (number >= verifier->table.size / sizeof(uint32_t)) {
        return SQLITE_CORRUPT;
    }
    int rc = verifier->original->xRead(file, page, PAGE_CHECKSUM_BYTES,
                                       (sqlite3_int64)(number * PAGE_CHECKSUM_BYTES));
    if (rc != SQLITE_OK && rc != SQLITE_IOERR_SHORT_READ) { /* A short read pads with zeros. */
        return rc;
    }
    uint32_t expected = bytes_get_u32(verifier->table.data + number * sizeof(uint32_t));
    return crc32c(0, page, PAGE_CHECKSUM_BYTES) == expected ? SQLITE_OK : SQLITE_CORRUPT;
}

static int read_verified(sqlite3_file *file, void *out, int amount, sqlite3_int64 offset) {
    uint8_t page[PAGE_CHECKSUM_BYTES];
    for (size_t at = 0, size; at < (size_t)amount; at += size) {
        uint64_t position = (uint64_t)offset + at;
        int rc = read_page(file, position / PAGE_CHECKSUM_BYTES, page);
        if (rc != SQLITE_OK) {
            return rc;
        }
        size = bytes_within_page(position, (size_t)amount - at);
        memcpy((uint8_t *)out + at, page + position % PAGE_CHECKSUM_BYTES, size);
    }
    return SQLITE_OK;
}

/* SQLite reads a page that it cannot map. */
static int decline_to_map(sqlite3_file *file, sqlite3_int64 offset, int amount, void **page) {
    (void)file;
    (void)offset;
    (void)amount;
    *page = NULL;
    return SQLITE_OK;
}

static int close_verified(sqlite3_file *file) {
    struct verifier *verifier = verifier_of(file);
    file->pMethods = verifier->original;
    mem_free(verifier);
    return file->pMethods->xClose(file);
}

void page_checksums_enforce(const struct database *database, struct slice table) {
    sqlite3_file *file = NULL;
    int rc = sqlite3_file_control(database->handle, "main", SQLITE_FCNTL_FILE_POINTER, &file);
    ASSERT(rc == SQLITE_OK && file != NULL && file->pMethods != NULL);
    struct verifier *verifier = mem_alloc(sizeof *verifier);
    *verifier = (struct verifier){*file->pMethods, file->pMethods, table};
    verifier->methods.xRead = read_verified;
    verifier->methods.xFetch = decline_to_map;
    verifier->methods.xClose = close_verified;
    file->pMethods = &verifier->methods;
}
