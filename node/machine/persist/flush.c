/* Makes the state machine's state durable.
 *
 * A flush covers the entries that were applied when it began. It freezes their changes, and
 * another thread writes the rows while further entries are applied. One SQLite transaction then
 * updates the manifest, the metadata tables and the applied index together. */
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

bool machine_is_flushing(const struct machine *machine) {
    return machine->is_flushing;
}

static void freeze_tables(struct machine *machine) {
    struct project *project;
    while ((project = projects_take_dirty(&machine->projects)) != NULL) {
        save_project(machine, project);
    }
    once_save(machine);
    expiry_save(machine);
    save_meta(machine);
    tables_freeze(&machine->tables);
}

void machine_begin_flush(struct machine *machine) {
    ASSERT(!machine->is_flushing && !machine->is_in_memory);
    freeze_tables(machine);
    lsm_flush_begin(machine->lsm);
    machine->flush = (struct flush){.state = machine->state,
                                    .replay_us = machine->replay_us,
                                    .bytes = machine->unflushed_bytes};
    buffer_assign(&machine->flush_config, buffer_slice(&machine->config));
    machine->is_flushing = true;
}

enum error_code machine_write_flush(struct machine *machine, struct error *error) {
    return lsm_flush_write(machine->lsm, error);
}

/* Runs the transaction that updates the manifest. Entries may be applied while it waits for the
 * disk; see ownership.h. */
static enum error_code save_manifest(struct machine *machine, struct error *error) {
    machine->is_busy = true;
    ownership_part(machine->ownership);
    enum error_code code = tables_write(&machine->tables, error);
    code = code == ERROR_NONE ? lsm_manifest_write(machine->lsm, error) : code;
    code = code == ERROR_NONE ? tables_end_transaction(&machine->tables, error) : code;
    ownership_join(machine->ownership);
    machine->is_busy = false;
    lsm_manifest_end(machine->lsm, code == ERROR_NONE);
    machine_share_filters(machine);
    if (code != ERROR_NONE) {
        tables_take_back(&machine->tables);
    }
    return code;
}

enum error_code machine_end_flush(struct machine *machine, bool is_written, struct error *error) {
    ASSERT(machine->is_flushing);
    machine->is_flushing = false;
    if (!is_written) {
        lsm_manifest_end(machine->lsm, false);
        tables_take_back(&machine->tables);
        return ERROR_NONE;
    }
    enum error_code code = save_manifest(machine, error);
    if (code == ERROR_NONE) {
        struct buffer before = machine->flushed_config;
        machine->flushed = machine->flush.state;
        machine->flushed_config = machine->flush_config;
        machine->flush_config = before;
        machine->replay_us -= machine->flush.replay_us;
        machine->unflushed_bytes -= machine->flush.bytes;
        code = expiry_settle(machine, error); /* the new SSTables have new expiry lists */
    }
    return code;
}

bool machine_manifest_is_stale(const struct machine *machine) {
    return !machine->is_flushing && !machine->is_in_memory && lsm_manifest_is_stale(machine->lsm);
}

enum error_code machine_save_manifest(struct machine *machine, struct error *error) {
    if (!machine_manifest_is_stale(machine)) {
        return ERROR_NONE;
    }
    enum error_code code = save_manifest(machine, error);
    return code == ERROR_NONE ? expiry_settle(machine, error) : code;
}

enum error_code machine_flush_at_once(struct machine *machine, struct error *error) {
    machine_begin_flush(machine);
    enum error_code code = machine_write_flush(machine, error);
    enum error_code ended = machine_end_flush(machine, code == ERROR_NONE, error);
    return code != ERROR_NONE ? code : ended;
}

enum error_code machine_flush_all(struct machine *machine, struct error *error) {
    if (machine->is_in_memory) {
        return ERROR_NONE;
    }
    enum error_code code = machine_save_manifest(machine, error);
    if (code != ERROR_NONE || machine->flushed.applied_index == machine->state.applied_index) {
        return code;
    }
    return machine_flush_at_once(machine, error);
}

/* A caller that flushes synchronously has no compaction thread. */
static enum error_code compact_while_behind(struct machine *machine, struct error *error) {
    enum error_code code = ERROR_NONE;
    bool did = true;
    while (lsm_settle(machine->lsm)) { /* range tombstones are dropped only after this */
    }
    while (code == ERROR_NONE && did && lsm_compaction_is_behind(machine->lsm)) {
        code = machine_compact(machine, false, &did, error);
        code = code == ERROR_NONE ? machine_save_manifest(machine, error) : code;
    }
    return code;
}

enum error_code machine_flush_anyway(struct machine *machine, struct error *error) {
    enum error_code code = machine_flush_at_once(machine, error);
    return code == ERROR_NONE ? compact_while_behind(machine, error) : code;
}

/* An in-memory machine still has metadata tables, which recounts read. */
static enum error_code flush_in_memory(struct machine *machine, struct error *error) {
    freeze_tables(machine);
    enum error_code code = tables_write(&machine->tables, error);
    code = code == ERROR_NONE ? tables_end_transaction(&machine->tables, error) : code;
    if (code != ERROR_NONE) {
        tables_take_back(&machine->tables);
    }
    return code;
}

enum error_code machine_flush(struct machine *machine, struct error *error) {
    if (machine->is_in_memory) {
        return flush_in_memory(machine, error);
    }
    if (machine->only_reads) {
        return ERROR_NONE;
    }
    enum error_code code = machine_flush_all(machine, error);
    return code == ERROR_NONE ? compact_while_behind(machine, error) : code;
}

struct machine_state machine_flushed(const struct machine *machine) {
    return machine->flushed;
}

struct slice machine_flushed_config(const struct machine *machine) {
    return buffer_slice(&machine->flushed_config);
}

enum error_code machine_compact(struct machine *machine, bool is_idle, bool *did,
                                struct error *error) {
    return lsm_compact(machine->lsm, is_idle, did, error);
}

void machine_set_compaction_rate(struct machine *machine, uint64_t bytes_per_s) {
    lsm_set_compaction_rate(machine->lsm, bytes_per_s);
}
