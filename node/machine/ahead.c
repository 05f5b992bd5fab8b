/* The rows of the next commands are brought near the processor at once. Looked up one after the
 * other, each would wait for the memory: among a million keys that takes longer than all the rest
 * of a small command. */
#include "node/machine/machine_internal.h"

/* The project of a command; most have the one of the command before. */
static const struct project *project_of(const struct machine *machine,
                                        const struct command *commands, unsigned at,
                                        const struct project *last) {
    bool is_same = at > 0 && slice_equal(commands[at].project, commands[at - 1].project);
    return is_same ? last : projects_find(&machine->projects, commands[at].project);
}

void ahead_fetch(const struct machine *machine, const struct command *commands, unsigned n) {
    struct row_place places[AHEAD_MAX];
    const struct project *project = NULL;
    unsigned n_places = 0;
    for (unsigned i = 0; i < n; i++) {
        project = project_of(machine, commands, i, project);
        if (project != NULL && commands[i].n_args > 0) {
            struct reader args = reader_make(commands[i].args); /* a key mostly comes first */
            places[n_places++] = (struct row_place){
                .project = project->id, .epoch = project->epoch, .key = command_next_arg(&args)};
        }
    }
    rows_fetch(machine->rows, places, n_places);
}

enum error_code ahead_next(const struct machine *machine, struct command_batch *batch,
                           struct ahead *ahead, struct error *error) {
    enum error_code code = ERROR_NONE;
    ahead->n = 0;
    while (ahead->n < AHEAD_MAX && batch->count > 0 && code == ERROR_NONE) {
        unsigned i = ahead->n++;
        code = command_batch_next(batch, &ahead->origins[i], &ahead->commands[i], error);
        batch->count--;
    }
    if (code == ERROR_NONE && ahead->n > 1) {
        ahead_fetch(machine, ahead->commands, ahead->n);
    }
    return code;
}
