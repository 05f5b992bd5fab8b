/* The files of a shard that a split makes: a copy of its parent's small database, and a second name
 * for each file with rows, whatever their size. Merges drop the other's rows later, on both sides.
 *
 *     | step                                          | a crash after it leaves                  |
 *     |-----------------------------------------------|------------------------------------------|
 *     | the copy `CHILD.incoming-split` applies SPLIT | that, which the parent makes again       |
 *     | it is renamed `CHILD.born`                    | the child's state, whole                 |
 *     | the parent applies SPLIT                      | the same: the parent cannot make it now  |
 *     | the rows get the child's names as well        | the same                                 |
 *     | the database is renamed `CHILD`               | the child, and names that are not needed |
 */
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/machine_internal.h"
#include "node/rows/files.h"

static const char unfinished_suffix[] = ".incoming-split";
static const char born_suffix[] = ".born";

bool machine_entry_splits(struct slice payload) {
    const size_t at = COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE;
    return payload.size > at && payload.data[at] == COMMAND_SPLIT;
}

bool machine_read_split(struct slice payload, struct slot_map *told) {
    struct command_batch batch;
    struct command_origin origin;
    struct command command;
    if (!machine_entry_splits(payload) ||
        command_batch_decode(payload, &batch, NULL) != ERROR_NONE ||
        command_batch_next(&batch, &origin, &command, NULL) != ERROR_NONE) {
        return false;
    }
    struct reader args = reader_make(command.args);
    return slot_map_decode(command_next_arg(&args), told);
}

/* ---- making it ---- */

static enum error_code renumber(const char *path, unsigned shard, struct error *error) {
    struct database database = {.path = mem_strdup(path)};
    char sql[128];
    snprintf(
        sql, sizeof sql,
        "PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF; UPDATE meta SET shard = %u",
        shard);
    int rc =
        sqlite3_open_v2(path, &database.handle,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    enum error_code code = rc == SQLITE_OK ? database_execute(&database, sql, error)
                                           : database_error(&database, rc, error);
    database_close(&database);
    return code;
}

static enum error_code copy(struct machine *parent, const struct machine_options *child,
                            struct error *error) {
    struct rows_snapshot *rows = rows_snapshot_take(parent->rows);
    enum error_code code = rows_snapshot_share(rows, child->path, error);
    rows_snapshot_release(rows);
    code =
        code == ERROR_NONE ? tables_copy_whole(&parent->tables.database, child->path, error) : code;
    return code == ERROR_NONE ? renumber(child->path, child->shard, error) : code;
}

static enum error_code apply_to_copy(const struct machine_options *options,
                                     const struct machine_entry *entry, struct error *error) {
    struct machine *child;
    enum error_code code = machine_open_file(&child, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = machine_apply(child, entry, 1, NULL, NULL, error);
    code = code == ERROR_NONE ? machine_commit_all(child, error) : code;
    code = code == ERROR_NONE ? tables_empty_wal(&child->tables, error) : code;
    machine_abandon(child);
    return code;
}

static enum error_code make(struct machine *parent, const struct machine_options *child,
                            const struct machine_entry *entry, const char *born,
                            struct error *error) {
    enum error_code code = files_remove_all(child->path, "", error);
    code = code == ERROR_NONE ? files_remove_all(born, "-", error) : code;
    code = code == ERROR_NONE ? copy(parent, child, error) : code;
    code = code == ERROR_NONE ? apply_to_copy(child, entry, error) : code;
    code = code == ERROR_NONE ? files_sync(child->path, error) : code;
    code = code == ERROR_NONE ? rows_move_files(child->path, born, error) : code;
    code = code == ERROR_NONE ? files_rename(child->path, born, error) : code;
    if (code != ERROR_NONE) {
        (void)files_remove_all(child->path, "", NULL);
        return code;
    }
    return files_sync_directory_of(born, error);
}

enum error_code machine_make_child(struct machine *parent, const char *cluster, const char *path,
                                   const struct machine_entry *entry, struct error *error) {
    struct slot_map told;
    ASSERT(!parent->is_committing && parent->committed.applied_index + 1 == entry->index);
    if (!machine_read_split(entry->payload, &told)) {
        return error_set(error, ERROR_CORRUPT, "entry %llu is no split",
                         (unsigned long long)entry->index);
    }
    char *unfinished = files_join(path, unfinished_suffix);
    char *born = files_join(path, born_suffix);
    const struct machine_options child = {.path = unfinished,
                                          .cluster = cluster,
                                          .shard = slot_map_newest(&told),
                                          .level_max = parent->level_max};
    enum error_code code =
        splits_is_due(parent, &told) ? make(parent, &child, entry, born, error) : ERROR_NONE;
    mem_free(born);
    mem_free(unfinished);
    slot_map_free(&told);
    return code;
}

/* ---- taking it up ---- */

bool machine_is_born(const char *path) {
    return files_exists(path, born_suffix);
}

char *machine_birth_path(const char *path) {
    return files_join(path, born_suffix);
}

enum error_code machine_forget_birth(const char *path, struct error *error) {
    char *born = files_join(path, born_suffix);
    enum error_code code = ERROR_NONE;
    if (files_exists(born, "")) {
        code = files_remove(born, "", error);
        code = code == ERROR_NONE ? files_sync_directory_of(born, error) : code;
    }
    code = code == ERROR_NONE ? files_remove_all(born, "-", error) : code;
    mem_free(born);
    return code;
}

enum error_code machine_take_birth(const char *path, struct error *error) {
    char *born = files_join(path, born_suffix);
    enum error_code code = files_remove(path, "", error);
    code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
    code = code == ERROR_NONE ? files_remove_all(path, "-", error) : code;
    code = code == ERROR_NONE ? rows_share_files(born, path, error) : code;
    code = code == ERROR_NONE ? files_rename(born, path, error) : code;
    code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
    mem_free(born);
    return code == ERROR_NONE ? machine_forget_birth(path, error) : code;
}
