#include "node/machine/scrub.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/machine/machine_internal.h"
#include "os/fs.h"

enum { STEP_BYTES = 4 << 20, PIECE_BYTES = 128 << 10 };

bool machine_verifies_reads(struct machine *machine) {
    return !lsm_has_legacy_rows(machine->lsm);
}

/* A new connection is needed because the machine's own has most pages in its cache. */
static enum error_code verify_metadata(const char *path, struct scrub_cursor *cursor,
                                       struct error *error) {
    if (access(path, F_OK) != 0) {
        return database_read_error(path, errno, error);
    }
    struct database database = {.path = mem_strdup(path)};
    bool has_checksum = false;
    int64_t n = 0;
    int rc =
        sqlite3_open_v2(path, &database.handle,
                        SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    enum error_code code = rc == SQLITE_OK ? database_check_header(&database, error)
                                           : database_error(&database, rc, error);
    code = code == ERROR_NONE
               ? database_execute(&database, "PRAGMA cell_size_check = ON; BEGIN", error)
               : code;
    code =
        code == ERROR_NONE ? database_query(&database, "SELECT level FROM form", &n, error) : code;
    code =
        code == ERROR_NONE ? database_has_table(&database, "checksum", &has_checksum, error) : code;
    if (code == ERROR_NONE && (has_checksum || n >= CHECKSUM_LEVEL)) {
        code = checksum_verify(&database, error);
    }
    code = code == ERROR_NONE ? database_check_pages(&database, error) : code;
    cursor->step_bytes = database_file_bytes(&database);
    database_close(&database);
    return code;
}

/* Replaces the next range of the file in the page cache by what the disk holds. The verification
 * that follows the last range then needs no further I/O, so the caller can pace all of it. */
static enum error_code reload_range(const char *path, struct scrub_cursor *cursor,
                                    struct error *error) {
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return database_read_error(path, errno, error);
    }
    (void)posix_fadvise(fd, (off_t)cursor->offset, STEP_BYTES, POSIX_FADV_DONTNEED);
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    ssize_t n = PIECE_BYTES;
    while (n == PIECE_BYTES && cursor->step_bytes < STEP_BYTES) {
        n = fs_read_at(fd, cursor->offset + cursor->step_bytes, piece, PIECE_BYTES);
        cursor->step_bytes += n > 0 ? (uint64_t)n : 0;
    }
    enum error_code code = n >= 0 ? ERROR_NONE : database_read_error(path, errno, error);
    cursor->offset += cursor->step_bytes;
    mem_free(piece);
    (void)close(fd);
    return code;
}

/* A legacy file is listed as both kinds, with the same number. */
static uint64_t id_of(const struct bundle_part *part) {
    return 2 * part->number + (part->kind == FILE_BLOB);
}

static enum error_code scrub_next_file(const char *database, const struct bundle_parts *parts,
                                       struct scrub_cursor *cursor, struct error *error) {
    const struct bundle_part *next = NULL;
    for (unsigned i = 0; i < parts->n; i++) {
        uint64_t id = id_of(&parts->items[i]);
        if (id >= cursor->file && id <= cursor->last_file && (next == NULL || id < id_of(next))) {
            next = &parts->items[i];
        }
    }
    if (next == NULL) {
        cursor->is_done = true;
        return ERROR_NONE;
    }
    cursor->offset = id_of(next) == cursor->file ? cursor->offset : 0;
    cursor->file = id_of(next);
    char *path = bundle_path(database, next->kind, next->number);
    enum error_code code = reload_range(path, cursor, error);
    if (code == ERROR_NONE && cursor->step_bytes < STEP_BYTES) {
        code = lsm_verify_file(path, *next, error);
        cursor->file += code == ERROR_NONE;
        cursor->offset = 0;
    }
    mem_free(path);
    return code;
}

enum error_code machine_scrub(struct machine *machine, struct scrub_cursor *cursor,
                              struct error *error) {
    const char *path = machine->tables.database.path;
    struct lsm_snapshot *files = lsm_snapshot_take(machine->lsm);
    struct bundle_parts parts = {0};
    enum error_code code;
    lsm_snapshot_list(files, &parts);
    cursor->step_bytes = 0;
    if (cursor->has_begun) {
        code = scrub_next_file(path, &parts, cursor, error);
    } else {
        for (unsigned i = 0; i < parts.n; i++) {
            uint64_t id = id_of(&parts.items[i]);
            cursor->last_file = id > cursor->last_file ? id : cursor->last_file;
        }
        code = verify_metadata(path, cursor, error);
        cursor->has_begun = code == ERROR_NONE;
    }
    bundle_parts_free(&parts);
    lsm_snapshot_release(files);
    return code;
}
