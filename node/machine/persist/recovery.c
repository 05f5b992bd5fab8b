#include "node/machine/persist/recovery.h"

#include <stdio.h>

#include "base/mem.h"
#include "node/machine/catalog/level.h"
#include "node/machine/exec/splits.h"
#include "node/machine/persist/flush.h"
#include "os/files.h"

/* --- staged copies ---------------------------------------------------------------------------- */

char *machine_staged_path(const char *data_dir, unsigned shard) {
    char name[32];
    snprintf(name, sizeof name, "/recovery-%u.db", shard);
    return files_path_with_suffix(data_dir, name);
}

unsigned machine_staged_slot(const struct slot_map *slots, unsigned shard) {
    unsigned slot = 0;
    while (slot < SLOT_COUNT - 1 && slot_map_owner(slots, slot) != shard) {
        slot++;
    }
    return slot;
}

enum error_code machine_stage(const struct machine_options *options, bool is_ancestor,
                              const char *data_dir, struct error *error) {
    char *path = machine_staged_path(data_dir, options->shard);
    enum error_code code = is_ancestor ? machine_set_identity(options, slice_of(""), error)
                                       : files_sync(options->path, error);
    code = code == ERROR_NONE ? files_rename(options->path, path, error) : code;
    code = code == ERROR_NONE ? files_sync_directory_of(path, error) : code;
    mem_free(path);
    return code;
}

enum error_code machine_copy_staged(const struct machine_options *options, const char *data_dir,
                                    struct machine_state *state, struct buffer *config,
                                    struct error *error) {
    char *staged = machine_staged_path(data_dir, options->shard);
    struct machine *machine = NULL;
    enum error_code code = files_remove_all(options->path, "", error);
    code = code == ERROR_NONE ? files_copy(staged, options->path, error) : code;
    code = code == ERROR_NONE ? machine_open_to_read(&machine, options, error) : code;
    if (code == ERROR_NONE) {
        code = machine_check(machine, error);
        *state = machine_state(machine);
        if (config != NULL) {
            buffer_assign(config, machine_config(machine));
        }
        machine_abandon(machine);
    }
    if (code != ERROR_NONE) {
        (void)files_remove_all(options->path, "", NULL);
    }
    mem_free(staged);
    return code;
}

/* Whether the machine has yet to apply the split that leads to this descendant. */
static bool has_projects_of(const struct machine *machine, const struct slot_map *slots,
                            unsigned descendant) {
    const struct split *split = slot_map_find_split(slots, descendant);
    while (split != NULL && split->parent != machine->catalog.shard) {
        descendant = split->parent;
        split = slot_map_find_split(slots, descendant);
    }
    const struct split *own = slot_map_find_split(&machine->catalog.slots, descendant);
    return own == NULL || own->index == 0;
}

static enum error_code stage_orphans(struct machine *machine, const struct recovery_point *point,
                                     struct error *error) {
    char *path = files_path_with_suffix(machine->tables.database.path, ".incoming-orphan");
    enum error_code code = ERROR_NONE;
    SHARD_SET_EACH (child, &point->orphans) {
        const struct machine_options options = {
            .path = path, .cluster = point->cluster, .shard = child};
        /* A split that this machine has applied has created the child in the usual way. */
        if (code == ERROR_NONE && has_projects_of(machine, &point->slots, child)) {
            code = machine_export(machine, path, error);
            code =
                code == ERROR_NONE ? machine_stage(&options, true, point->data_dir, error) : code;
        }
    }
    mem_free(path);
    return code;
}

/* --- recovering ------------------------------------------------------------------------------- */

enum error_code machine_recover(struct machine *machine, const struct recovery_point *point,
                                struct error *error) {
    enum error_code code = machine_flush_all(machine, error);
    if (code != ERROR_NONE || machine->catalog.state.applied_index == point->index) {
        return code;
    }
    code = stage_orphans(machine, point, error);
    if (code != ERROR_NONE || point->only_stages) {
        return code;
    }
    splits_catch_up(&machine->keyspace, &point->slots);
    /* The copy may predate the level, and a member that is down would delay it in the log. */
    while (machine->catalog.state.level < MACHINE_LEVEL_4 ||
           machine->catalog.state.level < point->level) {
        catalog_set_level(&machine->catalog, machine->catalog.state.level + 1);
    }
    const struct machine_entry entry = {.index = machine->catalog.state.applied_index + 1,
                                        .term = point->term,
                                        .kind = MACHINE_CONFIG,
                                        .payload = buffer_slice(&point->config)};
    code = machine_apply(machine, &entry, 1, NULL, NULL, error);
    return code == ERROR_NONE ? machine_rebase(machine, point->index, error) : code;
}

enum error_code machine_build_recovered(const struct machine_options *options, bool is_empty,
                                        const struct recovery_point *point, struct error *error) {
    struct machine *machine = NULL;
    struct machine_state state;
    enum error_code code = is_empty
                               ? files_remove_all(options->path, "", error)
                               : machine_copy_staged(options, point->data_dir, &state, NULL, error);
    code = code == ERROR_NONE ? machine_open(&machine, options, error) : code;
    if (code == ERROR_NONE) {
        code = machine_recover(machine, point, error);
        if (code == ERROR_NONE) {
            code = machine_close_to_file(machine, error);
        } else {
            machine_abandon(machine);
        }
    }
    if (code != ERROR_NONE) {
        (void)files_remove_all(options->path, "", NULL);
    }
    return code;
}

/* --- describing a copy ------------------------------------------------------------------------ */

void machine_merge_listed_splits(struct slice payload, struct slot_map *slots) {
    struct command_batch batch;
    if (command_batch_decode(payload, &batch, NULL) != ERROR_NONE) {
        return;
    }
    for (unsigned i = 0; i < batch.count; i++) {
        struct slice bytes = command_batch_next_bytes(&batch);
        struct command command;
        if ((command_is(bytes, COMMAND_SPLIT) || command_is(bytes, COMMAND_NOTE_SPLIT)) &&
            command_decode(bytes, &command, NULL) == ERROR_NONE) {
            struct reader args = reader_make(command.args);
            struct slot_map listed;
            if (slot_map_decode(command_next_arg(&args), &listed)) {
                (void)slot_map_merge(slots, &listed);
                slot_map_free(&listed);
            }
        }
    }
}

uint64_t machine_entry_level(struct slice payload) {
    struct command_batch batch;
    uint64_t level = 0;
    if (command_batch_decode(payload, &batch, NULL) != ERROR_NONE) {
        return 0;
    }
    for (unsigned i = 0; i < batch.count; i++) {
        struct slice bytes = command_batch_next_bytes(&batch);
        struct command command;
        if (command_is(bytes, COMMAND_RAISE_LEVEL) &&
            command_decode(bytes, &command, NULL) == ERROR_NONE) {
            struct reader args = reader_make(command.args);
            struct reader number = reader_make(command_next_arg(&args));
            uint64_t enabled = reader_u64(&number);
            level = enabled > level ? enabled : level;
        }
    }
    return level;
}

/* Returns SQLite's result code. The caller closes the database in any case. */
static int open_query(struct database *database, const char *path, const char *sql,
                      sqlite3_stmt **query) {
    *database = (struct database){.path = mem_strdup(path)};
    int rc =
        sqlite3_open_v2(path, &database->handle,
                        SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE, NULL);
    return rc == SQLITE_OK ? sqlite3_prepare_v2(database->handle, sql, -1, query, NULL) : rc;
}

enum error_code machine_peek_state(const char *path, struct machine_state *state,
                                   struct error *error) {
    struct database database;
    sqlite3_stmt *query = NULL;
    int rc = open_query(&database, path,
                        "SELECT applied_index, applied_term, clock, keys, "
                        "config_index * (length(config) > 0) FROM meta",
                        &query);
    rc = rc == SQLITE_OK ? sqlite3_step(query) : rc;
    if (rc == SQLITE_ROW) {
        *state = (struct machine_state){.applied_index = database_column_u64(query, 0),
                                        .applied_term = database_column_u64(query, 1),
                                        .clock_ms = database_column_u64(query, 2),
                                        .keys = database_column_u64(query, 3),
                                        .config_index = database_column_u64(query, 4)};
    }
    enum error_code code = rc == SQLITE_ROW ? ERROR_NONE : database_error(&database, rc, error);
    database_close(&database);
    return code;
}

enum error_code machine_peek_projects(const char *path, uint64_t *cursor, struct buffer *names,
                                      struct error *error) {
    struct database database;
    sqlite3_stmt *query = NULL;
    int rc =
        open_query(&database, path,
                   "SELECT id, name FROM projects WHERE id > ?1 ORDER BY id LIMIT 1000", &query);
    rc = rc == SQLITE_OK ? sqlite3_bind_int64(query, 1, (int64_t)*cursor) : rc;
    const uint64_t after = *cursor;
    *cursor = 0;
    for (rc = rc == SQLITE_OK ? sqlite3_step(query) : rc; rc == SQLITE_ROW;
         rc = sqlite3_step(query)) {
        if (sqlite3_column_int64(query, 0) <= (int64_t)after) {
            rc = SQLITE_CORRUPT; /* The caller would request the same pages forever. */
            break;
        }
        *cursor = database_column_u64(query, 0);
        buffer_put_bytes(names, database_column(query, 1));
    }
    enum error_code code = rc == SQLITE_DONE ? ERROR_NONE : database_error(&database, rc, error);
    database_close(&database);
    return code;
}
