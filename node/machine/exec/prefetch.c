/* Prefetches the rows of upcoming commands into the memtable and the CPU cache as a batch. Separate
 * lookups would each stall on cache misses, which with a million keys cost more than the rest of a
 * small command. */
#include "node/machine/machine_internal.h"

/* Most commands use the same project as their predecessor, which saves the lookup. */
static const struct project *project_of(const struct machine *machine,
                                        const struct command *commands, unsigned at,
                                        const struct project *last) {
    bool is_same = at > 0 && slice_equal(commands[at].project, commands[at - 1].project);
    return is_same ? last : projects_find(&machine->projects, commands[at].project);
}

/* Returns false if the command's first argument is not a key. */
static bool first_key(const struct command *command, struct slice *key) {
    struct reader args = reader_make(command->args);
    struct command nested;
    if (command->kind == COMMAND_ONCE) {
        for (uint32_t i = 1; i < command->n_args; i++) {
            (void)command_next_arg(&args);
        }
        return command_decode_nested(command, command_next_arg(&args), &nested, NULL) ==
                   ERROR_NONE &&
               first_key(&nested, key);
    }
    if (command->n_args == 0 || command_rules[command->kind].args[0] != 'k') {
        return false;
    }
    *key = command_next_arg(&args);
    return true;
}

void ahead_fetch(const struct machine *machine, const struct command *commands, unsigned n,
                 bool may_wait) {
    struct row_place places[AHEAD_MAX];
    uint64_t seeds[AHEAD_MAX];
    const struct project *project = NULL;
    unsigned n_places = 0;
    for (unsigned i = 0; i < n; i++) {
        struct slice key;
        project = project_of(machine, commands, i, project);
        if (project != NULL && first_key(&commands[i], &key)) {
            seeds[n_places] = project->seed;
            places[n_places++] =
                (struct row_place){.project = project->id, .epoch = project->epoch, .key = key};
        }
    }
    lsm_prefetch(machine->lsm, places, seeds, n_places, may_wait);
}

enum error_code ahead_next(const struct machine *machine, struct command_batch *batch,
                           bool may_wait, struct ahead *ahead, struct error *error) {
    enum error_code code = ERROR_NONE;
    ahead->n = 0;
    while (ahead->n < AHEAD_MAX && batch->count > 0 && code == ERROR_NONE) {
        unsigned i = ahead->n++;
        code = command_batch_next(batch, &ahead->origins[i], &ahead->commands[i], error);
        batch->count--;
    }
    if (code == ERROR_NONE) {
        ahead_fetch(machine, ahead->commands, ahead->n, may_wait);
    }
    return code;
}
