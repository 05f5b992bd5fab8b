/* Limits this node's writes in flight to each shard, so that other projects and shards do not have
 * to wait for the whole backlog of a busy one. */
#include "base/assert.h"
#include "base/threshold.h"
#include "node/router/router_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/window_internal.h"

/* Even the only active project has a limit, because the next project's first write has to wait for
 * everything that is in flight. */
static bool fits_sole_project_window(const struct route *route, const struct op *op) {
    uint64_t bytes = route->window.bytes - (uint64_t)route->window.ops * QUEUE_OP_BYTES;
    return route->window.ops < ROUTER_WINDOW_ALONE_OPS &&
           bytes + op->submission.bytes <= THRESHOLD(ROUTER_WINDOW_ALONE_BYTES);
}

/* Shards share the log, the links, the workers and the CPU, and the projects of a shard also share
 * its entries. A backlog in any of these delays all clients, so excess writes wait in the router.
 * Two writes are always admitted, so that a write larger than the window can proceed. */
bool router_window_admits(const struct route *route, const struct op *op) {
    const struct router *router = route->router;
    if (!op->is_write || route->window.ops < ROUTER_WINDOW_MIN_OPS ||
        route->window.bytes + project_queue_weight(op) <= router->options.window_bytes) {
        return true;
    }
    return !neighbors_in_node(route, op->submission.project) && fits_sole_project_window(route, op);
}

void router_enter_window(struct route *route, struct op *op) {
    ASSERT(op->is_write && !op->routing.write.in_window);
    op->routing.write.in_window = true;
    route->window.bytes += project_queue_weight(op);
    route->window.ops++;
}

void router_leave_window(struct route *route, struct op *op) {
    if (op->is_write && op->routing.write.in_window) {
        ASSERT(route->window.ops > 0 && route->window.bytes >= project_queue_weight(op));
        op->routing.write.in_window = false;
        route->window.bytes -= project_queue_weight(op);
        route->window.ops--;
    }
}
