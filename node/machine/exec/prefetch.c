#include "node/machine/exec/prefetch.h"

/* Most commands use the same project as their predecessor, which saves the lookup. */
static const struct project *project_of(const struct keyspace *keyspace,
                                        const struct command *commands, unsigned at,
                                        const struct project *last) {
    bool is_same = at > 0 && slice_equal(commands[at].project, commands[at - 1].project);
    return is_same ? last : projects_find(&keyspace->catalog->projects, commands[at].project);
}

/* Returns false if the command's first argument is not a key. */
static bool first_key(const struct command *command, struct slice *key) {
    struct reader args = reader_make(command->args);
    if (command->kind == COMMAND_ONCE) {
        for (uint32_t i = 1; i < command->n_args; i++) {
            (void)command_next_arg(&args);
        }
        const struct command nested = command_view(command_next_arg(&args));
        return first_key(&nested, key);
    }
    if (command->n_args == 0 || command_rules[command->kind].args[0] != 'k') {
        return false;
    }
    *key = command_next_arg(&args);
    return true;
}

void prefetch_rows(const struct keyspace *keyspace, const struct command *commands, unsigned n,
                   bool may_wait, const struct project **projects) {
    struct internal_key keys[PREFETCH_COMMANDS];
    uint64_t seeds[PREFETCH_COMMANDS];
    const struct project *project = NULL;
    unsigned n_keys = 0;
    for (unsigned i = 0; i < n; i++) {
        struct slice key;
        project = project_of(keyspace, commands, i, project);
        projects[i] = project;
        if (project != NULL && first_key(&commands[i], &key)) {
            seeds[n_keys] = project->seed;
            keys[n_keys++] = internal_key_of(project, key);
        }
    }
    lsm_prefetch(keyspace->lsm, keys, seeds, n_keys, may_wait);
}

enum error_code prefetch_next(const struct keyspace *keyspace, struct command_batch *batch,
                              bool may_wait, struct prefetch *prefetch, struct error *error) {
    enum error_code code = ERROR_NONE;
    prefetch->n = 0;
    while (prefetch->n < PREFETCH_COMMANDS && batch->count > 0 && code == ERROR_NONE) {
        unsigned i = prefetch->n++;
        code = command_batch_next(batch, &prefetch->request_ids[i], &prefetch->commands[i], error);
        batch->count--;
    }
    if (code == ERROR_NONE) {
        prefetch_rows(keyspace, prefetch->commands, prefetch->n, may_wait, prefetch->projects);
    }
    return code;
}

unsigned prefetch_keys(const struct keyspace *keyspace, const struct project *project,
                       struct reader *names, struct internal_key keys[PREFETCH_COMMANDS]) {
    uint64_t seeds[PREFETCH_COMMANDS];
    unsigned n = 0;
    while (n < PREFETCH_COMMANDS && names->rest.size > 0 && !names->failed) {
        struct slice name = reader_bytes(names);
        keys[n] = internal_key_of(project, name);
        seeds[n] = project->seed;
        n += !names->failed && name.size <= LIMIT_KEY_SIZE;
    }
    lsm_prefetch(keyspace->lsm, keys, seeds, n, true);
    return n;
}
