#include "node/lsm/file/immutable_db.h"

#include "base/assert.h"
#include "base/mem.h"
#include "os/files.h"

#define CHECKED(call, file, error)                                                                 \
    do {                                                                                           \
        int rc_ = (call);                                                                          \
        if (rc_ != SQLITE_OK) {                                                                    \
            return database_error(file, rc_, error);                                               \
        }                                                                                          \
    } while (0)

static enum error_code open_file(struct database *file, const char *path, int flags,
                                 const char *sql, struct error *error) {
    *file = (struct database){.path = mem_strdup(path)};
    int rc = sqlite3_open_v2(path, &file->handle,
                             flags | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    if (rc == SQLITE_OK) {
        /* There are many such connections, each with one table or two. */
        (void)sqlite3_db_config(file->handle, SQLITE_DBCONFIG_LOOKASIDE, NULL, 0, 0);
        rc = sqlite3_exec(file->handle, sql, NULL, NULL, NULL);
    }
    return rc == SQLITE_OK ? ERROR_NONE : database_error(file, rc, error);
}

enum error_code immutable_db_create(struct database *file, const char *path, const char *schema,
                                    struct error *error) {
    enum error_code code =
        open_file(file, path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE,
                  "PRAGMA page_size = 4096; PRAGMA locking_mode = EXCLUSIVE;"
                  "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -512;",
                  error);
    if (code == ERROR_NONE) {
        code = database_execute(file, schema, error);
    }
    if (code == ERROR_NONE) {
        code = database_execute(file, "BEGIN", error);
    }
    if (code != ERROR_NONE) {
        immutable_db_abandon(file);
    }
    return code;
}

static sqlite3_file *file_of(const struct database *file) {
    sqlite3_file *opened = NULL;
    int rc = sqlite3_file_control(file->handle, "main", SQLITE_FCNTL_FILE_POINTER, &opened);
    ASSERT(rc == SQLITE_OK && opened != NULL);
    return opened;
}

static enum error_code finish(struct database *file, uint64_t *bytes, struct error *error) {
    sqlite3_int64 size = 0;
    enum error_code code = database_execute(file, "COMMIT", error);
    if (code != ERROR_NONE) {
        return code;
    }
    CHECKED(file_of(file)->pMethods->xSync(file_of(file), SQLITE_SYNC_NORMAL), file, error);
    CHECKED(file_of(file)->pMethods->xFileSize(file_of(file), &size), file, error);
    *bytes = (uint64_t)size;
    return ERROR_NONE;
}

enum error_code immutable_db_finish(struct database *file, uint64_t *bytes, struct error *error) {
    enum error_code code = finish(file, bytes, error);
    if (code != ERROR_NONE) {
        immutable_db_abandon(file);
    } else {
        database_close(file);
    }
    return code;
}

void immutable_db_abandon(struct database *file) {
    char *path = mem_strdup(file->path);
    database_close(file);
    (void)files_remove(path, "", NULL);
    mem_free(path);
}

/* The connection takes no locks. While any connection holds a lock on a file, SQLite keeps the
 * descriptors of closed connections to that file open, and the file cache could not count them. */
enum error_code immutable_db_connect(struct database *file, struct error *error) {
    return database_connect_immutable(
        file, NULL, "PRAGMA cache_size = -256; PRAGMA mmap_size = 1099511627776", error);
}

sqlite3_stmt *immutable_db_prepare(struct database *file, const char *sql, struct error *error) {
    sqlite3_stmt *statement = NULL;
    int rc = sqlite3_prepare_v3(file->handle, sql, -1, SQLITE_PREPARE_PERSISTENT, &statement, NULL);
    if (rc != SQLITE_OK) {
        file->failed = database_error(file, rc, error);
    }
    return statement;
}

enum error_code immutable_db_run(struct database *file, sqlite3_stmt *statement,
                                 struct error *error) {
    int rc = sqlite3_step(statement);
    enum error_code code = rc == SQLITE_DONE ? ERROR_NONE : database_error(file, rc, error);
    (void)sqlite3_reset(statement);
    return code;
}

enum error_code immutable_db_put(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                 struct slice bytes, struct error *error) {
    (void)sqlite3_bind_int64(statement, 1, (int64_t)number);
    (void)sqlite3_bind_blob64(statement, 2, bytes.size > 0 ? (const void *)bytes.data : "",
                              bytes.size, SQLITE_STATIC);
    return immutable_db_run(file, statement, error);
}

enum error_code immutable_db_get(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                 struct slice *bytes, struct error *error) {
    (void)sqlite3_bind_int64(statement, 1, (int64_t)number);
    return immutable_db_next(file, statement, number, bytes, error);
}

enum error_code immutable_db_next(struct database *file, sqlite3_stmt *statement, uint64_t number,
                                  struct slice *bytes, struct error *error) {
    int rc = sqlite3_step(statement);
    if (rc == SQLITE_ROW) {
        *bytes = database_column(statement, 0);
        return ERROR_NONE;
    }
    (void)sqlite3_reset(statement);
    return rc == SQLITE_DONE ? immutable_db_corrupt_error(file, "part", number, error)
                             : database_error(file, rc, error);
}

enum error_code immutable_db_corrupt_error(const struct database *file, const char *what,
                                           uint64_t number, struct error *error) {
    return error_set(
        error, ERROR_CORRUPT,
        "%s is corrupt: %s %llu does not match its checksum or is missing; see docs/corruption.md",
        file->path, what, (unsigned long long)number);
}
