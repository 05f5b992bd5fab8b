/* Refuses or pauses an operation. The quota and the pages need this below operation.c. */
#include "node/machine/keyspace/context.h"

bool keyspace_refuse(struct operation *op, struct refusal refusal) {
    /* A transaction could otherwise keep building large replies that it discards. */
    budget_charge_bytes(&op->context->keyspace->budget, op->result->data.size);
    refusal.part = op->part;
    return catalog_refuse(op->context->catalog, refusal, op->result);
}

/* A spent budget stops the trees and the lookups. The unused work must not count as used. */
static void stop_request(struct operation_context *context) {
    struct budget *budget = &context->keyspace->budget;
    context->lacks_permit = true;
    budget->total.lacks_memory = true;
    budget->max_work -= budget->total.work;
    budget->total.work = 0;
}

void operation_acquire_permit(struct operation_context *context) {
    struct machine_work *work = context->keyspace->work;
    if (work == NULL || work->acquire_permit == NULL || work->acquire_permit(work)) {
        context->unreserved_bytes = MEMORY_UNLIMITED;
        return;
    }
    ASSERT(context->keyspace->walks.may_pause);
    context->code = error_set(context->error, ERROR_BUSY, "the read is waiting for memory");
    stop_request(context);
}

/* Maintenance must not be refused, and a write without a savepoint must finish once it has begun.
 */
static bool may_postpone(const struct operation_context *context) {
    const struct command *request = context->request;
    enum command_kind kind = request->kind == COMMAND_ONCE
                                 ? command_view(command_unwrap_once(request)).kind
                                 : request->kind;
    return !command_has_trait(kind, TRAIT_MAINTAINS | TRAIT_ADMINISTERS | TRAIT_UNCOUNTED |
                                        TRAIT_PROJECTLESS) &&
           (context->keyspace->savepoint != NULL || context->keyspace->budget.row_bytes == 0);
}

bool operation_reserve_beyond_share(struct operation_context *context, int64_t bytes) {
    if (context->code != ERROR_NONE || context->lacks_permit) {
        return !context->lacks_permit;
    }
    if (context->request != NULL &&
        bytes > context->share_bytes + (int64_t)context->request->args.size &&
        may_postpone(context)) {
        stop_request(context);
    } else if (bytes > context->unreserved_bytes) {
        operation_acquire_permit(context);
    }
    return !context->lacks_permit;
}
