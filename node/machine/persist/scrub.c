#include "node/machine/persist/scrub.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/machine/persist/recount.h"
#include "node/machine/persist/snapshot.h"
#include "os/files.h"
#include "os/fs.h"

enum { STEP_BYTES = 4 << 20, PIECE_BYTES = 128 << 10, RECOUNT_STEP_BYTES = STEP_BYTES };

bool machine_verifies_reads(struct machine *machine) {
    return !lsm_has_legacy_rows(machine->keyspace.lsm);
}

/* Replaces the next range of the file in the page cache by what the disk holds. The verification
 * that follows the last range then needs no further I/O, so the caller can pace all of it. */
static enum error_code reload_range(const char *path, struct scrub_cursor *cursor,
                                    struct error *error) {
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return files_read_error(path, errno, error);
    }
    (void)posix_fadvise(fd, (off_t)cursor->offset, STEP_BYTES, POSIX_FADV_DONTNEED);
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    ssize_t n = PIECE_BYTES;
    while (n == PIECE_BYTES && cursor->step_bytes < STEP_BYTES) {
        n = fs_read_at(fd, cursor->offset + cursor->step_bytes, piece, PIECE_BYTES);
        cursor->step_bytes += n > 0 ? (uint64_t)n : 0;
    }
    enum error_code code = n >= 0 ? ERROR_NONE : files_read_error(path, errno, error);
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
        cursor->phase = SCRUB_PIN;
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

static enum error_code scrub_files(struct machine *machine, struct scrub_cursor *cursor,
                                   struct error *error) {
    struct lsm_snapshot *files = lsm_snapshot_take(machine->keyspace.lsm);
    struct bundle_parts parts = {0};
    lsm_snapshot_list(files, &parts);
    for (unsigned i = 0; i < parts.n && cursor->phase == SCRUB_START; i++) {
        uint64_t id = id_of(&parts.items[i]);
        cursor->last_file = id > cursor->last_file ? id : cursor->last_file;
    }
    cursor->phase = SCRUB_FILES;
    enum error_code code = scrub_next_file(machine->tables.database.path, &parts, cursor, error);
    bundle_parts_free(&parts);
    lsm_snapshot_release(files);
    return code;
}

static enum error_code begin_recount(struct machine *machine, struct scrub_cursor *cursor,
                                     struct machine_export *export, struct error *error) {
    struct machine *flushed;
    recount_cancel(&machine->scrub_recount);
    enum error_code code = machine_export_open(export, &flushed, error);
    if (code != ERROR_NONE) {
        return code;
    }
    cursor->step_bytes = database_file_bytes(&flushed->tables.database);
    return recount_begin(&machine->scrub_recount, flushed, error);
}

enum error_code machine_scrub(struct machine *machine, struct scrub_cursor *cursor,
                              struct machine_export *export, struct error *error) {
    cursor->step_bytes = 0;
    if (cursor->phase < SCRUB_PIN) {
        return scrub_files(machine, cursor, error);
    }
    enum error_code code =
        cursor->phase == SCRUB_PIN ? begin_recount(machine, cursor, export, error) : ERROR_NONE;
    /* The machine was replaced, or another cursor has finished the recount and taken its result. */
    if (machine->scrub_recount == NULL) {
        cursor->phase = SCRUB_PIN;
        return code;
    }
    uint64_t bytes = cursor->is_urgent ? UINT64_MAX : THRESHOLD(RECOUNT_STEP_BYTES);
    code = recount_step(&machine->scrub_recount, &bytes, error);
    cursor->step_bytes += bytes;
    cursor->phase =
        code == ERROR_NONE && machine->scrub_recount == NULL ? SCRUB_DONE : SCRUB_RECOUNT;
    return code;
}
