/* Determines which commands can run without file access. */
#include "base/threshold.h"
#include "node/machine/catalog/evictor.h"
#include "node/machine/codec/script_rows.h"
#include "node/machine/exec/executor.h"
#include "node/machine/exec/prefetch.h"
#include "node/machine/keyspace/pages.h"
#include "node/machine/keyspace/quota.h"
#include "node/machine/keyspace/receipt_rows.h"

/* Limits on value sizes, because copying more would stall the event loop. */
enum { READ_BYTES_MAX = 256 << 10, VALUE_BYTES_MAX = 64 << 10 };

/* Older operations need only the head of a collection, even to delete it. */
static bool may_read_pages(const struct command *command, const struct memtable_row *cached) {
    struct slice value = memtable_row_value(cached);
    struct head head;
    if (command_rules[command->kind].level < MACHINE_LEVEL_5 ||
        (head_decode_prefix(value, &head) && head.id == 0)) {
        return false;
    }
    return !head_decode(cached->row.type, value, &head) || head.has_pages;
}

/* Whether all that the command needs of a key is available without blocking. A missing row has the
 * size 0. */
static inline bool is_cached(const struct executor *executor, const struct project *project,
                             const struct command *command, struct slice key, uint64_t *size) {
    struct memtable_row *cached;
    bool is_available =
        lsm_try_get(executor->keyspace->lsm, internal_key_of(project, key), &cached);
    *size = is_available ? cached->row.size : 0;
    return is_available && (cached->row.type == KEY_STRING || !may_read_pages(command, cached));
}

/* Subtracts the values' sizes from *room, and returns false if they exceed it. */
static bool rows_are_in_memory(const struct executor *executor, const struct project *project,
                               const struct command *command, uint64_t *budget) {
    struct reader args = reader_make(command->args);
    for (uint32_t i = 0; i < command->n_args; i++) {
        struct slice arg = command_next_arg(&args);
        uint64_t size = 0;
        if (command_arg_letter(&command_rules[command->kind], i) == 'k' &&
            (!is_cached(executor, project, command, arg, &size) || size > *budget)) {
            return false;
        }
        *budget -= size;
    }
    return true;
}

static bool script_rows_are_in_memory(const struct executor *executor,
                                      const struct project *database, const struct command *command,
                                      uint64_t *budget) {
    struct reader args = reader_make(command->args);
    struct reader names = reader_make(command_next_arg(&args));
    for (struct row_name name; row_name_next(&names, &name);) {
        const struct project *project = name.space == ROW_OF_PAGE ? database->pages : database;
        struct memtable_row *cached;
        if (project == NULL ||
            !lsm_try_get(executor->keyspace->lsm, internal_key_of(project, name.key), &cached) ||
            cached->row.size > *budget) {
            return false;
        }
        *budget -= cached->row.size;
    }
    return true;
}

static bool command_reads_memory_only(const struct executor *executor,
                                      const struct project *project, const struct command *command,
                                      uint64_t *budget) {
    const struct command_rule *rule = &command_rules[command->kind];
    if (command_reads_script_rows(command->kind)) {
        return project == NULL || script_rows_are_in_memory(executor, project, command, budget);
    }
    return command_has_trait(command->kind, TRAIT_IN_MEMORY) && !rule->is_write &&
           (project == NULL || rows_are_in_memory(executor, project, command, budget));
}

bool executor_reads_memory_only(const struct executor *executor, const struct slice *commands,
                                unsigned n) {
    struct command next[PREFETCH_COMMANDS];
    const struct project *projects[PREFETCH_COMMANDS];
    uint64_t budget = THRESHOLD(READ_BYTES_MAX);
    bool in_memory = true;
    for (unsigned from = 0; from < n && in_memory; from += PREFETCH_COMMANDS) {
        unsigned n_next = n - from < PREFETCH_COMMANDS ? n - from : PREFETCH_COMMANDS;
        for (unsigned i = 0; i < n_next; i++) {
            next[i] = command_view(commands[from + i]);
        }
        prefetch_rows(executor->keyspace, next, n_next, false, projects);
        for (unsigned i = 0; i < n_next && in_memory; i++) {
            in_memory = command_reads_memory_only(executor, projects[i], &next[i], &budget);
        }
    }
    return in_memory;
}

/* The most that the event loop applies in one go. */
enum { GROWTH_BYTES_MAX = 256 << 10 };

static bool reads_large_value(const struct command *command, uint64_t size) {
    return size > THRESHOLD(VALUE_BYTES_MAX) &&
           (command_has_trait(command->kind, TRAIT_READS_VALUE) || command_returns_value(command));
}

static bool command_changes_memory_only(const struct executor *executor,
                                        const struct project *project,
                                        const struct command *command);

/* A nested command usually has the project of the outer one, which saves the lookup. */
static bool nested_changes_memory_only(const struct executor *executor,
                                       const struct project *project,
                                       const struct command *nested) {
    if (project == NULL || !slice_equal(project_name(project), nested->project)) {
        project = projects_find(&executor->catalog->projects, nested->project);
    }
    return command_changes_memory_only(executor, project, nested);
}

static bool script_changes_memory_only(const struct executor *executor,
                                       const struct project *project,
                                       const struct command *command) {
    struct reader args = reader_make(command->args);
    uint64_t size;
    (void)command_next_arg(&args);
    uint64_t n_watched = bytes_get_u64(command_next_arg(&args).data);
    for (uint64_t i = 0; i < n_watched; i++) {
        if (!is_cached(executor, project, command, command_next_arg(&args), &size)) {
            return false;
        }
        (void)command_next_arg(&args);
    }
    while (args.rest.size > 0) {
        const struct command nested = command_view(command_next_arg(&args));
        if (!nested_changes_memory_only(executor, project, &nested)) {
            return false;
        }
    }
    return true;
}

static bool command_changes_memory_only(const struct executor *executor,
                                        const struct project *project,
                                        const struct command *command) {
    struct reader args = reader_make(command->args);
    if (command->kind == COMMAND_FENCE) {
        return true;
    }
    /* Updating a listing matches its pattern, which can be slow. */
    if (project == NULL || !quota_is_cached(executor->keyspace, project->owner, GROWTH_BYTES_MAX) ||
        (executor->scans->listings.n > 0 &&
         listings_have_project(&executor->scans->listings, project))) {
        return false;
    }
    if (command_has_trait(command->kind, TRAIT_PUBLISHES)) {
        return command->args.size <= THRESHOLD(VALUE_BYTES_MAX);
    }
    if (command->kind == COMMAND_SCRIPT) {
        return script_changes_memory_only(executor, project, command);
    }
    const struct command_rule *rule = &command_rules[command->kind];
    bool in_memory = command_has_trait(command->kind, TRAIT_IN_MEMORY);
    if (command_has_trait(command->kind, TRAIT_HAS_RECEIPT)) {
        struct reader first = args;
        in_memory = receipt_rows_are_cached(executor->keyspace, project, command_next_arg(&first));
    }
    for (uint32_t i = 0; i < command->n_args && in_memory; i++) {
        struct slice arg = command_next_arg(&args);
        uint64_t size;
        in_memory = command_arg_letter(rule, i) == 'k'
                        ? is_cached(executor, project, command, arg, &size) &&
                              !reads_large_value(command, size)
                        : arg.size <= THRESHOLD(VALUE_BYTES_MAX);
    }
    return in_memory;
}

static bool once_changes_memory_only(const struct executor *executor, const struct project *project,
                                     const struct command *command) {
    struct reader args = reader_make(command->args);
    const struct once_session *session = once_find(&executor->once, command_next_arg(&args));
    uint64_t sequence = bytes_get_u64(command_next_arg(&args).data);
    uint64_t low = bytes_get_u64(command_next_arg(&args).data);
    const struct command nested = command_view(command_next_arg(&args));
    const struct once_result *cached = session != NULL ? once_find_result(session, sequence) : NULL;
    if (low > sequence || (cached != NULL && once_is_large(cached))) {
        return false;
    }
    /* The stored result stays in memory unless it is a key's value. The row is prefetched before
     * the session is checked (prefetch.c), so even a write that will be rejected needs it. */
    return command_is_write(nested.kind) && !command_returns_value(&nested) &&
           nested_changes_memory_only(executor, project, &nested);
}

bool executor_changes_memory_only(const struct executor *executor, struct slice batch_bytes) {
    struct command_batch batch;
    if (command_batch_decode(batch_bytes, &batch, NULL) != ERROR_NONE ||
        expiry_is_due(executor->keyspace->expiry.batch_purges_at_ms, batch.time_ms)) {
        return false;
    }
    while (batch.count > 0) {
        struct prefetch next;
        if (prefetch_next(executor->keyspace, &batch, false, &next, NULL) != ERROR_NONE) {
            return false;
        }
        for (unsigned i = 0; i < next.n; i++) {
            const struct command *command = &next.commands[i];
            const struct project *project = next.projects[i];
            if (!(command->kind == COMMAND_ONCE
                      ? once_changes_memory_only(executor, project, command)
                      : command_changes_memory_only(executor, project, command))) {
                return false;
            }
        }
    }
    return true;
}
