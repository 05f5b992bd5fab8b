/* Limits this node's writes and forwarded reads in flight to each shard, so that other projects
 * and shards do not have to wait for the whole backlog of a busy one. */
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

static uint64_t expected_bytes(const struct read_load *load) {
    return load->bytes + load->ops * load->reply_bytes;
}

/* The leader and its link serve reads in order, so a backlog there delays every project. In a full
 * window, each project may still use an equal share. A project therefore waits only for its own
 * reads, however slow or large those of the others are. */
static bool exceeds_share(struct route *route, struct op *op) {
    uint64_t limit =
        THRESHOLD(ROUTER_READ_WINDOW_BYTES) *
        (neighbors_in_node(route, op->submission.project) ? 1 : ROUTER_READ_WINDOW_ALONE);
    if (expected_bytes(&route->window.reads) < limit ||
        command_is_housekeeping(buffer_slice(&op->command))) {
        return false;
    }
    const struct project_queue *queue = project_queue_join(&route->queues, op);
    const struct read_load *own = &queue->reads;
    return op->routing.rank > queue->urgent_rank &&
           (expected_bytes(own) > limit / route->queues.by_project.count ||
            (own->reply_bytes == 0 && own->ops >= ROUTER_READ_WINDOW_PROBES));
}

bool router_window_delays_read(struct route *route, struct op *op) {
    return !op->is_write &&
           expected_bytes(&route->window.reads) >= THRESHOLD(ROUTER_READ_WINDOW_BYTES) &&
           exceeds_share(route, op);
}

/* A moving average, which starts from the first reply and never returns to 0. */
static void note_reply(struct read_load *load, size_t size) {
    enum { REPLIES = 8 };
    load->reply_bytes =
        1 + (load->reply_bytes == 0 ? size : (load->reply_bytes * (REPLIES - 1) + size) / REPLIES);
}

void router_window_note_reply(struct route *route, const struct op *op, size_t size) {
    if (!op->is_write) {
        note_reply(&route->window.reads, size);
        if (op->routing.queue != NULL) {
            note_reply(&op->routing.queue->reads, size);
        }
    }
}

void router_enter_window(struct route *route, struct op *op) {
    if (!op->is_write) {
        read_load_add(&route->window.reads, op);
        if (op->routing.queue != NULL) {
            read_load_add(&op->routing.queue->reads, op);
        }
        return;
    }
    ASSERT(!op->routing.write.in_window);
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
    } else if (read_load_includes(op)) {
        read_load_remove(&route->window.reads, op);
        if (op->routing.queue != NULL) {
            read_load_remove(&op->routing.queue->reads, op);
            /* As in must_queue(), reads overtake writes unless those wait for an idle link. */
            project_queue_resume(op->routing.queue, !route->awaits_link);
        }
    }
}
