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
    if (budget_is_spent(budget)) {
        op->failure = budget_refusal(budget);
    } else {
        op->context->handlers[op->command->kind](op);
    }
    if (op->batch != NULL || op->failure != 0) {
        keyspace_finish(op);
    }
}

/* The limit must not keep the cluster from maintaining or administering the project. */
static inline void limit_work(struct operation_context *context, const struct project *owner,
                              const struct command *command) {
    if (!command_has_trait(command->kind, TRAIT_UNCOUNTED | TRAIT_ADMINISTERS)) {
        budget_limit_work(&context->keyspace->budget,
                          (uint64_t)settings_value(owner, PROJECT_SETTING_WORK));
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
        operation_call(op);
        if (is_counted && context->code != ERROR_BUSY) { /* A paused read runs again. */
            request_rate_add(&owner->rate, 1, catalog_now_ms(context->catalog));
        }
        return;
    }
    if (is_counted) { /* The write may delete the project. */
        request_rate_add(&owner->rate, 1, context->catalog->state.clock_ms);
    }
    operation_call(op);
}

static inline void operation_run(struct operation_context *context, const struct command *command,
                                 struct result *result) {
    struct operation op = operation_make(context, command, result);
    operation_execute(&op);
}
