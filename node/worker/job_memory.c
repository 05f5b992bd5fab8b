#include "node/worker/job_memory.h"

#include "node/worker/worker.h"
#include "os/clock.h"

enum stranding stranding_of(const struct memory_permit *permit, uint64_t budget_bytes) {
    uint64_t bytes = memory_permit_stranded_bytes(permit);
    return bytes > budget_bytes / 4 * 5 ? STRANDING_ONLY_CLEARS
           : bytes > budget_bytes / 2   ? STRANDING_NO_GROWTH
                                        : STRANDING_TOLERATED;
}

/* The limit on the size excludes a transaction that adds many other writes to its clear. */
bool stranding_exempts(struct slice command) {
    enum { CLEAR_BYTES_MAX = 1024 };
    return !command_includes_trait(command, TRAIT_GROWS) &&
           (command_is_housekeeping(command) ||
            (command.size <= CLEAR_BYTES_MAX &&
             command_includes_trait(command, TRAIT_CLEARS | TRAIT_UNCOUNTED)));
}

static bool is_exempt(const struct machine_entry *entry) {
    struct command_batch batch;
    if (entry->kind != MACHINE_COMMANDS) {
        return true;
    }
    if (machine_entry_is_purge(entry->payload) ||
        command_batch_decode(entry->payload, &batch, NULL) != ERROR_NONE) {
        return false;
    }
    for (unsigned i = 0; i < batch.count; i++) {
        if (!stranding_exempts(command_batch_next_bytes(&batch))) {
            return false;
        }
    }
    return true;
}

/* Returns whether the entry can add as much data as the budget allows. Unless `is_large` is
 * set, that takes a grant, either in the state or earlier in the entry. */
static bool may_add_budget(const struct machine *machine, struct slice payload, bool is_large) {
    struct command_batch batch;
    if (command_batch_decode(payload, &batch, NULL) != ERROR_NONE) {
        return false;
    }
    for (unsigned i = 0; i < batch.count; i++) {
        struct slice bytes = command_batch_next_bytes(&batch);
        struct command grant;
        is_large |= command_is(bytes, COMMAND_GRANT_CREDIT) &&
                    command_decode(bytes, &grant, NULL) == ERROR_NONE &&
                    (grant.flags & COMMAND_FLAG_LARGE) != 0;
        if (command_includes_trait(bytes, TRAIT_GROWS) &&
            (is_large || machine_admits_large(machine, command_project(bytes)))) {
            return true;
        }
    }
    return false;
}

/* Returns how much may be stranded when the entry runs. A leader has already judged its own entries
 * when it admitted them, and all clients of its shard would wait for them. */
static uint64_t stranded_bytes_max(const struct job *job, uint64_t index, bool is_large) {
    const struct job_memory *memory = job->work.permit_data;
    const struct job_entry *entry = job_find_entry(job, index);
    bool needs_budget = entry != NULL && entry->kind == MACHINE_COMMANDS &&
                        entry->term != job->reply_term &&
                        may_add_budget(*memory->machine, payload_slice(entry->payload), is_large);
    return memory->budget_bytes / 2 + (needs_budget ? 0 : memory->budget_bytes);
}

static void take_value_slot(const struct job_memory *memory, struct job *job) {
    if (!value_slots_try(memory->value_slots)) {
        worker_set_blocked(job, true);
        value_slots_wait(memory->value_slots, job->shard);
        worker_set_blocked(job, false);
    }
    job->work.has_value_slot = true;
}

static void return_value_slot(struct machine_work *work) {
    const struct job_memory *memory = work->permit_data;
    if (work->has_value_slot) {
        value_slots_return(memory->value_slots);
        work->has_value_slot = false;
    }
}

static bool is_value_slot_awaited(const struct machine_work *work) {
    const struct job_memory *memory = work->permit_data;
    return value_slots_has_waiters(memory->value_slots);
}

/* The job returns its slot first, so that other shards can keep copying values while it waits. */
static void wait_for_permit(struct job_memory *memory, struct job *job) {
    return_value_slot(&job->work);
    if (!memory_permit_try(memory->permit, job->shard, false)) {
        worker_set_blocked(job, true);
        memory_permit_wait(memory->permit, job->shard);
        worker_set_blocked(job, false);
    }
    memory->has_permit = true;
}

/* A job with the permit needs no slot, because the node's memory covers one whole request. */
static void acquire_value_slot(struct machine_work *work) {
    struct job *job = LIST_ENTRY(work, struct job, work);
    struct job_memory *memory = work->permit_data;
    if (memory->has_permit) {
        return;
    }
    uint64_t began_ms = clock_coarse_ms();
    take_value_slot(memory, job);
    if (job->kind == JOB_APPLY && value_slots_has_many_parked(memory->value_slots)) {
        return_value_slot(work);
        worker_set_blocked(job, true);
        memory_permit_wait_in_order(memory->permit, job->shard);
        worker_set_blocked(job, false);
        memory->has_permit = true;
    }
    memory->waited_ms += clock_coarse_ms() - began_ms;
}

static bool acquire_permit(struct machine_work *work) {
    struct job *job = LIST_ENTRY(work, struct job, work);
    struct job_memory *memory = work->permit_data;
    if (job->kind == JOB_READ) {
        memory->has_permit = memory_permit_try(memory->permit, job->shard, true);
        if (memory->has_permit) {
            return_value_slot(work);
        }
        return memory->has_permit;
    }
    bool has_copies = work->has_value_slot;
    if (has_copies) {
        value_slots_set_parked(memory->value_slots, true);
    }
    wait_for_permit(memory, job);
    /* The job no longer counts as parked, because the next wait lasts until the disk has room. */
    if (has_copies) {
        value_slots_set_parked(memory->value_slots, false);
    }
    if (!memory->is_overfilling && memory_permit_stranded_bytes(memory->permit) > 0) {
        worker_set_blocked(job, true);
        memory_permit_await_room(memory->permit, job->shard,
                                 stranded_bytes_max(job, work->index, true));
        worker_set_blocked(job, false);
    }
    return true;
}

/* The shard stops between entries instead of waiting for room, because it has to retry its flush.
 */
static bool may_overfill(struct machine_work *work, const struct machine_entry *entry) {
    struct job *job = LIST_ENTRY(work, struct job, work);
    struct job_memory *memory = work->permit_data;
    const struct machine_state state = machine_state(*memory->machine);
    if (!state.lacks_space) {
        return false;
    }
    wait_for_permit(memory, job);
    memory->is_overfilling = true;
    memory_permit_set_stranded(memory->permit, job->shard, state.stranded_bytes);
    return memory_permit_stranded_bytes(memory->permit) <=
               stranded_bytes_max(job, entry->index, false) ||
           is_exempt(entry);
}

void job_memory_begin(struct job_memory *memory, struct job *job) {
    job->work.acquire_permit = acquire_permit;
    job->work.may_overfill = may_overfill;
    job->work.acquire_value_slot = acquire_value_slot;
    job->work.return_value_slot = return_value_slot;
    job->work.is_value_slot_awaited = is_value_slot_awaited;
    job->work.permit_data = memory;
}

/* The rows are counted before the permit passes on, so that its next holder sees them. */
void job_memory_end(const struct job_memory *memory, struct job *job) {
    return_value_slot(&job->work); /* A job can also copy values outside its requests. */
    job->work.acquire_value_slot = NULL;
    bool is_holder = memory_permit_holder(memory->permit) == job->shard;
    if (job->kind == JOB_END_FLUSH && !job->has_halted &&
        (is_holder || memory_permit_is_stranded(memory->permit, job->shard))) {
        machine_free_flushed_rows(*memory->machine);
    }
    memory_permit_set_stranded(memory->permit, job->shard, job->state.stranded_bytes);
    if (is_holder && job->kind != JOB_INSTALL) {
        memory_permit_end_job(memory->permit, job->shard,
                              job->state.is_full && !job->state.lacks_space);
    }
}
