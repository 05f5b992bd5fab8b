/* Creates the files of a split's child shard: a copy of the parent's metadata database, and a hard
 * link to each data file. Later compactions in each shard drop the other shard's rows.
 *
 * Clients wait during these steps, so nothing is deleted from the copy. Instead, its table `birth`
 * holds the SPLIT entry, which is applied whenever the child is opened before its first flush.
 *
 *     | step                                          | state after a crash                    |
 *     |-----------------------------------------------|----------------------------------------|
 *     | the copy `CHILD.incoming-split` gets SPLIT    | the parent creates the copy again      |
 *     | the copy is renamed `CHILD.born`              | the child's state is complete          |
 *     | the parent applies SPLIT                      | the same, but it cannot be recreated   |
 *     | the data files are linked to the child's name | the same                               |
 *     | the database is renamed `CHILD`               | the child exists, with leftover links  | */
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/exec/splits.h"
#include "node/machine/persist/instance.h"
#include "os/files.h"

static const char unfinished_suffix[] = ".incoming-split";
static const char pending_suffix[] = ".born";

bool machine_read_split(struct slice payload, struct slot_map *splits) {
    struct command_batch batch;
    struct gateway_request_id request_id;
    struct command command;
    if (!command_batch_is_split(payload) ||
        command_batch_decode(payload, &batch, NULL) != ERROR_NONE ||
        command_batch_next(&batch, &request_id, &command, NULL) != ERROR_NONE) {
        return false;
    }
    struct reader args = reader_make(command.args);
    return slot_map_decode(command_next_arg(&args), splits);
}

/* ---- creating the child's state ---- */

struct lsm_metadata *machine_copy_metadata(struct machine *parent) {
    return lsm_copy_metadata(parent->keyspace.lsm);
}

static enum error_code put_entry(const struct database *database, const struct machine_entry *entry,
                                 struct error *error) {
    sqlite3_stmt *put = NULL;
    int rc = sqlite3_prepare_v2(database->handle, "INSERT INTO birth VALUES (?1, ?2, ?3)", -1, &put,
                                NULL);
    (void)sqlite3_bind_int64(put, 1, (int64_t)entry->index);
    (void)sqlite3_bind_int64(put, 2, (int64_t)entry->term);
    (void)sqlite3_bind_blob64(put, 3, entry->payload.data, entry->payload.size, SQLITE_STATIC);
    rc = rc == SQLITE_OK ? sqlite3_step(put) : rc;
    enum error_code code = rc == SQLITE_DONE ? ERROR_NONE : database_error(database, rc, error);
    sqlite3_finalize(put);
    return code;
}

/* Stores the child's shard number and the SPLIT entry in the copy. */
static enum error_code record_split(const struct machine_options *child,
                                    const struct machine_entry *entry, struct error *error) {
    struct database database = {.path = mem_strdup(child->path)};
    struct checksum_transaction transaction = {0};
    char sql[256];
    snprintf(sql, sizeof sql,
             "UPDATE meta SET shard = %u; CREATE TABLE birth"
             " (log_index INTEGER NOT NULL, term INTEGER NOT NULL, entry BLOB NOT NULL)",
             child->shard);
    int rc =
        sqlite3_open_v2(child->path, &database.handle,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    enum error_code code =
        rc == SQLITE_OK
            ? database_execute(&database,
                               "PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF", error)
            : database_error(&database, rc, error);
    code = code == ERROR_NONE ? checksum_begin(&database, &transaction, error) : code;
    code = code == ERROR_NONE ? database_execute(&database, sql, error) : code;
    code = code == ERROR_NONE ? put_entry(&database, entry, error) : code;
    code = code == ERROR_NONE ? checksum_end_transaction(&database, &transaction, error) : code;
    code = code == ERROR_NONE ? database_checkpoint(&database, error) : code;
    database_close(&database);
    return code;
}

static enum error_code copy_parent_files(struct machine *parent, const char *path,
                                         struct error *error) {
    struct lsm_snapshot *rows = lsm_snapshot_take(parent->keyspace.lsm);
    enum error_code code = lsm_snapshot_share(rows, path, error);
    lsm_snapshot_release(rows);
    return code == ERROR_NONE ? tables_copy_whole(&parent->tables.database, path, error) : code;
}

static enum error_code create_child_files(struct machine *parent,
                                          const struct machine_options *child,
                                          const struct machine_entry *entry, const char *pending,
                                          struct error *error) {
    enum error_code code = files_remove_all(child->path, "", error);
    code = code == ERROR_NONE ? files_remove_all(pending, "-", error) : code;
    code = code == ERROR_NONE ? copy_parent_files(parent, child->path, error) : code;
    code = code == ERROR_NONE ? record_split(child, entry, error) : code;
    code = code == ERROR_NONE ? files_sync(child->path, error) : code;
    code = code == ERROR_NONE ? lsm_move_files(child->path, pending, error) : code;
    code = code == ERROR_NONE ? files_rename(child->path, pending, error) : code;
    if (code != ERROR_NONE) {
        (void)files_remove_all(child->path, "", NULL);
        return code;
    }
    return files_sync_directory_of(pending, error);
}

enum error_code machine_make_child(struct machine *parent, const char *path,
                                   const struct machine_entry *entry, struct error *error) {
    struct slot_map splits;
    ASSERT(!parent->is_flushing && parent->flushed.applied_index + 1 == entry->index);
    if (!machine_read_split(entry->payload, &splits)) {
        return error_set(error, ERROR_CORRUPT,
                         "cannot create the new shard: log entry %llu is not a split command",
                         (unsigned long long)entry->index);
    }
    char *unfinished = files_path_with_suffix(path, unfinished_suffix);
    char *pending = files_path_with_suffix(path, pending_suffix);
    const struct machine_options child = {.path = unfinished, .shard = slot_map_newest(&splits)};
    enum error_code code = splits_would_take_effect(&parent->catalog, &splits)
                               ? create_child_files(parent, &child, entry, pending, error)
                               : ERROR_NONE;
    mem_free(pending);
    mem_free(unfinished);
    slot_map_free(&splits);
    return code;
}

/* ---- installing the child's state ---- */

bool machine_has_pending_child(const char *path) {
    return files_exists(path, pending_suffix);
}

char *machine_pending_child_path(const char *path) {
    return files_path_with_suffix(path, pending_suffix);
}

enum error_code machine_remove_pending_child(const char *path, struct error *error) {
    char *pending = files_path_with_suffix(path, pending_suffix);
    enum error_code code = ERROR_NONE;
    if (files_exists(pending, "")) {
        code = files_remove(pending, "", error);
        code = code == ERROR_NONE ? files_sync_directory_of(pending, error) : code;
    }
    code = code == ERROR_NONE ? files_remove_all(pending, "-", error) : code;
    mem_free(pending);
    return code;
}

static enum error_code remove_installed(const char *path, struct error *error) {
    enum error_code code = files_remove(path, "", error);
    code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
    return code == ERROR_NONE ? files_remove_all(path, "-", error) : code;
}

enum error_code machine_remove_child(const char *path, struct error *error) {
    enum error_code code = machine_remove_pending_child(path, error);
    code = code == ERROR_NONE ? remove_installed(path, error) : code;
    return code == ERROR_NONE ? files_remove_all(path, ".", error) : code; /* a received snapshot */
}

enum error_code machine_install_child(const char *path, struct error *error) {
    char *pending = files_path_with_suffix(path, pending_suffix);
    enum error_code code = remove_installed(path, error);
    code = code == ERROR_NONE ? lsm_share_files(pending, path, error) : code;
    code = code == ERROR_NONE ? files_rename(pending, path, error) : code;
    code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
    mem_free(pending);
    return code == ERROR_NONE ? machine_remove_pending_child(path, error) : code;
}
