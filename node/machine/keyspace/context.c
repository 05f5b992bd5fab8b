/* Refuses or pauses an operation. The quota and the pages need this below operation.c. */
#include "node/machine/keyspace/context.h"

bool keyspace_refuse(struct operation *op, struct refusal refusal) {
    /* A transaction could otherwise keep building large replies that it discards. */
    budget_charge_bytes(&op->context->keyspace->budget, op->result->data.size);
    refusal.part = op->part;
    return catalog_refuse(op->context->catalog, refusal, op->result);
}

void operation_acquire_permit(struct operation_context *context) {
    struct keyspace *keyspace = context->keyspace;
    struct machine_work *work = keyspace->work;
    if (context->code != ERROR_NONE) {
        return;
    }
    if (work == NULL || work->acquire_permit == NULL || work->acquire_permit(work)) {
        context->unreserved_bytes = INT64_MAX / 2;
        return;
    }
    ASSERT(keyspace->walks.may_pause);
    context->code = error_set(context->error, ERROR_BUSY, "the read is waiting for memory");
    context->lacks_permit = true;
    /* This also stops the trees, without counting as work. */
    keyspace->budget.max_work -= keyspace->budget.total.work;
    keyspace->budget.total.work = 0;
}
