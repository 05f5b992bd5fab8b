/* Determines which commands can run without file access. */
#include "base/threshold.h"
#include "node/machine/machine_internal.h"

/* Limits on value sizes, because copying more would stall the event loop. */
enum { READ_BYTES_MAX = 256 << 10, VALUE_BYTES_MAX = 64 << 10 };

/* Whether the row and its value are available without blocking. *kept may be NULL if it is
 * absent. */
static bool row_is_in_memory(const struct machine *machine, const struct project *project,
                             struct slice key, const struct kept_row **kept) {
    struct row_place place = {.project = project->id, .epoch = project->epoch, .key = key};
    struct kept_row *known;
    bool is_there = lsm_try_get(machine->lsm, place, &known);
    *kept = known;
    return is_there;
}

/* Subtracts the values' sizes from *room, and returns false if they exceed it. */
static bool rows_are_in_memory(const struct machine *machine, const struct project *project,
                               const struct command *command, uint64_t *room) {
    struct reader args = reader_make(command->args);
    const struct kept_row *kept;
    for (uint32_t i = 0; i < command->n_args; i++) {
        if (!row_is_in_memory(machine, project, command_next_arg(&args), &kept) ||
            (kept != NULL && kept->row.size > *room)) {
            return false;
        }
        *room -= kept != NULL ? kept->row.size : 0;
    }
    return true;
}

static bool command_reads_memory_only(const struct machine *machine, const struct command *command,
                                      uint64_t *room) {
    const struct project *project = projects_find(&machine->projects, command->project);
    const struct command_rule *rule = &command_rules[command->kind];
    return command_has(command->kind, TRAIT_IN_MEMORY) && !rule->is_write &&
           (project == NULL || rows_are_in_memory(machine, project, command, room));
}

bool machine_reads_memory_only(const struct machine *machine, const struct slice *commands,
                               unsigned n) {
    struct command next[AHEAD_MAX];
    uint64_t room = THRESHOLD(READ_BYTES_MAX);
    bool hold = true;
    for (unsigned from = 0; from < n && hold; from += AHEAD_MAX) {
        unsigned n_next = n - from < AHEAD_MAX ? n - from : AHEAD_MAX;
        for (unsigned i = 0; i < n_next && hold; i++) {
            hold = command_decode(commands[from + i], &next[i], NULL) == ERROR_NONE;
        }
        if (hold) {
            ahead_fetch(machine, next, n_next, false);
        }
        for (unsigned i = 0; i < n_next && hold; i++) {
            hold = command_reads_memory_only(machine, &next[i], &room);
        }
    }
    return hold;
}

/* A write that exceeds the quota searches the files for expired keys. The margin is what the event
 * loop applies in one go at most. */
static bool may_reach_quota(const struct project *project) {
    enum { MARGIN_BYTES = 256 << 10 };
    return project->used_bytes + MARGIN_BYTES > project->quota;
}

static bool reads_large_value(const struct command *command, const struct kept_row *kept) {
    return kept != NULL && kept->row.size > THRESHOLD(VALUE_BYTES_MAX) &&
           (command->kind == COMMAND_INCREMENT || command_answers_value(command));
}

static bool command_changes_memory_only(const struct machine *machine,
                                        const struct command *command);

static bool script_changes_memory_only(const struct machine *machine, const struct project *project,
                                       const struct command *command) {
    struct reader args = reader_make(command->args);
    const struct kept_row *kept;
    (void)command_next_arg(&args);
    uint64_t n_watched = bytes_get_u64(command_next_arg(&args).data);
    for (uint64_t i = 0; i < n_watched; i++) {
        if (!row_is_in_memory(machine, project, command_next_arg(&args), &kept)) {
            return false;
        }
        (void)command_next_arg(&args);
    }
    while (args.rest.size > 0) {
        struct command nested;
        if (command_decode_nested(command, command_next_arg(&args), &nested, NULL) != ERROR_NONE ||
            !command_changes_memory_only(machine, &nested)) {
            return false;
        }
    }
    return true;
}

static bool command_changes_memory_only(const struct machine *machine,
                                        const struct command *command) {
    const struct project *project = projects_find(&machine->projects, command->project);
    struct reader args = reader_make(command->args);
    if (command->kind == COMMAND_FENCE) {
        return true;
    }
    /* Updating a listing matches its pattern, which can be slow. */
    if (project == NULL || may_reach_quota(project) ||
        (machine->listings.n > 0 && listings_have_project(&machine->listings, project))) {
        return false;
    }
    if (command->kind == COMMAND_PUBLISH || command->kind == COMMAND_SPUBLISH) {
        return command->args.size <= THRESHOLD(VALUE_BYTES_MAX);
    }
    if (command->kind == COMMAND_SCRIPT) {
        return script_changes_memory_only(machine, project, command);
    }
    const struct command_rule *rule = &command_rules[command->kind];
    uint32_t n_keys = rule->repeats ? command->n_args : 1;
    bool hold = command_has(command->kind, TRAIT_IN_MEMORY);
    for (uint32_t i = 0; i < n_keys && hold; i++) {
        const struct kept_row *kept;
        hold = row_is_in_memory(machine, project, command_next_arg(&args), &kept) &&
               !reads_large_value(command, kept);
    }
    return hold && (command->kind != COMMAND_SET ||
                    command_next_arg(&args).size <= THRESHOLD(VALUE_BYTES_MAX));
}

static bool once_changes_memory_only(const struct machine *machine, const struct command *command) {
    struct reader args = reader_make(command->args);
    const struct once_session *session = once_find(&machine->once, command_next_arg(&args));
    uint64_t sequence = bytes_get_u64(command_next_arg(&args).data);
    uint64_t low = bytes_get_u64(command_next_arg(&args).data);
    struct command nested;
    const struct once_result *kept = session != NULL ? once_find_result(session, sequence) : NULL;
    if (low > sequence || (kept != NULL && once_is_large(kept))) {
        return false;
    }
    /* The stored result stays in memory unless it is a key's value. The row is prefetched before
     * the session is checked (ahead.c), so even a write that will be rejected needs it. */
    return command_decode_nested(command, command_next_arg(&args), &nested, NULL) == ERROR_NONE &&
           !command_answers_value(&nested) && command_changes_memory_only(machine, &nested);
}

bool machine_changes_memory_only(const struct machine *machine, struct slice batch_bytes) {
    struct command_batch batch;
    if (command_batch_decode(batch_bytes, &batch, NULL) != ERROR_NONE ||
        expiry_is_due(machine->expiry.batch_purges_at_ms, batch.time_ms)) {
        return false;
    }
    while (batch.count > 0) {
        struct ahead next;
        if (ahead_next(machine, &batch, false, &next, NULL) != ERROR_NONE) {
            return false;
        }
        for (unsigned i = 0; i < next.n; i++) {
            const struct command *command = &next.commands[i];
            if (!(command->kind == COMMAND_ONCE ? once_changes_memory_only(machine, command)
                                                : command_changes_memory_only(machine, command))) {
                return false;
            }
        }
    }
    return true;
}
