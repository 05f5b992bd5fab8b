/* From feature level 7 on, a request that reaches one of our limits has no effect. */
#include "node/machine/exec/dispatch.h"
#include "node/machine/keyspace/savepoint.h"

void operation_call_all_or_nothing(struct operation *op) {
    struct savepoint savepoint;
    savepoint_begin(op, &savepoint);
    operation_call(op);
    if (op->context->lacks_permit) { /* Its last command may not have noticed that. */
        OP_REFUSE(op, REFUSAL_MEMORY);
    }
    if (!result_is_limit(op->result)) {
        savepoint_commit(op);
        return;
    }
    savepoint_roll_back(op);
    /* This error says that the replacement was discarded, so it must not be able to commit. */
    if (op->result->integer == REFUSAL_STAGE_QUOTA) {
        keyspace_clear_staged(op->context->keyspace, operation_owner(op));
    }
}
