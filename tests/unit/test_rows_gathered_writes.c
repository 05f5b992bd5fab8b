/* Pages that follow each other reach the file below in few writes, and nobody else can tell. */
#include <sqlite3.h>
#include <stdbool.h>
#include <string.h>

#include "node/rows/gathered_writes.h"
#include "tests/unit/test.h"

enum { PAGE = 4096, PIECE_PAGES = 16, PAGES_MAX = 64 };

/* --- the file below, in memory ---------------------------------------------------------------- */

static struct {
    uint8_t bytes[PAGES_MAX * PAGE];
    sqlite3_int64 size;
    sqlite3_int64 synced_size;
    unsigned n_writes;
    bool is_full;
} disk;

static int disk_write(sqlite3_file *below, const void *data, int size, sqlite3_int64 at) {
    (void)below;
    if (disk.is_full) {
        return SQLITE_FULL;
    }
    assert_in_range(at + size, 1, sizeof disk.bytes);
    memcpy(disk.bytes + at, data, (size_t)size);
    disk.size = at + size > disk.size ? at + size : disk.size;
    disk.n_writes++;
    return SQLITE_OK;
}

static int disk_read(sqlite3_file *below, void *data, int size, sqlite3_int64 at) {
    (void)below;
    memcpy(data, disk.bytes + at, (size_t)size);
    return SQLITE_OK;
}

static int disk_truncate(sqlite3_file *below, sqlite3_int64 size) {
    (void)below;
    disk.size = size;
    return SQLITE_OK;
}

static int disk_sync(sqlite3_file *below, int flags) {
    (void)below;
    (void)flags;
    disk.synced_size = disk.size;
    return SQLITE_OK;
}

static int disk_size(sqlite3_file *below, sqlite3_int64 *size) {
    (void)below;
    *size = disk.size;
    return SQLITE_OK;
}

static int disk_close(sqlite3_file *below) {
    (void)below;
    return SQLITE_OK;
}

static int disk_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *below, int flags,
                     int *out_flags) {
    static const sqlite3_io_methods methods = {.iVersion = 1,
                                               .xClose = disk_close,
                                               .xRead = disk_read,
                                               .xWrite = disk_write,
                                               .xTruncate = disk_truncate,
                                               .xSync = disk_sync,
                                               .xFileSize = disk_size};
    (void)vfs;
    (void)name;
    *out_flags = flags;
    below->pMethods = &methods;
    return SQLITE_OK;
}

/* --- the file that gathers -------------------------------------------------------------------- */

static sqlite3_file *file;

static int setup(void **state) {
    static sqlite3_vfs below = {
        .iVersion = 1, .szOsFile = sizeof(sqlite3_file), .zName = "disk", .xOpen = disk_open};
    int flags;
    (void)state;
    memset(&disk, 0, sizeof disk);
    assert_int_equal(sqlite3_vfs_register(&below, 1), SQLITE_OK);
    sqlite3_vfs *vfs = sqlite3_vfs_find(gathered_writes_vfs());
    file = sqlite3_malloc(vfs->szOsFile);
    return vfs->xOpen(vfs, "file", file, SQLITE_OPEN_CREATE, &flags);
}

static int teardown(void **state) {
    (void)state;
    int rc = file->pMethods->xClose(file);
    sqlite3_free(file);
    return rc;
}

static int write_page(sqlite3_int64 number, int fill) {
    uint8_t page[PAGE];
    memset(page, fill, sizeof page);
    return file->pMethods->xWrite(file, page, PAGE, number * PAGE);
}

static int sync_file(void) {
    return file->pMethods->xSync(file, SQLITE_SYNC_NORMAL);
}

static void expect_on_disk(size_t number, int fill) {
    uint8_t page[PAGE];
    memset(page, fill, sizeof page);
    assert_memory_equal(disk.bytes + number * PAGE, page, PAGE);
}

/* SQLite writes its first page last. */
TEST_WITH(pieces_end_where_those_of_the_file_do, setup, teardown) {
    enum { PAGES = 2 * PIECE_PAGES + 3 };
    for (int i = 1; i < PAGES; i++) {
        assert_int_equal(write_page(i, i), SQLITE_OK);
        assert_int_equal(disk.n_writes, (i + 1) / PIECE_PAGES);
    }
    assert_int_equal(sync_file(), SQLITE_OK);
    assert_int_equal(disk.synced_size, PAGES * PAGE);
    for (int i = 1; i < PAGES; i++) {
        expect_on_disk((size_t)i, i);
    }
}

TEST_WITH(pages_out_of_order_find_their_places, setup, teardown) {
    assert_int_equal(write_page(2, 'a'), SQLITE_OK);
    assert_int_equal(write_page(0, 'b'), SQLITE_OK);
    assert_int_equal(write_page(2, 'c'), SQLITE_OK);
    assert_int_equal(sync_file(), SQLITE_OK);
    expect_on_disk(0, 'b');
    expect_on_disk(1, 0);
    expect_on_disk(2, 'c');
}

TEST_WITH(what_is_gathered_counts_as_written, setup, teardown) {
    uint8_t byte = 0;
    sqlite3_int64 size = 0;
    assert_int_equal(write_page(0, 'a'), SQLITE_OK);
    assert_int_equal(file->pMethods->xRead(file, &byte, 1, 0), SQLITE_OK);
    assert_int_equal(byte, 'a');
    assert_int_equal(write_page(1, 'b'), SQLITE_OK);
    assert_int_equal(file->pMethods->xFileSize(file, &size), SQLITE_OK);
    assert_int_equal(size, 2 * PAGE);
    assert_int_equal(write_page(2, 'c'), SQLITE_OK);
    assert_int_equal(file->pMethods->xTruncate(file, PAGE), SQLITE_OK);
    assert_int_equal(sync_file(), SQLITE_OK);
    assert_int_equal(disk.synced_size, PAGE);
}

TEST_WITH(what_the_file_had_before_is_gone, setup, teardown) {
    uint8_t byte = 1;
    sqlite3_int64 size = 1;
    memset(disk.bytes, 'x', sizeof disk.bytes);
    disk.size = sizeof disk.bytes;
    assert_int_equal(file->pMethods->xFileSize(file, &size), SQLITE_OK);
    assert_int_equal(size, 0);
    assert_int_equal(file->pMethods->xRead(file, &byte, 1, 0), SQLITE_IOERR_SHORT_READ);
    assert_int_equal(byte, 0);
    assert_int_equal(write_page(0, 'a'), SQLITE_OK);
    assert_int_equal(sync_file(), SQLITE_OK);
    assert_int_equal(disk.synced_size, PAGE);
    expect_on_disk(0, 'a');
}

/* Whoever overlooks the error must not get a file with a hole for a whole one. */
TEST_WITH(a_write_that_failed_fails_every_sync, setup, teardown) {
    disk.is_full = true;
    assert_int_equal(write_page(0, 'a'), SQLITE_OK);
    assert_int_equal(write_page(5, 'b'), SQLITE_FULL);
    disk.is_full = false;
    assert_int_equal(sync_file(), SQLITE_FULL);
    assert_int_equal(sync_file(), SQLITE_FULL);
}
