/* Commits: from the state in memory to one on disk.
 *
 * A commit holds the state as of the entry that was the newest when it began. Beginning sets aside
 * what has changed, which takes no time; then the rows are written, on another thread, while
 * entries are applied; and one transaction makes them, the small tables and the applied index count
 * together. */
#include "base/assert.h"
#include "node/machine/machine_internal.h"

static void save_project(struct machine *machine, const struct project *project) {
    struct tables *tables = &machine->tables;
    tables_u64_is(tables, project->id);
    tables_bytes_are(tables, project_name(project));
    tables_u64_is(tables, project->epoch);
    tables_u64_is(tables, project->quota);
    tables_u64_is(tables, project->used_bytes);
    tables_u64_is(tables, project->keys);
    tables_u64_is(tables, project->digest);
    tables_note(tables, STATEMENT_PROJECT_PUT);
}

static void save_meta(struct machine *machine) {
    struct tables *tables = &machine->tables;
    const struct machine_state *state = &machine->state;
    tables_u64_is(tables, state->applied_index);
    tables_u64_is(tables, state->applied_term);
    tables_u64_is(tables, state->clock_ms);
    tables_u64_is(tables, state->digest);
    tables_u64_is(tables, state->keys);
    tables_u64_is(tables, state->used_bytes);
    tables_u64_is(tables, (uint64_t)state->wall_offset_ms);
    tables_u64_is(tables, state->config_index);
    tables_bytes_are(tables, buffer_slice(&machine->config));
    tables_u64_is(tables, machine->projects.last_id);
    tables_note(tables, STATEMENT_META_PUT);
}

bool machine_is_committing(const struct machine *machine) {
    return machine->is_committing;
}

static void leave_tables(struct machine *machine) {
    struct project *project;
    while ((project = projects_take_dirty(&machine->projects)) != NULL) {
        save_project(machine, project);
    }
    once_save(machine);
    expiry_save(machine);
    save_meta(machine);
    tables_leave(&machine->tables);
}

void machine_begin_commit(struct machine *machine) {
    ASSERT(!machine->is_committing && !machine->is_in_memory);
    leave_tables(machine);
    rows_commit_begin(machine->rows);
    machine->commit = (struct commit){.state = machine->state,
                                      .replay_us = machine->replay_us,
                                      .bytes = machine->uncommitted_bytes};
    machine->commit_config.size = 0;
    buffer_append_slice(&machine->commit_config, buffer_slice(&machine->config));
    machine->is_committing = true;
}

enum error_code machine_write_commit(struct machine *machine, struct error *error) {
    return rows_commit_write(machine->rows, error);
}

/* Ends a transaction that has the list of files in it. While the disk is waited for, entries may be
 * applied: see ownership.h. */
static enum error_code commit_list(struct machine *machine, struct error *error) {
    machine->is_busy = true;
    ownership_part(machine->ownership);
    enum error_code code = tables_write(&machine->tables, error);
    code = code == ERROR_NONE ? rows_commit_list(machine->rows, error) : code;
    code = code == ERROR_NONE ? tables_commit(&machine->tables, error) : code;
    ownership_join(machine->ownership);
    machine->is_busy = false;
    rows_commit_end(machine->rows, code == ERROR_NONE);
    machine_share_filters(machine);
    if (code != ERROR_NONE) {
        tables_take_back(&machine->tables);
    }
    return code;
}

enum error_code machine_end_commit(struct machine *machine, bool is_written, struct error *error) {
    ASSERT(machine->is_committing);
    machine->is_committing = false;
    if (!is_written) {
        rows_commit_end(machine->rows, false);
        tables_take_back(&machine->tables);
        return ERROR_NONE;
    }
    enum error_code code = commit_list(machine, error);
    if (code == ERROR_NONE) {
        struct buffer before = machine->committed_config;
        machine->committed = machine->commit.state;
        machine->committed_config = machine->commit_config;
        machine->commit_config = before;
        machine->replay_us -= machine->commit.replay_us;
        machine->uncommitted_bytes -= machine->commit.bytes;
        code = expiry_settle(machine, error); /* files have a new list of it */
    }
    return code;
}

bool machine_wants_list(const struct machine *machine) {
    return !machine->is_committing && !machine->is_in_memory && rows_wants_list(machine->rows);
}

enum error_code machine_list_merged(struct machine *machine, struct error *error) {
    if (!machine_wants_list(machine)) {
        return ERROR_NONE;
    }
    enum error_code code = commit_list(machine, error);
    return code == ERROR_NONE ? expiry_settle(machine, error) : code;
}

enum error_code machine_commit_at_once(struct machine *machine, struct error *error) {
    machine_begin_commit(machine);
    enum error_code code = machine_write_commit(machine, error);
    enum error_code ended = machine_end_commit(machine, code == ERROR_NONE, error);
    return code != ERROR_NONE ? code : ended;
}

enum error_code machine_commit_all(struct machine *machine, struct error *error) {
    if (machine->is_in_memory) {
        return ERROR_NONE;
    }
    enum error_code code = machine_list_merged(machine, error);
    if (code != ERROR_NONE || machine->committed.applied_index == machine->state.applied_index) {
        return code;
    }
    return machine_commit_at_once(machine, error);
}

/* Who commits at once has no merges beside it. */
static enum error_code merge_what_is_due(struct machine *machine, struct error *error) {
    enum error_code code = ERROR_NONE;
    bool did = true;
    while (rows_settle(machine->rows)) { /* before that, merges do not forget what was cleared */
    }
    while (code == ERROR_NONE && did && rows_are_behind(machine->rows)) {
        code = machine_merge(machine, false, &did, error);
        code = code == ERROR_NONE ? machine_list_merged(machine, error) : code;
    }
    return code;
}

enum error_code machine_commit_anyway(struct machine *machine, struct error *error) {
    enum error_code code = machine_commit_at_once(machine, error);
    return code == ERROR_NONE ? merge_what_is_due(machine, error) : code;
}

/* Without files there are the small tables all the same, which recounts read. */
static enum error_code commit_in_memory(struct machine *machine, struct error *error) {
    leave_tables(machine);
    enum error_code code = tables_write(&machine->tables, error);
    code = code == ERROR_NONE ? tables_commit(&machine->tables, error) : code;
    if (code != ERROR_NONE) {
        tables_take_back(&machine->tables);
    }
    return code;
}

enum error_code machine_commit(struct machine *machine, struct error *error) {
    if (machine->is_in_memory) {
        return commit_in_memory(machine, error);
    }
    if (machine->only_reads) {
        return ERROR_NONE;
    }
    enum error_code code = machine_commit_all(machine, error);
    return code == ERROR_NONE ? merge_what_is_due(machine, error) : code;
}

struct machine_state machine_committed(const struct machine *machine) {
    return machine->committed;
}

struct slice machine_committed_config(const struct machine *machine) {
    return buffer_slice(&machine->committed_config);
}

enum error_code machine_merge(struct machine *machine, bool is_idle, bool *did,
                              struct error *error) {
    return rows_merge(machine->rows, is_idle, did, error);
}

void machine_pace_merges(struct machine *machine, uint64_t bytes_per_s) {
    rows_pace_merges(machine->rows, bytes_per_s);
}
