#include "tests/sim/checks/read_order.h"

#include "node/router/router_internal.h"
#include "tests/sim/platform/kernel.h"

static bool is_ordered(const struct op *op) {
    return !op->is_write && op->level == READ_SESSION && op->must_wait != NULL &&
           !command_is_housekeeping(buffer_slice(&op->command));
}

void read_order_check(const struct router *router, const struct op *op) {
    if (!is_ordered(op)) {
        return;
    }
    LIST_EACH(const struct op, waiting, &router->routes[op->shard].local.reads, link) {
        if (waiting->client == op->client &&
            waiting->submission.project == op->submission.project &&
            waiting->submission.arrival < op->submission.arrival && is_ordered(waiting)) {
            sim_fail("ORDER node %u finishes a session read before an earlier one of its client",
                     (unsigned)router->options.self);
        }
    }
}
