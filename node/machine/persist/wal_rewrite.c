#include "node/machine/persist/wal_rewrite.h"

#include <sqlite3.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"

enum {
    WAL_HEADER_SIZE = 32,
    FRAME_SIZE = 24 + 4096,
    FRAMES_AT_ONCE = 30 /* SQLite's default VFS needs writes below 128 KiB */
};

/* Each frame repeats the salts of the header under which it was written. */
static bool frame_matches_header(const uint8_t *frame, const uint8_t *header) {
    return memcmp(frame + 8, header + 16, 8) == 0;
}

/* Counts the leading frames that belong to the newest generation. */
static int count_current_frames(const uint8_t *frames, int n, const uint8_t *header) {
    int current = 0;
    while (current < n && frame_matches_header(frames + (size_t)current * FRAME_SIZE, header)) {
        current++;
    }
    return current;
}

static int rewrite_frames(sqlite3_file *wal, sqlite3_int64 size, const uint8_t *header,
                          uint8_t *frames) {
    sqlite3_int64 at = WAL_HEADER_SIZE;
    int rc = SQLITE_OK;
    while (rc == SQLITE_OK && size - at >= FRAME_SIZE) {
        sqlite3_int64 left = (size - at) / FRAME_SIZE;
        int n = left < FRAMES_AT_ONCE ? (int)left : FRAMES_AT_ONCE;
        rc = wal->pMethods->xRead(wal, frames, n * FRAME_SIZE, at);
        int current = rc == SQLITE_OK ? count_current_frames(frames, n, header) : 0;
        if (current > 0) {
            rc = wal->pMethods->xWrite(wal, frames, current * FRAME_SIZE, at);
        }
        if (current < n) {
            break;
        }
        at += (sqlite3_int64)n * FRAME_SIZE;
    }
    return rc;
}

static int rewrite(sqlite3_file *wal) {
    uint8_t header[WAL_HEADER_SIZE];
    sqlite3_int64 size = 0;
    int rc = wal->pMethods->xFileSize(wal, &size);
    if (rc != SQLITE_OK || size < WAL_HEADER_SIZE) {
        return rc;
    }
    rc = wal->pMethods->xRead(wal, header, sizeof header, 0);
    if (rc == SQLITE_OK) {
        rc = wal->pMethods->xWrite(wal, header, sizeof header, 0);
    }
    if (rc == SQLITE_OK) {
        uint8_t *frames = mem_alloc((size_t)FRAMES_AT_ONCE * FRAME_SIZE);
        rc = rewrite_frames(wal, size, header, frames);
        mem_free(frames);
    }
    return rc == SQLITE_OK ? wal->pMethods->xSync(wal, SQLITE_SYNC_NORMAL) : rc;
}

/* SQLite removes the WAL of a database that is missing. */
static int open_and_rewrite(sqlite3_vfs *vfs, const char *path, const char *name) {
    int exists = 0;
    int rc = vfs->xAccess(vfs, path, SQLITE_ACCESS_EXISTS, &exists);
    if (rc == SQLITE_OK && exists != 0) {
        rc = vfs->xAccess(vfs, name, SQLITE_ACCESS_EXISTS, &exists);
    }
    if (rc != SQLITE_OK || exists == 0) {
        return rc;
    }
    sqlite3_file *wal = mem_zalloc(1, (size_t)vfs->szOsFile);
    rc = vfs->xOpen(vfs, name, wal, SQLITE_OPEN_READWRITE | SQLITE_OPEN_WAL, NULL);
    if (rc == SQLITE_OK) {
        rc = rewrite(wal);
    }
    /* SQLite requires xClose whenever pMethods is set, even if xOpen failed. */
    if (wal->pMethods != NULL) {
        (void)wal->pMethods->xClose(wal);
    }
    mem_free(wal);
    return rc;
}

int wal_rewrite(const char *path) {
    sqlite3_vfs *vfs = sqlite3_vfs_find(NULL);
    if (vfs == NULL) {
        return SQLITE_NOMEM; /* SQLite could not initialize itself. */
    }
    size_t size = strlen(path) + sizeof "-wal";
    char *wal_name = mem_alloc(size);
    snprintf(wal_name, size, "%s-wal", path);
    /* A VFS may read URI parameters that are stored after the name. */
    sqlite3_filename names = sqlite3_create_filename(path, "", wal_name, 0, NULL);
    int rc =
        names != NULL ? open_and_rewrite(vfs, path, sqlite3_filename_wal(names)) : SQLITE_NOMEM;
    sqlite3_free_filename(names);
    mem_free(wal_name);
    return rc;
}
