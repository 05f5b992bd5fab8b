/* Makes the state machine's state durable.
 *
 * A flush covers the entries that were applied when it began. It freezes their changes, and
 * another thread writes the rows while further entries are applied. One SQLite transaction then
 * updates the manifest, the metadata tables and the applied index together. */
#include "node/machine/persist/flush.h"

#include "base/assert.h"
#include "node/machine/catalog/expiring.h"
#include "node/machine/persist/once_rows.h"

static void save_project(struct machine *machine, const struct project *project) {
    STATEMENT_QUEUE(&machine->catalog.statements, STATEMENT_PROJECT_PUT, SQL_NUMBER(project->id),
                    SQL_BYTES(project_name(project)), SQL_NUMBER(project->epoch),
                    SQL_NUMBER(project->quota), SQL_NUMBER(project->used_bytes),
                    SQL_NUMBER(project->keys), SQL_NUMBER(project->digest));
}

static void save_watermark(struct machine *machine) {
    struct expiry *expiry = &machine->keyspace.expiry;
    if (expiry_is_exact(&machine->catalog.state) && expiry->purged_ms != expiry->saved_ms) {
        statement_queue(&machine->catalog.statements, STATEMENT_PURGED_MAKE, NULL, 0);
        STATEMENT_QUEUE(&machine->catalog.statements, STATEMENT_PURGED_PUT,
                        SQL_NUMBER(expiry->purged_ms));
        expiry->saved_ms = expiry->purged_ms;
    }
}

static void save_credits(struct machine *machine) {
    struct credits *credits = &machine->executor.credits;
    if (credits->is_changed) {
        struct buffer list = {0};
        credits_encode(credits, &list);
        statement_queue(&machine->catalog.statements, STATEMENT_CREDITS_MAKE, NULL, 0);
        STATEMENT_QUEUE(&machine->catalog.statements, STATEMENT_CREDITS_PUT,
                        SQL_BYTES(buffer_slice(&list)));
        buffer_free(&list);
        credits->is_changed = false;
    }
}

static void save_meta(struct machine *machine) {
    const struct machine_state *state = &machine->catalog.state;
    STATEMENT_QUEUE(&machine->catalog.statements, STATEMENT_META_PUT,
                    SQL_NUMBER(state->applied_index), SQL_NUMBER(state->applied_term),
                    SQL_NUMBER(state->clock_ms), SQL_NUMBER(state->digest), SQL_NUMBER(state->keys),
                    SQL_NUMBER(state->used_bytes), SQL_NUMBER((uint64_t)state->wall_offset_ms),
                    SQL_NUMBER(state->config_index),
                    SQL_BYTES(buffer_slice(&machine->catalog.config)),
                    SQL_NUMBER(machine->catalog.projects.last_id));
}

void machine_note_lack_of_space(struct machine *machine) {
    machine->lacks_space = true;
}

bool machine_is_flushing(const struct machine *machine) {
    return machine->is_flushing;
}

static void freeze_tables(struct machine *machine) {
    struct project *project;
    while ((project = projects_take_dirty(&machine->catalog.projects)) != NULL) {
        save_project(machine, project);
        expiring_save(&machine->catalog, project);
    }
    expiring_create_table(&machine->catalog);
    once_save(machine);
    save_watermark(machine);
    save_credits(machine);
    save_meta(machine);
    tables_freeze(&machine->tables, &machine->catalog.statements);
}

void machine_begin_flush(struct machine *machine) {
    ASSERT(!machine->is_flushing && !machine->is_in_memory);
    freeze_tables(machine);
    lsm_flush_begin(machine->keyspace.lsm);
    machine->flush = (struct flush){.state = machine->catalog.state,
                                    .replay_us = machine->keyspace.replay_us,
                                    .bytes = machine->unflushed_bytes};
    buffer_assign(&machine->flush_config, buffer_slice(&machine->catalog.config));
    machine->is_flushing = true;
}

enum error_code machine_write_flush(struct machine *machine, struct error *error) {
    return lsm_flush_write(machine->keyspace.lsm, error);
}

/* Runs the transaction that updates the manifest. Entries may be applied while it waits for the
 * disk; see ownership.h. */
static enum error_code save_manifest(struct machine *machine, struct error *error) {
    machine->is_busy = true;
    ownership_begin_io(machine->ownership);
    enum error_code code = tables_write(&machine->tables, error);
    code = code == ERROR_NONE ? lsm_manifest_write(machine->keyspace.lsm, error) : code;
    code = code == ERROR_NONE ? tables_end_transaction(&machine->tables, error) : code;
    ownership_end_io(machine->ownership);
    machine->is_busy = false;
    lsm_manifest_end(machine->keyspace.lsm, code == ERROR_NONE);
    machine_update_filter_budget(machine);
    if (code != ERROR_NONE) {
        tables_roll_back(&machine->tables, &machine->catalog.statements);
    }
    return code;
}

enum error_code machine_end_flush(struct machine *machine, bool is_written, struct error *error) {
    ASSERT(machine->is_flushing);
    machine->is_flushing = false;
    if (!is_written) {
        lsm_manifest_end(machine->keyspace.lsm, false);
        tables_roll_back(&machine->tables, &machine->catalog.statements);
        return ERROR_NONE;
    }
    enum error_code code = save_manifest(machine, error);
    if (code == ERROR_NONE) {
        struct buffer before = machine->flushed_config;
        machine->flushed = machine->flush.state;
        machine->may_have_wrong_digests = false;
        machine->lacks_space = false;
        machine->flushed_config = machine->flush_config;
        machine->flush_config = before;
        machine->keyspace.replay_us -= machine->flush.replay_us;
        machine->unflushed_bytes -= machine->flush.bytes;
        code = executor_update_state(&machine->executor,
                                     error); /* the new SSTables have new expiry lists */
    }
    return code;
}

bool machine_manifest_is_stale(const struct machine *machine) {
    return !machine->is_flushing && !machine->is_in_memory &&
           lsm_manifest_is_stale(machine->keyspace.lsm);
}

enum error_code machine_save_manifest(struct machine *machine, struct error *error) {
    if (!machine_manifest_is_stale(machine)) {
        return ERROR_NONE;
    }
    enum error_code code = save_manifest(machine, error);
    return code == ERROR_NONE ? executor_update_state(&machine->executor, error) : code;
}

enum error_code machine_flush_now(struct machine *machine, struct error *error) {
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
    if (code != ERROR_NONE ||
        machine->flushed.applied_index == machine->catalog.state.applied_index) {
        return code;
    }
    return machine_flush_now(machine, error);
}

/* A caller that flushes synchronously has no compaction thread. */
static enum error_code compact_while_behind(struct machine *machine, struct error *error) {
    enum error_code code = ERROR_NONE;
    bool did_work = true;
    while (lsm_mark_flushed_clean(
        machine->keyspace.lsm)) { /* range tombstones are dropped only after this */
    }
    while (code == ERROR_NONE && did_work && lsm_compaction_is_behind(machine->keyspace.lsm)) {
        code = machine_compact(machine, false, &did_work, error);
        code = code == ERROR_NONE ? machine_save_manifest(machine, error) : code;
    }
    return code;
}

enum error_code machine_force_flush(struct machine *machine, struct error *error) {
    enum error_code code = machine_flush_now(machine, error);
    return code == ERROR_NONE ? compact_while_behind(machine, error) : code;
}

enum error_code machine_flush_tables(struct machine *machine, struct error *error) {
    freeze_tables(machine);
    enum error_code code = tables_write(&machine->tables, error);
    code = code == ERROR_NONE ? tables_end_transaction(&machine->tables, error) : code;
    if (code != ERROR_NONE) {
        tables_roll_back(&machine->tables, &machine->catalog.statements);
    }
    return code;
}

enum error_code machine_flush(struct machine *machine, struct error *error) {
    if (machine->is_in_memory) { /* It still has metadata tables, which recounts read. */
        return machine_flush_tables(machine, error);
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

enum error_code machine_compact(struct machine *machine, bool is_idle, bool *did_work,
                                struct error *error) {
    return lsm_compact(machine->keyspace.lsm, is_idle, did_work, error);
}

void machine_set_compaction_rate(struct machine *machine, uint64_t bytes_per_s) {
    lsm_set_compaction_rate(machine->keyspace.lsm, bytes_per_s);
}
