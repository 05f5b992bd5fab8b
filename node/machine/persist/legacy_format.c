#include "node/machine/persist/legacy_format.h"

#include <stdio.h>

#include "base/mem.h"
#include "node/machine/persist/flush.h"
#include "node/machine/persist/load.h"
#include "node/machine/persist/recount.h"
#include "os/files.h"

/* A legacy file is a complete shard, so its rows must add up to its own totals. */
static enum error_code begin_recount(struct machine *machine, enum file_kind kind,
                                     struct error *error) {
    struct machine *legacy;
    char *path = bundle_path(machine->tables.database.path, kind, LEGACY_FILE);
    const struct machine_options options = {.path = path, .level_max = machine->executor.level_max};
    enum error_code code = machine_open_to_read(&legacy, &options, error);
    if (code == ERROR_VERSION) { /* The format was a known one when the file was adopted. */
        code = database_error(&(struct database){.path = path}, SQLITE_CORRUPT, error);
    }
    mem_free(path);
    return code == ERROR_NONE ? recount_begin(&machine->legacy_recount, legacy, error) : code;
}

enum error_code legacy_format_verify_step(void *data, struct legacy_verify_step step, bool *is_done,
                                          struct error *error) {
    struct machine *machine = data;
    if (step.restarts) {
        recount_cancel(&machine->legacy_recount);
    }
    enum error_code code =
        machine->legacy_recount == NULL ? begin_recount(machine, step.kind, error) : ERROR_NONE;
    code = code == ERROR_NONE ? recount_step(&machine->legacy_recount, &step.bytes, error) : code;
    *is_done = code == ERROR_NONE && machine->legacy_recount == NULL;
    return code;
}

/* ---- converting ---- */

static enum error_code copy(struct machine *machine, const struct database *old,
                            struct error *error) {
    const struct database *to = &machine->tables.database;
    char sql[64];
    int64_t format = 0;
    enum error_code code = database_query(old, "PRAGMA user_version", &format, error);
    machine->tables.level = (unsigned)format - 1;
    snprintf(sql, sizeof sql, "BEGIN IMMEDIATE; UPDATE form SET level = %u", machine->tables.level);
    code = code == ERROR_NONE ? database_execute(to, sql, error) : code;
    code = code == ERROR_NONE ? tables_copy(old, to, error) : code;
    return code == ERROR_NONE ? database_execute(to, "COMMIT", error) : code;
}

/* Builds the new database at `unfinished` from the legacy one. */
static enum error_code build_converted_database(struct machine *machine,
                                                const struct machine_options *options,
                                                const struct database *old, const char *unfinished,
                                                struct error *error) {
    const struct tables_options tables = {.path = unfinished,
                                          .cluster = options->cluster,
                                          .shard = options->shard,
                                          .level_max = machine->executor.level_max};
    enum error_code code = tables_open(&machine->tables, &tables, error);
    code = code == ERROR_NONE ? copy(machine, old, error) : code;
    code = code == ERROR_NONE
               ? machine_open_rows(machine, options, legacy_format_verify_step, error)
               : code;
    code =
        code == ERROR_NONE ? lsm_adopt_legacy(machine->keyspace.lsm, options->path, error) : code;
    code = code == ERROR_NONE ? machine_save_manifest(machine, error) : code;
    code = code == ERROR_NONE ? machine_load_legacy(machine, old, error) : code;
    code = code == ERROR_NONE ? machine_flush_now(machine, error) : code;
    return code == ERROR_NONE ? database_checkpoint(&machine->tables.database, error) : code;
}

/* Makes sure that a closed database has no WAL. SQLite silently leaves it behind if another process
 * has the database open, or after an I/O error. The exclusive lock tells the two cases apart. */
static enum error_code remove_wal(const char *path, struct error *error) {
    if (!files_exists(path, "-wal")) {
        return ERROR_NONE;
    }
    struct database database = {.path = mem_strdup(path)};
    int64_t is_busy = 0;
    int rc =
        sqlite3_open_v2(path, &database.handle,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    enum error_code code = rc == SQLITE_OK ? database_execute(&database,
                                                              "PRAGMA locking_mode = EXCLUSIVE;"
                                                              "PRAGMA synchronous = FULL",
                                                              error)
                                           : database_error(&database, rc, error);
    if (code == ERROR_NONE) {
        code = database_query(&database, "PRAGMA wal_checkpoint(TRUNCATE)", &is_busy, error);
    }
    if (code == ERROR_NONE) {
        code = is_busy != 0 ? database_error(&database, SQLITE_BUSY, error)
                            : files_remove(path, "-wal", error);
    }
    database_close(&database);
    return code;
}

enum error_code legacy_format_convert(const struct machine_options *options, struct error *error) {
    char *unfinished = files_path_with_suffix(options->path, ".converted");
    enum error_code code = remove_wal(options->path, error);
    if (code == ERROR_NONE) {
        struct machine *machine = machine_new(options);
        struct database old;
        code = database_open_immutable(&old, options->path, NULL, error);
        code = code == ERROR_NONE
                   ? build_converted_database(machine, options, &old, unfinished, error)
                   : code;
        machine_free(machine);
        database_close(&old);
    }
    code = code == ERROR_NONE ? remove_wal(unfinished, error) : code;
    code = code == ERROR_NONE ? files_sync(unfinished, error) : code;
    code = code == ERROR_NONE ? files_rename(unfinished, options->path, error) : code;
    code = code == ERROR_NONE ? files_sync_directory_of(options->path, error) : code;
    mem_free(unfinished);
    return code;
}
