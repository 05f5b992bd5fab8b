/* Operations that depend on which project has a name. */
#include "node/machine/exec/dispatch.h"
#include "node/machine/exec/usage.h"

void read_incarnation(struct operation *op) {
    result_set_integer(op->result, (int64_t)usage_deleted_index(op));
}
