/* Applying log entries. */
#include "node/machine/exec/apply.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/limits.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/access.h"
#include "node/machine/codec/project_name.h"

/* ---- helpers for all commands ---- */

struct project *apply_existing_project(const struct batch_context *batch,
                                       const struct command *command) {
    return batch->project != NULL ? batch->project
                                  : projects_find(&batch->machine->projects, command->project);
}

uint64_t apply_next_number(struct reader *args) {
    struct slice number = command_next_arg(args);
    ASSERT(number.size == sizeof(uint64_t));
    return bytes_get_u64(number.data);
}

static struct target target_of(const struct batch_context *batch, const struct command *command,
                               struct slice key) {
    return (struct target){.project = apply_existing_project(batch, command), .key = key};
}

enum error_code apply_find(const struct batch_context *batch, const struct command *command,
                           struct slice key, struct target *target, struct error *error) {
    *target = target_of(batch, command, key);
    return row_find(batch->machine, target->project, key, &target->row, error);
}

enum error_code apply_get(const struct batch_context *batch, const struct command *command,
                          struct slice key, struct target *target, struct buffer *value,
                          struct error *error) {
    *target = target_of(batch, command, key);
    return row_get(batch->machine, target->project, key, &target->row, value, error);
}

bool apply_expiry(const struct batch_context *batch, const struct command *command,
                  uint64_t kept_ms, uint64_t *expires_at_ms) {
    *expires_at_ms = 0;
    switch (command->expiry_mode) {
    case COMMAND_EXPIRY_NONE:
        if (command->kind == COMMAND_SET && (command->flags & COMMAND_FLAG_KEEPTTL)) {
            *expires_at_ms = kept_ms;
        }
        return true;
    case COMMAND_EXPIRY_AFTER:
        if (command->expiry_ms > INT64_MAX - batch->now_ms) {
            return false;
        }
        *expires_at_ms = batch->now_ms + command->expiry_ms;
        return true;
    case COMMAND_EXPIRY_AT:
        /* In a row, 0 means "never", so the absolute time 0 is stored as 1. */
        *expires_at_ms = command->expiry_ms > 0 ? command->expiry_ms : 1;
        return command->expiry_ms <= INT64_MAX;
    }
    return false;
}

bool apply_is_past(const struct batch_context *batch, const struct command *command,
                   uint64_t expires_at_ms) {
    return command->expiry_mode != COMMAND_EXPIRY_NONE && expires_at_ms <= batch->now_ms;
}

/* Returns the quota for a new project. */
static uint64_t first_quota(const struct batch_context *batch, const struct command *command) {
    return project_is_of_scripts(command->project) ? LIMIT_SCRIPT_TEXTS : batch->default_quota;
}

enum error_code apply_check_quota(const struct batch_context *batch, const struct command *command,
                                  uint64_t added, uint64_t removed, struct result *result,
                                  struct error *error) {
    const struct project *project = apply_existing_project(batch, command);
    uint64_t used = project != NULL ? project->used_bytes : 0;
    uint64_t quota = project != NULL ? project->quota : first_quota(batch, command);
    ASSERT(removed <= used);
    uint64_t wanted = used - removed + added;
    if (added <= removed || wanted <= quota) {
        return ERROR_NONE;
    }
    enum error_code code = ERROR_NONE;
    bool fits = false;
    if (project != NULL) {
        code = expiry_reclaim(batch->machine, project, added - removed, &fits, error);
        wanted -= used - project->used_bytes;
    }
    if (!fits) {
        result_set_error(result, ERROR_QUOTA, "project %s: %" PRIu64 " of %" PRIu64 " bytes",
                         project_label(command->project).text, wanted, quota);
    }
    return code;
}

bool apply_fits_limit(uint64_t size, uint64_t limit, struct result *result) {
    uint64_t most = limit < LIMIT_VALUE_SIZE_MAX ? limit : LIMIT_VALUE_SIZE_MAX;
    if (size <= most) {
        return true;
    }
    result_set_error(result, ERROR_TOOBIG,
                     "value of %" PRIu64 " bytes exceeds the limit of %" PRIu64
                     " bytes (max_value)",
                     size, most);
    return false;
}

struct project *apply_project(const struct batch_context *batch, const struct command *command,
                              struct result *result) {
    struct machine *machine = batch->machine;
    struct project *project = apply_existing_project(batch, command);
    if (project != NULL) {
        return project;
    }
    if (!projects_have_room(&machine->projects, command->project)) {
        result_set_error(result, ERROR_TOOBIG, "a shard holds at most %d projects", LIMIT_PROJECTS);
        return NULL;
    }
    project = projects_add(&machine->projects, command->project, machine->projects.last_id + 1);
    project->quota = first_quota(batch, command);
    projects_mark_dirty(&machine->projects, project);
    machine->state.digest += digest_project(project->seed, project->quota);
    return project;
}

enum error_code apply_store(const struct batch_context *batch, const struct command *command,
                            const struct target *target, struct slice value, uint64_t expires_at_ms,
                            struct result *result, struct error *error) {
    const struct row *old = &target->row;
    uint64_t removed = old->exists ? target->key.size + old->size : 0;
    enum error_code code =
        apply_check_quota(batch, command, target->key.size + value.size, removed, result, error);
    if (code != ERROR_NONE || result->kind == RESULT_ERROR) {
        return code;
    }
    struct project *project = apply_project(batch, command, result);
    if (project == NULL) {
        return ERROR_NONE;
    }
    enum machine_event_kind event =
        command->expiry_mode == COMMAND_EXPIRY_NONE ? MACHINE_EVENT_SET : MACHINE_EVENT_SET_TIMED;
    return row_put(batch->machine, project, target->key, old, value, expires_at_ms, batch->index,
                   event, error);
}

enum error_code apply_remove(const struct batch_context *batch, const struct target *target,
                             struct error *error) {
    return row_remove(batch->machine, target->project, target->key, &target->row, error);
}

void apply_drop_rows(const struct batch_context *batch, struct project *project) {
    struct machine *machine = batch->machine;
    if (project->keys == 0) {
        return;
    }
    lsm_clear(machine->lsm, project->id, project->epoch, project->used_bytes);
    machine->state.keys -= project->keys;
    machine->state.used_bytes -= project->used_bytes;
    machine->state.digest -= project->digest;
    project->keys = 0;
    project->used_bytes = 0;
    project->digest = 0;
    project->epoch++;
    projects_mark_dirty(&machine->projects, project);
    machine_event_record(machine->events, project, MACHINE_EVENT_CLEAR, (struct slice){0});
}

enum error_code apply_clear(const struct batch_context *batch, const struct command *command,
                            struct result *result, struct error *error) {
    (void)result;
    (void)error;
    struct project *project = apply_existing_project(batch, command);
    if (project != NULL) {
        apply_drop_rows(batch, project);
    }
    return ERROR_NONE;
}

enum error_code apply_fence(const struct batch_context *batch, const struct command *command,
                            struct result *result, struct error *error) {
    (void)batch;
    (void)command;
    (void)result;
    (void)error;
    return ERROR_NONE;
}

void apply_next_level(struct machine *machine) {
    tables_u64_is(&machine->tables, ++machine->state.level);
    tables_note(&machine->tables, STATEMENT_LEVEL_PUT);
}

/* The new level's rules apply from this entry on. Levels rise one at a time, so that each level's
 * initialization runs. An entry for a level that is already active is a duplicate proposal. */
enum error_code apply_raise_level(const struct batch_context *batch, const struct command *command,
                                  struct result *result, struct error *error) {
    (void)result;
    struct machine *machine = batch->machine;
    struct reader args = reader_make(command->args);
    uint64_t level = apply_next_number(&args);
    if (level != machine->state.level + 1) {
        return ERROR_NONE;
    }
    if (level > machine->level_max) {
        return error_set(error, ERROR_VERSION,
                         "the cluster uses feature level %" PRIu64
                         ", but this release supports level %u: start the newer release again",
                         level, machine->level_max);
    }
    apply_next_level(machine);
    return ERROR_NONE;
}

static const apply_handler handlers[] = {
#define WRITE(name, number, traits, flags, args, function, ...) [number] = function,
#include "protocol/commands/all.def"
};

enum error_code apply_command(const struct batch_context *batch, const struct command *command,
                              struct result *result, struct error *error) {
    size_t kind = (size_t)command->kind;
    if (kind >= sizeof(handlers) / sizeof(handlers[0]) || handlers[kind] == NULL) {
        return read_command(batch->machine, command, result, error);
    }
    if (splits_refuse(batch->machine, command, result) ||
        !access_is_allowed(batch->machine, command, result)) {
        return ERROR_NONE;
    }
    struct project *project = apply_existing_project(batch, command);
    if (project != NULL && command->kind != COMMAND_PURGE) {
        request_rate_add(&project->rate, batch->machine->state.clock_ms);
    }
    if (command_has(command->kind, TRAIT_COPIES) && batch->machine->work != NULL) {
        batch->machine->work->copies = true;
    }
    return handlers[kind](batch, command, result, error);
}

struct result_sink {
    machine_result_cb call; /* may be NULL */
    void *data;
};

static enum error_code apply_next(const struct batch_context *batch, struct command_origin origin,
                                  const struct command *command, const struct result_sink *sink,
                                  struct error *error) {
    if (*batch->script_lost && project_is_of_scripts(command->project)) {
        return ERROR_NONE; /* the text of a script that was rejected or will be retried */
    }
    struct result result = {0};
    struct machine_work *work = batch->machine->work;
    if (work != NULL) {
        work->project = command->project;
        work->began_us = work->meter.total_us;
        work->copies = false;
    }
    enum error_code code = command_is_write(command->kind)
                               ? apply_command(batch, command, &result, error)
                               : error_set(error, ERROR_CORRUPT,
                                           "invalid log entry: command type %u is read-only, but "
                                           "the log may contain only writes",
                                           (unsigned)command->kind);
    if (command->kind == COMMAND_SCRIPT && result.kind != RESULT_REPLY) {
        *batch->script_lost = true;
    }
    if (code == ERROR_NONE && sink->call != NULL) {
        sink->call(sink->data, batch->index, origin, &result);
    }
    result_free(&result);
    return code;
}

static enum error_code apply_batch(struct machine *machine, const struct machine_entry *entry,
                                   const struct result_sink *sink, struct error *error) {
    struct command_batch batch;
    enum error_code code = command_batch_decode(entry->payload, &batch, error);
    if (code != ERROR_NONE) {
        return code;
    }
    bool script_lost = false;
    struct batch_context context = {
        .machine = machine,
        .script_lost = &script_lost,
        .index = entry->index,
        .now_ms = batch.time_ms,
        .default_quota = batch.default_quota,
    };
    if (context.now_ms < machine->state.clock_ms) {
        context.now_ms = machine->state.clock_ms;
    }
    code = expiry_advance(machine, context.now_ms, error);
    while (batch.count > 0 && code == ERROR_NONE) {
        struct ahead next;
        code = ahead_next(machine, &batch, true, &next, error);
        for (unsigned i = 0; i < next.n && code == ERROR_NONE; i++) {
            context.project = projects_find(&machine->projects, next.commands[i].project);
            code = apply_next(&context, next.origins[i], &next.commands[i], sink, error);
        }
        machine_make_room(machine);
    }
    return code;
}

static void apply_config(struct machine *machine, const struct machine_entry *entry) {
    machine->state.config_index = entry->index;
    buffer_assign(&machine->config, entry->payload);
}

static enum error_code apply_entry(struct machine *machine, const struct machine_entry *entry,
                                   const struct result_sink *sink, struct error *error) {
    enum error_code code = ERROR_NONE;
    if (machine->events != NULL) {
        machine->events->index = entry->index;
    }
    switch (entry->kind) {
    case MACHINE_COMMANDS:
        code = apply_batch(machine, entry, sink, error);
        break;
    case MACHINE_CONFIG:
        apply_config(machine, entry);
        break;
    case MACHINE_BARRIER:
        break;
    }
    if (code != ERROR_NONE) {
        error_wrap(error, "entry %" PRIu64, entry->index);
        return code;
    }
    machine->state.applied_index = entry->index;
    machine->state.applied_term = entry->term;
    return ERROR_NONE;
}

static enum error_code apply_entries(struct machine *machine, const struct machine_entry *entries,
                                     unsigned n, const struct result_sink *sink,
                                     struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < n && code == ERROR_NONE; i++) {
        code = apply_entry(machine, &entries[i], sink, error);
    }
    if (code == ERROR_NONE) {
        once_settle(machine);
        code = expiry_settle(machine, error);
    }
    return code;
}

/* Updates the estimated replay time: see machine_apply(). */
static void note_replay(struct machine *machine, unsigned n, uint64_t change_us_before) {
    uint64_t change_us = machine_change_us(machine);
    change_us = change_us > change_us_before ? change_us - change_us_before : 0;
    machine_note_work(machine, n * REPLAY_ENTRY_US + change_us, 0);
}

enum error_code machine_apply(struct machine *machine, const struct machine_entry *entries,
                              unsigned n, machine_result_cb on_result, void *data,
                              struct error *error) {
    for (unsigned i = 0; i < n; i++) {
        ASSERT(entries[i].index == machine->state.applied_index + 1 + i);
    }
    if (n == 0) {
        return ERROR_NONE;
    }
    uint64_t clock_before_ms = machine->state.clock_ms;
    uint64_t change_us = machine_change_us(machine);
    const struct result_sink sink = {.call = on_result, .data = data};
    machine->is_applying = true;
    enum error_code code = apply_entries(machine, entries, n, &sink, error);
    note_replay(machine, n, change_us);
    machine->is_applying = false;
    if (code != ERROR_NONE) {
        return code;
    }
    for (unsigned i = 0; i < n; i++) {
        machine->unflushed_bytes += entries[i].payload.size;
    }
    machine_hold_to_limit(machine);
    ASSERT(machine->state.applied_index == entries[n - 1].index);
    ASSERT(machine->state.clock_ms >= clock_before_ms);
    return ERROR_NONE;
}
