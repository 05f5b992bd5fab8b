/* Opens and closes a state machine, and manages its memory. */
#include "node/machine/machine.h"

#include <errno.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/machine/machine_internal.h"
#include "os/files.h"

/* The target size of an SSTable. A compaction needs free space for a few of them. */
#define FILE_BYTES (64 * MIB)

/* The minimum memory for unflushed rows. */
#define ROWS_LEAST (256 * KIB)

/* ---- opening ---- */

struct machine *machine_new(const struct machine_options *options) {
    struct machine *machine = mem_zalloc(1, sizeof *machine);
    machine->shard = options->shard;
    machine->level_max = options->level_max != 0 ? options->level_max : MACHINE_LEVEL_MAX;
    machine->share =
        (struct row_share){.budget = options->rows_bytes > 0 ? options->rows_budget : NULL,
                           .own_bytes = options->rows_bytes};
    machine->filters =
        (struct row_share){.budget = options->filters_budget, .own_bytes = options->filter_bytes};
    machine->rows_limit = options->rows_bytes;
    machine->ownership = options->ownership;
    machine->files = options->files;
    machine->is_in_memory = options->is_in_memory;
    return machine;
}

static enum error_code open_tables(struct machine *machine, const struct machine_options *options,
                                   struct error *error) {
    const struct tables_options tables = {.path = options->path,
                                          .cluster = options->cluster,
                                          .shard = options->shard,
                                          .level_max = machine->level_max,
                                          .is_in_memory = options->is_in_memory};
    enum error_code code = tables_open(&machine->tables, &tables, error);
    if (code == ERROR_NONE) {
        code = machine_check_identity(machine, options, error);
    }
    if (code == ERROR_NONE && machine->tables.is_old_form) {
        code = tables_empty_wal(&machine->tables, error);
        tables_close(&machine->tables);
        code = code == ERROR_NONE ? old_form_convert(options, error) : code;
        code = code == ERROR_NONE ? tables_open(&machine->tables, &tables, error) : code;
    }
    return code;
}

enum error_code machine_open_rows(struct machine *machine, const struct machine_options *options,
                                  struct error *error) {
    const struct lsm_options rows = {.path = options->is_in_memory ? NULL : options->path,
                                     .shard = machine->tables.database.handle,
                                     .filter_bytes = row_share_limit(&machine->filters),
                                     .defers_filters = options->defers_filters,
                                     .spares = options->spares,
                                     .throttle = options->throttle,
                                     .files = options->files,
                                     .verify_legacy = old_form_verify_step,
                                     .data = machine,
                                     .file_bytes = THRESHOLD(FILE_BYTES)};
    enum error_code code = lsm_open(&machine->lsm, &rows, error);
    if (code == ERROR_NONE) {
        machine_share_filters(machine);
    }
    return code;
}

static enum error_code open_files(struct machine *machine, const struct machine_options *options,
                                  struct error *error) {
    enum error_code code = open_tables(machine, options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = machine_open_rows(machine, options, error);
    if (code == ERROR_NONE) {
        code = machine_load(machine, error);
    }
    if (code == ERROR_NONE) {
        code = child_apply_birth(machine, error);
    }
    /* A new file's directory entry must be durable before the file is used. */
    if (code == ERROR_NONE && !options->is_in_memory && machine->state.applied_index == 0) {
        code = files_sync_directory_of(options->path, error);
    }
    return code;
}

enum error_code machine_open_file(struct machine **machine, const struct machine_options *options,
                                  struct error *error) {
    *machine = machine_new(options);
    enum error_code code = open_files(*machine, options, error);
    if (code != ERROR_NONE) {
        machine_abandon(*machine);
        *machine = NULL;
    }
    return code;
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
    enum error_code code =
        options->is_in_memory ? ERROR_NONE : machine_finish_replacement(options, error);
    if (code == ERROR_NONE && options->must_exist && is_missing_or_empty(options->path)) {
        return error_set(error, ERROR_CORRUPT, "shard %u is corrupt: %s is missing or empty",
                         options->shard, options->path);
    }
    return code == ERROR_NONE ? machine_open_file(machine, options, error) : code;
}

void machine_abandon(struct machine *machine) {
    machine->ownership = NULL; /* the event loop may no longer borrow the machine */
    recount_cancel(&machine->scrub_recount);
    recount_cancel(&machine->legacy_recount);
    if (machine->lsm != NULL) {
        lsm_close(machine->lsm);
    }
    if (machine->pinned != NULL) {
        lsm_snapshot_release(machine->pinned);
    }
    tables_close(&machine->tables);
    row_share_note(&machine->share, 0);
    row_share_note(&machine->filters, 0);
    projects_free(&machine->projects);
    slot_map_free(&machine->slots);
    once_free(&machine->once);
    tokens_free(&machine->tokens);
    scan_cursors_free(&machine->cursors);
    listings_free(&machine->listings);
    buffer_free(&machine->config);
    buffer_free(&machine->flush_config);
    buffer_free(&machine->flushed_config);
    mem_free(machine);
}

void machine_close(struct machine *machine) {
    if (machine != NULL) {
        (void)machine_flush_all(machine, NULL); /* on failure, the log is replayed */
        machine_abandon(machine);
    }
}

enum error_code machine_check(struct machine *machine, struct error *error) {
    enum error_code code = database_check_pages(&machine->tables.database, error);
    if (code == ERROR_NONE && !machine->tables.is_old_form) {
        struct lsm_snapshot *rows = lsm_snapshot_take(machine->lsm);
        code = lsm_snapshot_verify(rows, error);
        lsm_snapshot_release(rows);
    }
    return code == ERROR_NONE ? machine_recount(machine, error) : code;
}

/* ---- state ---- */

void machine_set_wall_offset(struct machine *machine, int64_t offset_ms) {
    machine->state.wall_offset_ms = offset_ms;
}

uint64_t machine_change_us(const struct machine *machine) {
    struct lsm_memory memory = lsm_memory(machine->lsm);
    return memory.n_changed_stored * REPLAY_STORED_US +
           (memory.n_changed - memory.n_changed_stored) * REPLAY_NEW_US;
}

struct machine_state machine_state(const struct machine *machine) {
    struct machine_state state = machine->state;
    struct lsm_memory memory = lsm_memory(machine->lsm);
    uint64_t limit =
        machine->rows_limit > THRESHOLD(ROWS_LEAST) ? machine->rows_limit : THRESHOLD(ROWS_LEAST);
    state.unwritten = memory.n_changed;
    /* Rows being flushed and new changes need memory at the same time. A throttled flush takes a
     * third of the time in which its rows were written, and speeds up before memory is full. */
    uint64_t both = memory.changed_bytes + memory.frozen_bytes;
    state.has_many_rows = memory.changed_bytes > limit - limit / 4 || both > limit;
    state.is_full = both > limit + limit / 4;
    state.flushed_index = machine->flushed.applied_index;
    state.replay_us = machine->replay_us;
    state.change_us = machine_change_us(machine);
    state.unflushed_bytes = machine->unflushed_bytes;
    state.projects = machine->projects.count;
    state.sessions = machine->once.count;
    state.session_bytes = machine->once.bytes;
    return state;
}

void machine_record_events(struct machine *machine, struct machine_events *events) {
    machine->events = events;
}

void machine_count_work(struct machine *machine, struct machine_work *work) {
    machine->work = work;
    lsm_count_work(machine->lsm, work != NULL ? &work->meter : NULL);
}

struct slice machine_config(const struct machine *machine) {
    return buffer_slice(&machine->config);
}

/* ---- memory ---- */

/* If other machines need memory, the limit falls gradually, because evicting many rows at once
 * would stall the shard. */
static void follow_share(struct machine *machine, uint64_t bytes) {
    enum { FALL_BYTES = 64 * KIB };
    row_share_note(&machine->share, bytes);
    uint64_t limit = row_share_limit(&machine->share);
    uint64_t held = bytes < machine->rows_limit ? bytes : machine->rows_limit;
    uint64_t lowest = held > FALL_BYTES ? held - FALL_BYTES : 0;
    machine->rows_limit = limit > lowest ? limit : lowest;
}

/* Nothing is evicted while the worker writes the tables, because the event loop relies on the rows
 * of its next commands staying in memory. */
void machine_hold_to_limit(struct machine *machine) {
    if (!machine->is_busy) {
        (void)lsm_settle(machine->lsm);
        follow_share(machine, lsm_memory(machine->lsm).bytes);
        lsm_shrink(machine->lsm, machine->rows_limit);
    }
}

/* The event loop does not evict, because it relies on the rows of its commands staying in
 * memory. */
void machine_make_room(struct machine *machine) {
    if (!machine->is_busy && !ownership_is_lent(machine->ownership)) {
        lsm_make_room(machine->lsm, machine->rows_limit);
    }
}

void machine_share_filters(struct machine *machine) {
    struct lsm_stats figures;
    lsm_stats(machine->lsm, &figures);
    row_share_note(&machine->filters, figures.filter_bytes);
    lsm_allow_filters(machine->lsm, row_share_limit(&machine->filters));
}

bool machine_tidy(struct machine *machine) {
    if (lsm_load_filter(machine->lsm)) {
        machine_share_filters(machine);
        return true;
    }
    uint64_t before = lsm_memory(machine->lsm).bytes;
    bool settles = lsm_settle(machine->lsm);
    machine_hold_to_limit(machine);
    return settles || lsm_memory(machine->lsm).bytes < before;
}

struct machine_room machine_room(const struct machine *machine) {
    struct lsm_stats figures;
    lsm_stats(machine->lsm, &figures);
    return (struct machine_room){
        .file_bytes = figures.file_bytes + database_file_bytes(&machine->tables.database),
        .wal_bytes = machine->is_in_memory ? 0 : tables_wal_bytes(&machine->tables),
        .data_bytes = machine->state.used_bytes,
        .is_behind = !machine->is_in_memory && lsm_compaction_is_behind(machine->lsm)};
}
