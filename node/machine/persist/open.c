/* Opens, closes, replaces and removes a shard. */
#include <errno.h>
#include <sys/stat.h>

#include "node/machine/persist/flush.h"
#include "node/machine/persist/legacy_format.h"
#include "node/machine/persist/load.h"
#include "node/machine/persist/recount.h"
#include "os/files.h"

/* ---- opening and closing ---- */

static enum error_code open_tables(struct machine *machine, const struct machine_options *options,
                                   struct error *error) {
    const struct tables_options tables = {.path = options->path,
                                          .cluster = options->cluster,
                                          .shard = options->shard,
                                          .level_max = machine->executor.level_max,
                                          .is_in_memory = options->is_in_memory};
    enum error_code code = tables_open(&machine->tables, &tables, error);
    if (code == ERROR_NONE) {
        code = machine_check_identity(machine, options, error);
    }
    if (code == ERROR_NONE && machine->tables.is_legacy) {
        code = database_checkpoint(&machine->tables.database, error);
        tables_close(&machine->tables);
        code = code == ERROR_NONE ? legacy_format_convert(options, error) : code;
        code = code == ERROR_NONE ? tables_open(&machine->tables, &tables, error) : code;
    }
    return code;
}

/* A child shard that has never flushed applies its SPLIT entry: see child.c. */
static enum error_code apply_pending_split(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    bool found = false;
    enum error_code code = database_has_table(&tables->database, "birth", &found, error);
    if (code != ERROR_NONE || !found) {
        return code;
    }
    code = tables_step(tables, STATEMENT_PENDING_SPLIT_GET, &found, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct buffer payload = {0};
    struct machine_entry entry = {.kind = MACHINE_COMMANDS};
    if (found) {
        buffer_append_slice(&payload, tables_bytes(tables, STATEMENT_PENDING_SPLIT_GET, 2));
        entry.index = tables_u64(tables, STATEMENT_PENDING_SPLIT_GET, 0);
        entry.term = tables_u64(tables, STATEMENT_PENDING_SPLIT_GET, 1);
        entry.payload = buffer_slice(&payload);
        tables_reset(tables, STATEMENT_PENDING_SPLIT_GET);
    }
    statement_queue(&machine->catalog.statements, STATEMENT_PENDING_SPLIT_CLEAR, NULL, 0);
    statement_queue(&machine->catalog.statements, STATEMENT_PENDING_SPLIT_DROP, NULL, 0);
    code = entry.index == machine->catalog.state.applied_index + 1 &&
                   command_batch_is_split(entry.payload)
               ? machine_apply(machine, &entry, 1, NULL, NULL, error)
               : error_set(error, ERROR_CORRUPT,
                           "%s is corrupt: the record of the split that created it is missing; "
                           "see docs/corruption.md",
                           tables->database.path);
    buffer_free(&payload);
    return code;
}

/* A full disk must not keep the node from starting. The next flush then stores the repair. */
static enum error_code load_and_repair(struct machine *machine, struct error *error) {
    machine->may_have_wrong_digests = true;
    enum error_code code = machine_load(machine, error);
    if (code == ERROR_NONE && machine->catalog.state.has_repaired_digests) {
        code = machine_flush_tables(machine, error);
        if (code == ERROR_NOSPACE) {
            return ERROR_NONE;
        }
    }
    machine->may_have_wrong_digests = false;
    return code;
}

static enum error_code open_files(struct machine *machine, const struct machine_options *options,
                                  struct error *error) {
    enum error_code code = open_tables(machine, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = machine_open_rows(machine, options, legacy_format_verify_step, error);
    if (code == ERROR_NONE) {
        code = load_and_repair(machine, error);
    }
    if (code == ERROR_NONE) {
        code = apply_pending_split(machine, error);
    }
    /* A new file's directory entry must be durable before the file is used. */
    if (code == ERROR_NONE && !options->is_in_memory && machine->catalog.state.applied_index == 0) {
        code = files_sync_directory_of(options->path, error);
    }
    return code;
}

/* Like machine_open(), but does not check for a received snapshot. */
static enum error_code open_existing(struct machine **machine,
                                     const struct machine_options *options, struct error *error) {
    *machine = machine_new(options);
    enum error_code code = open_files(*machine, options, error);
    if (code != ERROR_NONE) {
        machine_abandon(*machine);
        *machine = NULL;
    }
    return code;
}

void machine_abandon(struct machine *machine) {
    recount_cancel(&machine->scrub_recount);
    recount_cancel(&machine->legacy_recount);
    machine_free(machine);
}

void machine_close(struct machine *machine) {
    if (machine != NULL) {
        (void)machine_flush_all(machine, NULL); /* on failure, the log is replayed */
        machine_abandon(machine);
    }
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
static enum error_code install_received(const char *received, const char *path,
                                        struct error *error) {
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
    char *received = files_path_with_suffix(options->path, received_suffix);
    enum error_code code = files_sync(staged, error);
    code = code == ERROR_NONE ? lsm_move_files(staged, received, error) : code;
    if (code == ERROR_NONE) {
        code = rename_durably(staged, received, error);
    }
    if (code == ERROR_NONE) {
        code = install_received(received, options->path, error);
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
    enum error_code code = open_existing(&old, options, error);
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

/* Removes the files of an export or a conversion (legacy_format.c) that a crash interrupted. */
static enum error_code remove_unfinished(const char *path, struct error *error) {
    static const char *const suffixes[] = {".written", ".converted", ".converted-wal",
                                           ".converted-shm", ".converted-journal"};
    enum error_code code = ERROR_NONE;
    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0] && code == ERROR_NONE; i++) {
        code = files_remove(path, suffixes[i], error);
    }
    return code;
}

enum error_code machine_clean_up(const struct machine_options *options, struct error *error) {
    enum error_code removed = remove_unfinished(options->path, error);
    if (removed != ERROR_NONE) {
        return removed;
    }
    char *received = files_path_with_suffix(options->path, received_suffix);
    enum error_code code = ERROR_NONE;
    if (files_exists(received, "")) {
        bool ahead = false;
        code = is_ahead(options, received, &ahead, error);
        if (code == ERROR_NONE) {
            code = ahead ? remove_durably(received, "", error)
                         : install_received(received, options->path, error);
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

/* Opening such a database would create an empty one, and delete the data files as unlisted. SQLite
 * treats a file of one byte as empty. */
static bool is_missing_or_empty(const char *path) {
    struct stat file;
    return stat(path, &file) == 0 ? file.st_size <= 1 : errno == ENOENT;
}

enum error_code machine_open(struct machine **machine, const struct machine_options *options,
                             struct error *error) {
    *machine = NULL;
    enum error_code code = options->is_in_memory ? ERROR_NONE : machine_clean_up(options, error);
    if (code == ERROR_NONE && options->must_exist && is_missing_or_empty(options->path)) {
        return error_set(error, ERROR_CORRUPT, "shard %u is corrupt: %s is missing or empty",
                         options->shard, options->path);
    }
    return code == ERROR_NONE ? open_existing(machine, options, error) : code;
}
