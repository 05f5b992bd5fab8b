/* Operations that depend on which project has a name. */
#include "node/machine/codec/incarnation.h"
#include "node/machine/exec/dispatch.h"
#include "node/machine/exec/usage.h"

void read_incarnation(struct operation *op) {
    result_set_integer(op->result, (int64_t)usage_deleted_index(op));
}

void apply_put_back(struct operation *op) {
    uint64_t popped_index = next_number(op);
    const struct command write = command_view(next_arg(op));
    if (!incarnation_includes(usage_deleted_index(op), popped_index)) {
        const struct project_label label = project_label(op->command->project);
        OP_REFUSE(op, REFUSAL_PROJECT_DELETED, .name = slice_of(label.text));
    } else if (operation_may_continue(op)) {
        operation_run(op->context, &write, op->result);
    }
}
