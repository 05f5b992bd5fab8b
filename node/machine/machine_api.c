/* The functions of machine.h that only forward to a layer. persist/ implements the others. */
#include "node/machine/catalog/settings.h"
#include "node/machine/catalog/top.h"
#include "node/machine/keyspace/expiry.h"
#include "node/machine/keyspace/key_walk.h"
#include "node/machine/persist/instance.h"

enum error_code machine_read(struct machine *machine, const struct command *commands, unsigned n,
                             struct result *results, unsigned *n_done, struct error *error) {
    enum error_code code = executor_read(&machine->executor, commands, n, results, n_done, error);
    machine_enforce_memory_limit(machine);
    return code;
}

bool machine_reads_memory_only(const struct machine *machine, const struct slice *commands,
                               unsigned n) {
    return executor_reads_memory_only(&machine->executor, commands, n);
}

bool machine_changes_memory_only(const struct machine *machine, struct slice batch) {
    return executor_changes_memory_only(&machine->executor, batch);
}

uint64_t machine_applied_index(const struct machine *machine) {
    return machine->catalog.state.applied_index;
}

bool machine_is_paused(const struct machine *machine, uint32_t gateway, struct slice project) {
    return credits_are_paused(&machine->executor.credits, gateway, project);
}

bool machine_admits_large(const struct machine *machine, struct slice project) {
    return credits_admit_large(&machine->executor.credits, project);
}

void machine_set_read_time(struct machine *machine, uint64_t now_ms) {
    machine->catalog.read_time_ms = now_ms;
}

uint64_t machine_read_overdue_ms(const struct machine *machine) {
    return machine->catalog.overdue_ms;
}

void machine_allow_pauses(struct machine *machine, bool is_allowed) {
    key_walk_allow_pauses(&machine->keyspace, is_allowed);
    if (is_allowed) {
        listings_drop_unused(&machine->scans.listings);
    }
}

enum error_code machine_plan_purge(struct machine *machine, uint64_t now_ms, bool restarts,
                                   struct buffer *batch, struct error *error) {
    enum error_code code = expiry_plan_purge(&machine->keyspace, now_ms, restarts, batch, error);
    return code == ERROR_NONE ? executor_update_state(&machine->executor, error) : code;
}

bool machine_entry_is_purge(struct slice payload) {
    const size_t at = COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE;
    return payload.size > at && payload.data[at] == COMMAND_PURGED_UNTIL;
}

/* Every step retries all paused reads. With a fixed limit, the retries would take quadratic time.
 */
void machine_expect_reads(struct machine *machine, unsigned n_reads) {
    enum { PIPELINE_READS = 128 };
    if (n_reads > PIPELINE_READS) {
        machine->keyspace.walks.work_limit =
            machine->keyspace.walks.work_limit * n_reads / PIPELINE_READS;
    }
}

bool machine_read_has_paused(const struct machine *machine) {
    return machine->keyspace.walks.has_paused;
}

const struct slot_map *machine_slots(const struct machine *machine) {
    return &machine->catalog.slots;
}

void machine_set_wall_offset(struct machine *machine, int64_t offset_ms) {
    machine->catalog.state.wall_offset_ms = offset_ms;
}

void machine_record_events(struct machine *machine, struct machine_events *events) {
    machine->keyspace.events = events;
}

void machine_count_work(struct machine *machine, struct machine_work *work) {
    machine->keyspace.work = work;
    lsm_count_work(machine->keyspace.lsm, work != NULL ? &work->meter : NULL);
}

void machine_top_step(const struct machine *machine, struct machine_top *top) {
    top_step(&machine->catalog.projects, top);
    const struct once_payer *payer =
        top->done ? once_payers_largest(&machine->executor.once.payers) : NULL;
    if (payer != NULL) {
        struct slice name = once_payer_display_name(once_payer_name(payer));
        top->once_payer.used_bytes = payer->use.footprint;
        top->once_payer.name_size = (unsigned)name.size;
        memcpy(top->once_payer.name, name.data, name.size);
    }
}

unsigned machine_list_unset(const struct machine *machine, enum project_setting_id id,
                            unsigned most, struct buffer *names) {
    return settings_list_unset(&machine->catalog, id, most, names);
}
