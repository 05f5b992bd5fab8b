#include "node/lsm/file/database.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "os/files.h"

static _Atomic uint64_t failed_allocations;

void database_note_failed_allocation(void) {
    failed_allocations++;
}

enum error_code database_error(const struct database *database, int rc, struct error *error) {
    int primary = rc & 0xff;
    int system_errno = database->handle != NULL ? sqlite3_system_errno(database->handle) : errno;
    if (rc == SQLITE_IOERR_FSYNC || rc == SQLITE_IOERR_DIR_FSYNC) {
        assert_fatal("fsync of %s failed (%s): recent writes may not be on disk; check the disk "
                     "and restart the node",
                     database->path, strerror(system_errno != 0 ? system_errno : EIO));
    }
    if (primary == SQLITE_FULL) {
        return error_set(error, ERROR_NOSPACE, "%s: no space left on disk", database->path);
    }
    /* Only corrupt rows can make one of our statements violate a constraint or a column type. */
    if (primary == SQLITE_CORRUPT || primary == SQLITE_NOTADB || primary == SQLITE_CONSTRAINT ||
        primary == SQLITE_MISMATCH) {
        return error_set(error, ERROR_CORRUPT, "%s is corrupt: %s; see docs/corruption.md",
                         database->path, sqlite3_errstr(rc));
    }
    /* All SQL is fixed, so it fails to compile only if the schema or the header is corrupt. */
    if (primary == SQLITE_ERROR) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: its schema or header is invalid; see docs/corruption.md",
                         database->path);
    }
    /* Callers pass this code only when a query that must return a row has returned none. */
    if (primary == SQLITE_DONE) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: a required row is missing; see docs/corruption.md",
                         database->path);
    }
    if (primary == SQLITE_BUSY || primary == SQLITE_LOCKED) {
        return error_set(error, ERROR_LOCKED, "%s is in use by another process", database->path);
    }
    /* SQLite also returns this code, without an allocation, if a page makes a size impossible. */
    if (primary == SQLITE_NOMEM && failed_allocations == 0) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: a page contains an invalid size; see docs/corruption.md",
                         database->path);
    }
    if (primary == SQLITE_NOMEM) {
        return error_set(error, ERROR_NOMEM, "%s: out of memory", database->path);
    }
    /* SQLite reports a read that fails with EIO as a corrupt file system. */
    if (rc == SQLITE_IOERR_CORRUPTFS || rc == SQLITE_IOERR_READ) {
        bool has_errno = rc == SQLITE_IOERR_READ && system_errno != 0;
        return files_read_error(database->path, has_errno ? system_errno : EIO, error);
    }
    bool is_system = primary == SQLITE_IOERR || primary == SQLITE_CANTOPEN;
    if (is_system && system_errno != 0) {
        return error_set_errno(error, system_errno, "%s: %s", database->path, sqlite3_errstr(rc));
    }
    return error_set(error, ERROR_IO, "%s: %s", database->path, sqlite3_errstr(rc));
}

/* Returns an SQLite URI that marks the file as immutable. Free it with mem_free(). */
static char *immutable_uri(const char *path) {
    struct buffer uri = {0};
    buffer_append_slice(&uri, slice_of("file:"));
    for (const char *c = path; *c != '\0'; c++) {
        if (strchr("%?#", *c) != NULL) {
            buffer_printf(&uri, "%%%02X", (unsigned)(unsigned char)*c);
        } else {
            buffer_put_u8(&uri, (uint8_t)*c);
        }
    }
    static const char query[] = "?immutable=1";
    buffer_append(&uri, query, sizeof(query));
    return (char *)uri.data;
}

enum error_code database_connect_immutable(struct database *database, const char *vfs,
                                           const char *pragmas, struct error *error) {
    const char *path = database->path;
    if (!files_exists(path, "")) {
        return error_set(error, ERROR_CORRUPT, "%s is missing; see docs/corruption.md", path);
    }
    char *uri = immutable_uri(path);
    int rc = sqlite3_open_v2(
        uri, &database->handle,
        SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, vfs);
    mem_free(uri);
    if (rc == SQLITE_OK) {
        /* A node has many such connections, and each runs only a few statements. */
        (void)sqlite3_db_config(database->handle, SQLITE_DBCONFIG_LOOKASIDE, NULL, 0, 0);
        rc = sqlite3_exec(database->handle, pragmas, NULL, NULL, NULL);
    }
    enum error_code code = rc == SQLITE_OK ? ERROR_NONE : database_error(database, rc, error);
    if (rc == SQLITE_CANTOPEN && sqlite3_system_errno(database->handle) != 0) {
        code = files_read_error(path, sqlite3_system_errno(database->handle), error);
    }
    if (code != ERROR_NONE) {
        database_disconnect(database);
    }
    return code;
}

enum error_code database_open_immutable(struct database *database, const char *path,
                                        const char *vfs, struct error *error) {
    *database = (struct database){.path = mem_strdup(path)};
    enum error_code code =
        database_connect_immutable(database, vfs,
                                   "PRAGMA cache_size = -1024; PRAGMA mmap_size = 1099511627776;"
                                   "PRAGMA trusted_schema = OFF; PRAGMA cell_size_check = ON",
                                   error);
    if (code != ERROR_NONE) {
        database_close(database);
    }
    return code;
}

void database_disconnect(struct database *database) {
    sqlite3_stmt *statement;
    while (database->handle != NULL &&
           (statement = sqlite3_next_stmt(database->handle, NULL)) != NULL) {
        sqlite3_finalize(statement);
    }
    int rc = sqlite3_close(database->handle);
    ASSERT(rc == SQLITE_OK);
    database->handle = NULL;
}

void database_close(struct database *database) {
    database_disconnect(database);
    mem_free(database->path);
    *database = (struct database){0};
}

enum error_code database_execute(const struct database *database, const char *sql,
                                 struct error *error) {
    int rc = sqlite3_exec(database->handle, sql, NULL, NULL, NULL);
    return rc == SQLITE_OK ? ERROR_NONE : database_error(database, rc, error);
}

enum error_code database_checkpoint(const struct database *database, struct error *error) {
    return database_execute(database, "PRAGMA wal_checkpoint(TRUNCATE)", error);
}

enum error_code database_query(const struct database *database, const char *sql, int64_t *number,
                               struct error *error) {
    sqlite3_stmt *statement = NULL;
    int rc = sqlite3_prepare_v2(database->handle, sql, -1, &statement, NULL);
    if (rc == SQLITE_OK) {
        rc = sqlite3_step(statement);
    }
    if (rc == SQLITE_ROW) {
        *number = sqlite3_column_int64(statement, 0);
    }
    sqlite3_finalize(statement);
    return rc == SQLITE_ROW ? ERROR_NONE : database_error(database, rc, error);
}

enum error_code database_has_table(const struct database *database, const char *table, bool *exists,
                                   struct error *error) {
    int64_t n = 0;
    char sql[96];
    snprintf(sql, sizeof sql, "SELECT count(*) FROM sqlite_schema WHERE name = '%s'", table);
    enum error_code code = database_query(database, sql, &n, error);
    *exists = n > 0;
    return code;
}

/* Returns NULL if the database is not open. */
static sqlite3_file *file_of(const struct database *database) {
    sqlite3_file *file = NULL;
    int rc = database->handle != NULL
                 ? sqlite3_file_control(database->handle, "main", SQLITE_FCNTL_FILE_POINTER, &file)
                 : SQLITE_ERROR;
    return rc == SQLITE_OK && file != NULL && file->pMethods != NULL ? file : NULL;
}

uint64_t database_file_bytes(const struct database *database) {
    sqlite3_file *file = file_of(database);
    sqlite3_int64 size = 0;
    return file != NULL && file->pMethods->xFileSize(file, &size) == SQLITE_OK ? (uint64_t)size : 0;
}

enum error_code database_check_header(const struct database *database, struct error *error) {
    enum { WRITE_VERSION_AT = 18, WRITE_VERSION_MAX = 2 };
    static const char magic[] = "SQLite format 3";
    uint8_t header[WRITE_VERSION_AT + 1];
    sqlite3_file *file = file_of(database);
    /* SQLite itself handles a header that is missing or unreadable. */
    bool has_header = file != NULL &&
                      file->pMethods->xRead(file, header, sizeof header, 0) == SQLITE_OK &&
                      memcmp(header, magic, sizeof magic) == 0;
    return has_header && header[WRITE_VERSION_AT] > WRITE_VERSION_MAX
               ? database_error(database, SQLITE_CORRUPT, error)
               : ERROR_NONE;
}

enum error_code database_check_pages(const struct database *database, struct error *error) {
    sqlite3_stmt *statement = NULL;
    uint64_t failed_before = failed_allocations;
    int rc =
        sqlite3_prepare_v2(database->handle, "PRAGMA integrity_check(1)", -1, &statement, NULL);
    if (rc == SQLITE_OK) {
        rc = sqlite3_step(statement);
    }
    const char *report = rc == SQLITE_ROW ? (const char *)sqlite3_column_text(statement, 0) : NULL;
    enum error_code code = ERROR_NONE;
    if (report == NULL) {
        code = database_error(database, rc == SQLITE_ROW ? SQLITE_NOMEM : rc, error);
    } else if (strcmp(report, "ok") == 0) {
        code = ERROR_NONE;
    } else if (failed_allocations != failed_before) {
        /* The check reports a page that it cannot allocate as a fault of the file. */
        code = database_error(database, SQLITE_NOMEM, error);
    } else {
        code = error_set(error, ERROR_CORRUPT, "%s is corrupt: %s; see docs/corruption.md",
                         database->path, report);
    }
    sqlite3_finalize(statement);
    return code;
}

struct slice database_column(sqlite3_stmt *statement, int column) {
    const void *data = sqlite3_column_blob(statement, column);
    return slice_make(data, data != NULL ? (size_t)sqlite3_column_bytes(statement, column) : 0);
}
