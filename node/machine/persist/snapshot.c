/* Creates, verifies and installs snapshots, either as a set of files or as one legacy database. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/file/immutable_db.h"
#include "node/machine/machine_internal.h"
#include "os/files.h"

/* ---- writing ---- */

struct machine_export {
    struct machine_snapshot about;
    struct machine_state state;
    struct database tables; /* reads the metadata as of the snapshot */
    struct lsm_snapshot *rows;
    struct machine_options options; /* for machines that read the export; without a path */
};

enum error_code machine_export_begin(struct machine *machine, struct machine_export **out,
                                     struct error *error) {
    struct machine_export *export = mem_zalloc(1, sizeof *export);
    const struct machine_state *flushed = &machine->flushed;
    struct database *tables = &export->tables;
    int64_t n = 0;
    ASSERT(!machine->is_in_memory);
    export->about = (struct machine_snapshot){.index = flushed->applied_index,
                                              .term = flushed->applied_term,
                                              .config_index = flushed->config_index};
    export->state = *flushed;
    export->options = (struct machine_options){
        .shard = machine->shard, .level_max = machine->level_max, .files = machine->files};
    export->rows = lsm_snapshot_take(machine->lsm);
    tables->path = mem_strdup(machine->tables.database.path);
    int rc =
        sqlite3_open_v2(tables->path, &tables->handle,
                        SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    enum error_code code =
        rc == SQLITE_OK ? database_execute(tables, "PRAGMA cell_size_check = ON; BEGIN", error)
                        : database_error(tables, rc, error);
    if (code == ERROR_IO && access(tables->path, F_OK) != 0) {
        code = files_read_error(tables->path, errno, error);
    }
    /* The first read fixes the state that the transaction sees. */
    code =
        code == ERROR_NONE ? database_query(tables, "SELECT count(*) FROM meta", &n, error) : code;
    if (code != ERROR_NONE) {
        machine_export_end(export);
        export = NULL;
    }
    *out = export;
    return code;
}

struct machine_snapshot machine_export_about(const struct machine_export *export) {
    return export->about;
}

static enum error_code fill(struct machine_export *export, const struct database *to,
                            struct error *error) {
    char level[64];
    snprintf(level, sizeof level, "PRAGMA user_version = %u", export->state.level + 1);
    enum error_code code = tables_create(to, "", 0, error);
    code = code == ERROR_NONE ? database_execute(to, lsm_legacy_schema, error) : code;
    code = code == ERROR_NONE ? database_execute(to, level, error) : code;
    code = code == ERROR_NONE ? tables_copy(&export->tables, to, error) : code;
    if (code == ERROR_NONE && export->state.level >= CHECKSUM_LEVEL) {
        code = checksum_verify(&export->tables, error);
        code = code == ERROR_NONE ? checksum_create(to, error) : code;
    }
    database_close(&export->tables); /* an open read transaction makes the WAL grow */
    return code == ERROR_NONE ? lsm_snapshot_export(export->rows, to->handle, error) : code;
}

/* Runs the receiver's check on the finished snapshot, so that a corrupt replica quarantines itself
 * instead of offering its state to others. */
static enum error_code verify_output(const struct machine_export *export, const char *path,
                                     struct error *error) {
    struct machine_options options = export->options;
    struct machine_state state;
    options.path = path;
    return machine_verify(&options, &state, error);
}

enum error_code machine_export_write(struct machine_export *export, const char *path,
                                     struct error *error) {
    struct database to;
    uint64_t size;
    enum error_code code = files_remove(path, "", error);
    code = code == ERROR_NONE
               ? immutable_db_create(&to, path, "PRAGMA auto_vacuum = INCREMENTAL", error)
               : code;
    if (code != ERROR_NONE) {
        return code;
    }
    code = fill(export, &to, error);
    if (code != ERROR_NONE) {
        immutable_db_abandon(&to);
        return code;
    }
    code = immutable_db_finish(&to, &size, error);
    /* Only the checksum of the whole file covers the versions of the rows in a legacy file. */
    if (code == ERROR_NONE && lsm_snapshot_has_legacy_file(export->rows)) {
        code = lsm_snapshot_verify(export->rows, error);
    }
    code = code == ERROR_NONE ? verify_output(export, path, error) : code;
    if (code != ERROR_NONE) {
        (void)files_remove(path, "", NULL);
    }
    return code;
}

enum error_code machine_export_link(struct machine_export *export, const char *path,
                                    struct bundle_parts *parts, bool *is_linked,
                                    struct error *error) {
    /* Below this level, the receiver may run a release that supports only single-file snapshots. */
    *is_linked =
        export->state.level >= MACHINE_LEVEL_3 && lsm_snapshot_link(export->rows, path, parts);
    if (!*is_linked) {
        return ERROR_NONE;
    }
    enum error_code code = tables_copy_whole(&export->tables, path, error);
    database_close(&export->tables);
    code = code == ERROR_NONE ? verify_output(export, path, error) : code;
    if (code != ERROR_NONE) {
        (void)files_remove(path, "", NULL);
        (void)files_remove_all(path, "-", NULL);
        bundle_parts_free(parts);
    }
    return code;
}

void machine_export_end(struct machine_export *export) {
    if (export != NULL) {
        if (export->rows != NULL) {
            lsm_snapshot_release(export->rows);
        }
        database_close(&export->tables);
        mem_free(export);
    }
}

enum error_code machine_export(struct machine *machine, const char *path, struct error *error) {
    struct machine_export *export = NULL;
    enum error_code code = machine_flush(machine, error);
    code = code == ERROR_NONE ? machine_export_begin(machine, &export, error) : code;
    code = code == ERROR_NONE ? machine_export_write(export, path, error) : code;
    machine_export_end(export);
    return code;
}

enum error_code machine_close_to_file(struct machine *machine, struct error *error) {
    char *path = mem_strdup(machine->tables.database.path);
    char *written = files_join(path, ".written");
    const struct machine_options options = {.path = path};
    enum error_code code = machine_export(machine, written, error);
    machine_close(machine);
    code = code == ERROR_NONE ? machine_replace(&options, written, error) : code;
    code = code == ERROR_NONE ? lsm_remove_files(path, error) : code;
    mem_free(written);
    mem_free(path);
    return code;
}

/* ---- checking ---- */

static enum error_code load_rows(struct machine *machine, const struct machine_options *options,
                                 struct error *error) {
    const struct lsm_options rows = {.path = machine->tables.database.path,
                                     .shard = machine->tables.database.handle,
                                     .filter_bytes = options->filter_bytes,
                                     .defers_filters = options->defers_filters,
                                     .files = options->files,
                                     .only_reads = true};
    enum error_code code = lsm_open(&machine->lsm, &rows, error);
    return code == ERROR_NONE ? machine_load(machine, error) : code;
}

static enum error_code load_to_read(struct machine *machine, const struct machine_options *options,
                                    struct error *error) {
    enum error_code code =
        tables_open_to_read(&machine->tables, options->path, machine->level_max, error);
    if (code == ERROR_NONE && options->cluster != NULL) {
        code = machine_check_identity(machine, options, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    return machine->tables.is_old_form ? old_form_load(machine, options->path, error)
                                       : load_rows(machine, options, error);
}

enum error_code machine_export_open(struct machine_export *export, struct machine **machine,
                                    struct error *error) {
    struct machine_options options = export->options;
    options.defers_filters = true; /* Opening then reads only the headers of the SSTables. */
    struct machine *opened = machine_new(&options);
    opened->only_reads = true;
    opened->pinned = export->rows;
    opened->tables.database = export->tables;
    export->rows = NULL;
    export->tables = (struct database){0};
    enum error_code code = tables_verify(&opened->tables, opened->level_max, error);
    code = code == ERROR_NONE ? load_rows(opened, &options, error) : code;
    if (code != ERROR_NONE) {
        machine_abandon(opened);
        opened = NULL;
    }
    *machine = opened;
    return code;
}

enum error_code machine_open_to_read(struct machine **machine,
                                     const struct machine_options *options, struct error *error) {
    *machine = machine_new(options);
    (*machine)->only_reads = true;
    enum error_code code = load_to_read(*machine, options, error);
    if (code != ERROR_NONE) {
        machine_abandon(*machine);
        *machine = NULL;
    }
    return code;
}

enum error_code machine_read_slots(const struct machine_options *options, struct slot_map *slots,
                                   struct error *error) {
    struct machine *machine = machine_new(options);
    enum error_code code =
        tables_open_to_read(&machine->tables, options->path, machine->level_max, error);
    code = code == ERROR_NONE ? machine_check_identity(machine, options, error) : code;
    code = code == ERROR_NONE ? splits_load(machine, error) : code;
    *slots = machine->slots;
    machine->slots = (struct slot_map){0};
    machine_abandon(machine);
    return code;
}

bool machine_is_old_form(const struct machine *machine) {
    return machine->tables.is_old_form;
}

enum error_code machine_verify(const struct machine_options *options, struct machine_state *state,
                               struct error *error) {
    struct machine *machine;
    enum error_code code = machine_open_to_read(&machine, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = machine_check(machine, error);
    *state = machine_state(machine);
    machine_abandon(machine);
    return code;
}

/* ---- replacing ---- */

/* Marks a complete snapshot that has not replaced the old database yet. */
static const char received_suffix[] = ".received";

bool machine_exists(const struct machine_options *options) {
    return files_exists(options->path, "") || files_exists(options->path, received_suffix);
}

static enum error_code remove_durably(const char *path, const char *suffix, struct error *error) {
    enum error_code code = files_remove(path, suffix, error);
    return code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
}

static enum error_code rename_durably(const char *from, const char *to, struct error *error) {
    enum error_code code = files_rename(from, to, error);
    return code == ERROR_NONE ? files_sync_directory_of(to, error) : code;
}

static enum error_code remove_journals(const char *path, struct error *error) {
    static const char *const suffixes[] = {"-wal", "-shm", "-journal"};
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(suffixes[0]) && code == ERROR_NONE; i++) {
        code = remove_durably(path, suffixes[i], error);
    }
    return code;
}

/* While the old database exists, all data files belong to it. After that they belong to the
 * snapshot. The WAL is removed after the old database, which may be corrupt without it, and before
 * the new one arrives, into which SQLite would replay it. */
static enum error_code put_in_place(const char *received, const char *path, struct error *error) {
    enum error_code code = ERROR_NONE;
    if (files_exists(path, "")) {
        code = lsm_remove_files(path, error);
        code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
        code = code == ERROR_NONE ? remove_durably(path, "", error) : code;
    }
    code = code == ERROR_NONE ? remove_journals(path, error) : code;
    code = code == ERROR_NONE ? lsm_move_files(received, path, error) : code;
    return code == ERROR_NONE ? rename_durably(received, path, error) : code;
}

enum error_code machine_replace(const struct machine_options *options, const char *staged,
                                struct error *error) {
    char *received = files_join(options->path, received_suffix);
    enum error_code code = files_sync(staged, error);
    code = code == ERROR_NONE ? lsm_move_files(staged, received, error) : code;
    if (code == ERROR_NONE) {
        code = rename_durably(staged, received, error);
    }
    if (code == ERROR_NONE) {
        code = put_in_place(received, options->path, error);
    }
    mem_free(received);
    return code;
}

/* The old database is intact as long as it exists. It can be ahead of the snapshot if an earlier
 * release, which ignores received snapshots, has continued to use it. */
static enum error_code is_ahead(const struct machine_options *options, const char *received,
                                bool *ahead, struct error *error) {
    struct machine *old = NULL;
    struct machine_options other = *options;
    struct machine_state state;
    *ahead = false;
    if (!files_exists(options->path, "")) {
        return ERROR_NONE;
    }
    enum error_code code = machine_open_file(&old, options, error);
    if (code != ERROR_NONE) {
        return code == ERROR_CORRUPT ? ERROR_NONE : code;
    }
    uint64_t index = machine_state(old).applied_index;
    machine_close(old);
    other.path = received;
    code = machine_verify(&other, &state, error);
    *ahead = code == ERROR_NONE ? index > state.applied_index
                                : code == ERROR_CORRUPT || code == ERROR_VERSION;
    return *ahead ? ERROR_NONE : code;
}

/* Removes the files of an export or a conversion (old_form.c) that a crash interrupted. */
static enum error_code remove_unfinished(const char *path, struct error *error) {
    static const char *const suffixes[] = {".written", ".converted", ".converted-wal",
                                           ".converted-shm", ".converted-journal"};
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0] && code == ERROR_NONE; i++) {
        code = files_remove(path, suffixes[i], error);
    }
    return code;
}

enum error_code machine_finish_replacement(const struct machine_options *options,
                                           struct error *error) {
    enum error_code removed = remove_unfinished(options->path, error);
    if (removed != ERROR_NONE) {
        return removed;
    }
    char *received = files_join(options->path, received_suffix);
    enum error_code code = ERROR_NONE;
    if (files_exists(received, "")) {
        bool ahead = false;
        code = is_ahead(options, received, &ahead, error);
        if (code == ERROR_NONE) {
            code = ahead ? remove_durably(received, "", error)
                         : put_in_place(received, options->path, error);
        }
    }
    code = code == ERROR_NONE ? lsm_remove_files(received, error) : code;
    mem_free(received);
    return code;
}

/* Removing the database is the commit point. When a new one is created, SQLite discards the old
 * WAL, and data files that are not in the manifest are deleted. */
enum error_code machine_remove(const struct machine_options *options, const char *leftovers,
                               struct error *error) {
    enum error_code code = remove_durably(options->path, "", error);
    code = code == ERROR_NONE ? remove_journals(options->path, error) : code;
    return code == ERROR_NONE ? lsm_move_files(options->path, leftovers, error) : code;
}

/* ---- bootstrapping a new cluster ---- */

enum error_code machine_adopt(const struct machine_options *options, struct slice config,
                              struct error *error) {
    struct database database = {.path = mem_strdup(options->path)};
    struct checksum_transaction transaction = {0};
    sqlite3_stmt *put = NULL;
    int rc =
        sqlite3_open_v2(options->path, &database.handle,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    enum error_code code = rc == SQLITE_OK
                               ? database_execute(&database, "PRAGMA synchronous = EXTRA", error)
                               : database_error(&database, rc, error);
    code = code == ERROR_NONE ? checksum_begin(&database, &transaction, error) : code;
    if (code == ERROR_NONE) {
        rc = sqlite3_prepare_v2(database.handle,
                                "UPDATE meta SET cluster = ?1, config = ?2, shard = ?3, "
                                "config_index = applied_index",
                                -1, &put, NULL);
        (void)sqlite3_bind_text(put, 1, options->cluster, -1, SQLITE_STATIC);
        (void)sqlite3_bind_blob64(put, 2, config.data, config.size, SQLITE_STATIC);
        (void)sqlite3_bind_int64(put, 3, options->shard);
        rc = rc == SQLITE_OK ? sqlite3_step(put) : rc;
        code = rc == SQLITE_DONE ? ERROR_NONE : database_error(&database, rc, error);
    }
    code = code == ERROR_NONE ? checksum_end_transaction(&database, &transaction, error) : code;
    database_close(&database);
    code = code == ERROR_NONE ? files_sync(options->path, error) : code;
    return code == ERROR_NONE ? files_sync_directory_of(options->path, error) : code;
}
