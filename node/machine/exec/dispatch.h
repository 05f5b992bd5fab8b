/* Runs one operation, which may be nested in another. */
#pragma once

#include "node/machine/catalog/access.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/keyspace/context.h"

static inline struct operation operation_make(struct operation_context *context,
                                              const struct command *command,
                                              struct result *result) {
    return (struct operation){.command = command,
                              .result = result,
                              .args = reader_make(command->args),
                              .context = context,
                              .project =
                                  projects_find(&context->catalog->projects, command->project)};
}

/* Returns an operation that takes part in the batch of `outer`. */
static inline struct operation operation_in_batch(const struct operation *outer,
                                                  const struct command *command,
                                                  struct result *result) {
    struct operation op = *outer;
    op.command = command;
    op.result = result;
    op.args = reader_make(command->args);
    return op;
}

/* Calls the handler of an operation that is already authorized. */
static inline void operation_call(struct operation *op) {
    const struct budget *budget = &op->context->keyspace->budget;
    const struct result *outer = op->context->result;
    op->context->result = op->result;
    if (budget_is_spent(budget)) {
        op->failure = budget_refusal(budget);
    } else {
        op->context->handlers[op->command->kind](op);
    }
    if (op->batch != NULL || op->failure != 0 || op->context->code == ERROR_TOOBIG) {
        keyspace_finish(op);
    }
    op->context->result = outer;
}

/* Does the same, and rolls the operation back if its result is result_is_limit(). */
void operation_call_all_or_nothing(struct operation *op);

/* A command with few keys is refused before its first write or not at all, so it can do without the
 * cost of a savepoint. ONCE must keep the result of its write. */
static inline bool needs_savepoint(const struct operation *op) {
    enum { FEW_ARGS = 8 };
    const struct command *command = op->command;
    bool has_steps =
        command_has_trait(command->kind, TRAIT_NESTS)
            ? command->kind != COMMAND_ONCE
            : command->n_args > FEW_ARGS && !command_has_trait(command->kind, TRAIT_STANDALONE);
    return has_steps && op->context->keyspace->savepoint == NULL &&
           op->context->catalog->state.level >= MACHINE_LEVEL_7;
}

/* In a log entry, only a savepoint lets the budget stop a read (ONCE ... AFTER) between keys. */
static inline bool read_needs_savepoint(const struct operation_context *context) {
    const struct keyspace *keyspace = context->keyspace;
    return keyspace->is_applying && !keyspace->is_mirror && keyspace->savepoint == NULL &&
           context->catalog->state.level >= MACHINE_LEVEL_8;
}

/* Returns true if a nested command has reached a limit that rolls back its whole request. Its error
 * then becomes the request's result. */
static inline bool operation_fail_at_limit(struct operation *request, struct result *nested) {
    if (!result_is_limit(nested) || request->context->keyspace->savepoint == NULL) {
        return false;
    }
    result_free(request->result);
    *request->result = *nested;
    *nested = (struct result){0};
    return true;
}

/* The limit must not keep the cluster from maintaining or administering the project. */
static inline void limit_work(struct operation_context *context, const struct project *owner,
                              const struct command *command) {
    if (!command_has_trait(command->kind, TRAIT_UNCOUNTED | TRAIT_ADMINISTERS)) {
        uint64_t max_work = (uint64_t)settings_value(owner, PROJECT_SETTING_WORK);
        budget_limit_work(&context->keyspace->budget, max_work);
        /* A script keeps the default, which leaves the margin of budget_allow_replay(). */
        if (!context->keyspace->is_mirror) {
            budget_raise_work(&context->keyspace->budget, max_work);
        }
    }
}

/* Authorizes, counts and executes a command. */
static inline void operation_execute(struct operation *op) {
    struct operation_context *context = op->context;
    const struct command *command = op->command;
    struct project *owner = operation_owner(op);
    if (!access_is_allowed(context->catalog, owner, command, op->result)) {
        return;
    }
    if (owner != NULL && owner->settings.size > 0) {
        limit_work(context, owner, command);
    }
    bool is_counted = owner != NULL && !command_has_trait(command->kind, TRAIT_UNCOUNTED);
    if (!command_is_write(command->kind)) {
        if (read_needs_savepoint(context)) {
            operation_call_all_or_nothing(op);
        } else {
            operation_call(op);
        }
        if (is_counted && context->code != ERROR_BUSY) { /* A paused read runs again. */
            request_rate_add(&owner->rate, 1, catalog_now_ms(context->catalog));
        }
        return;
    }
    if (is_counted) { /* The write may delete the project. */
        request_rate_add(&owner->rate, 1, context->catalog->state.clock_ms);
    }
    if (needs_savepoint(op)) {
        operation_call_all_or_nothing(op);
    } else {
        operation_call(op);
    }
}

static inline void operation_run(struct operation_context *context, const struct command *command,
                                 struct result *result) {
    struct operation op = operation_make(context, command, result);
    operation_execute(&op);
}
