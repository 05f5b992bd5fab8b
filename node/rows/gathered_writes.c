#include "node/rows/gathered_writes.h"

#include <pthread.h>
#include <sqlite3.h>
#include <string.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "node/rows/files.h"

enum { PIECE = 64 << 10 }; /* SQLite's own VFS takes less than twice that at once */

/* The file of the default VFS stands behind it. */
struct gathering {
    sqlite3_file base;
    struct buffer bytes; /* not yet written ... */
    sqlite3_int64 at;    /* ... to here */
    sqlite3_int64 size;  /* up to the last byte that was written */
    int failed;          /* what a write said: the file has a hole */
};

static sqlite3_vfs *below;
static sqlite3_vfs vfs;

static sqlite3_file *real(sqlite3_file *file) {
    return (sqlite3_file *)((struct gathering *)file + 1);
}

static int flush(sqlite3_file *file) {
    struct gathering *gathering = (struct gathering *)file;
    int size = (int)gathering->bytes.size;
    gathering->bytes.size = 0;
    if (size > 0 && gathering->failed == SQLITE_OK) {
        gathering->failed =
            real(file)->pMethods->xWrite(real(file), gathering->bytes.data, size, gathering->at);
    }
    return gathering->failed;
}

static int file_write(sqlite3_file *file, const void *data, int size, sqlite3_int64 at) {
    struct gathering *gathering = (struct gathering *)file;
    bool follows = at == gathering->at + (sqlite3_int64)gathering->bytes.size;
    int rc = follows && gathering->bytes.size + (size_t)size <= PIECE ? SQLITE_OK : flush(file);
    if (rc != SQLITE_OK) {
        return rc;
    }
    gathering->at = gathering->bytes.size == 0 ? at : gathering->at;
    buffer_append(&gathering->bytes, data, (size_t)size);
    gathering->size = at + size > gathering->size ? at + size : gathering->size;
    return (at + size) % PIECE == 0 ? flush(file) : SQLITE_OK;
}

static int file_read(sqlite3_file *file, void *data, int size, sqlite3_int64 at) {
    if (at >= ((struct gathering *)file)->size) {
        memset(data, 0, (size_t)size);
        return SQLITE_IOERR_SHORT_READ;
    }
    int rc = flush(file);
    return rc == SQLITE_OK ? real(file)->pMethods->xRead(real(file), data, size, at) : rc;
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 size) {
    int rc = flush(file);
    ((struct gathering *)file)->size = size;
    return rc == SQLITE_OK ? real(file)->pMethods->xTruncate(real(file), size) : rc;
}

/* Piece by piece, for the reason that FILES_CUT_BYTES has. */
static int file_sync(sqlite3_file *file, int flags) {
    sqlite3_int64 wanted = ((struct gathering *)file)->size;
    sqlite3_int64 size = 0;
    int rc = flush(file);
    rc = rc == SQLITE_OK ? real(file)->pMethods->xFileSize(real(file), &size) : rc;
    do {
        if (rc == SQLITE_OK && size > wanted) {
            size = size - wanted > FILES_CUT_BYTES ? size - FILES_CUT_BYTES : wanted;
            rc = real(file)->pMethods->xTruncate(real(file), size);
        }
        rc = rc == SQLITE_OK ? real(file)->pMethods->xSync(real(file), flags) : rc;
    } while (rc == SQLITE_OK && size > wanted);
    return rc;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *size) {
    *size = ((struct gathering *)file)->size;
    return flush(file);
}

static int file_close(sqlite3_file *file) {
    buffer_free(&((struct gathering *)file)->bytes);
    return real(file)->pMethods->xClose(real(file));
}

static int file_lock(sqlite3_file *file, int level) {
    return real(file)->pMethods->xLock(real(file), level);
}

static int file_unlock(sqlite3_file *file, int level) {
    return real(file)->pMethods->xUnlock(real(file), level);
}

static int file_is_reserved(sqlite3_file *file, int *result) {
    return real(file)->pMethods->xCheckReservedLock(real(file), result);
}

static int file_control(sqlite3_file *file, int operation, void *argument) {
    return real(file)->pMethods->xFileControl(real(file), operation, argument);
}

static int file_sector_size(sqlite3_file *file) {
    return real(file)->pMethods->xSectorSize(real(file));
}

static int file_characteristics(sqlite3_file *file) {
    return real(file)->pMethods->xDeviceCharacteristics(real(file));
}

static const sqlite3_io_methods methods = {.iVersion = 1,
                                           .xClose = file_close,
                                           .xRead = file_read,
                                           .xWrite = file_write,
                                           .xTruncate = file_truncate,
                                           .xSync = file_sync,
                                           .xFileSize = file_size,
                                           .xLock = file_lock,
                                           .xUnlock = file_unlock,
                                           .xCheckReservedLock = file_is_reserved,
                                           .xFileControl = file_control,
                                           .xSectorSize = file_sector_size,
                                           .xDeviceCharacteristics = file_characteristics};

static int open_file(sqlite3_vfs *own, const char *name, sqlite3_file *file, int flags,
                     int *out_flags) {
    (void)own;
    real(file)->pMethods = NULL;
    int rc = below->xOpen(below, name, real(file), flags, out_flags);
    *(struct gathering *)file =
        (struct gathering){.base.pMethods = real(file)->pMethods != NULL ? &methods : NULL};
    return rc;
}

static void register_vfs(void) {
    below = sqlite3_vfs_find(NULL);
    ASSERT(below != NULL);
    vfs = *below;
    vfs.zName = "gathered-writes";
    vfs.szOsFile += (int)sizeof(struct gathering);
    vfs.xOpen = open_file;
    int rc = sqlite3_vfs_register(&vfs, 0);
    ASSERT(rc == SQLITE_OK);
}

const char *gathered_writes_vfs(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, register_vfs);
    return vfs.zName;
}
