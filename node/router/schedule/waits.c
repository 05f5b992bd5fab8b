/* Derives what an operation is waiting for from its state. */
#include "node/router/router_internal.h"
#include "node/router/schedule/resend_internal.h"
#include "node/router/schedule/throttle_internal.h"
#include "node/router/schedule/waits_internal.h"

static enum wait_reason reason_of_read(const struct route *route, const struct op *op) {
    enum wait_reason reason = throttle_read_reason(route, op);
    bool is_behind =
        op->level != READ_LINEARIZABLE &&
        (route->location.is_remote || op->run.index > shard_enqueued_index(route->shard));
    return op_is_in_job(op)      ? WAIT_EXECUTION
           : reason != WAIT_NONE ? reason
           : is_behind           ? WAIT_REPLICA
                                 : WAIT_EXECUTION;
}

static enum wait_reason reason_of_unsent(const struct route *route, const struct op *op) {
    if (op->routing.is_held ||
        (op->routing.queue != NULL && op->routing.queue->held_bytes >= QUEUE_HELD_BYTES)) {
        return op->submission.is_script ? WAIT_SCRIPT : WAIT_SCRIPT_LOCK;
    }
    bool is_paused = op->routing.queue != NULL && op->routing.queue->is_paused;
    return is_paused || route->window.ops >= ROUTER_WINDOW_MIN_OPS ? WAIT_WINDOW : WAIT_LEADER;
}

enum wait_reason waits_reason(const struct route *route, const struct op *op) {
    if (op->routing.state == OP_MOVING) {
        return WAIT_SPLIT;
    }
    if (op->routing.state == OP_READING || op_is_replica_read(op)) {
        return reason_of_read(route, op);
    }
    enum wait_reason reason = op->routing.queue != NULL && op->routing.queue->resender != NULL
                                  ? resend_wait_reason(op)
                                  : WAIT_NONE;
    if (reason != WAIT_REPLY_MEMORY && !route_reaches_leader(route)) {
        return WAIT_LEADER;
    }
    if (reason != WAIT_NONE) {
        return reason;
    }
    if (op->routing.state == OP_QUEUED || op->routing.state == OP_PARKED) {
        return reason_of_unsent(route, op);
    }
    if (op->routing.is_held && op->routing.held_for != WAIT_NONE) {
        return op->routing.held_for;
    }
    return op->routing.term != route_term(route) ? WAIT_LEADER
           : op->submission.is_script            ? WAIT_SCRIPT
                                                 : WAIT_EXECUTION;
}
