/* Samples what each operation waits for, and applies the one rule for timeouts:
 *
 * An operation times out after `request_timeout_ms` without progress of its project or its shard. A
 * project makes progress when the leader answers, holds or throttles an operation of its queue. A
 * shard makes progress while it works on a long request. Waiting for a client to read does not
 * count, and neither does a read's wait behind earlier large replies on its link. */
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_local_internal.h"
#include "node/router/schedule/throttle_internal.h"
#include "node/router/schedule/waits_internal.h"

uint64_t timeouts_new_deadline(const struct router *router) {
    return router_now(router) + router->options.request_timeout_ms;
}

void timeouts_note_progress(const struct router *router, struct op *op) {
    *(op->routing.queue != NULL ? &op->routing.queue->deadline_ms : &op->deadline_ms) =
        timeouts_new_deadline(router);
}

uint64_t timeouts_deadline(const struct router *router, const struct op *op) {
    uint64_t of_shard =
        router->routes[op->shard].progress.working_ms + router->options.request_timeout_ms;
    return time_later(time_later(op->deadline_ms, of_shard),
                      op->routing.queue != NULL ? op->routing.queue->deadline_ms : 0);
}

void router_note_held(struct route *route, struct op *op, enum wait_reason reason) {
    /* A broken series blocks other projects until it is empty, so its fence must not be put off. */
    op->routing.sent_ms =
        route->forwarding.is_broken ? op->routing.sent_ms : router_now(route->router);
    op->routing.held_for = (uint8_t)reason;
    (void)project_queue_join(&route->queues, op);
    project_queue_set_held(op, true);
    timeouts_note_progress(route->router, op);
}

/* ---- sampling ---- */

static void time_out(struct route *route, struct op *op, enum wait_reason reason) {
    struct router *router = route->router;
    /* A backlog that formed while no leader was reachable is part of that outage. */
    bool had_leader = op->wait.reason != WAIT_LEADER;
    if (op_may_be_applied(op)) {
        router_fail_uncertain(router, op);
    } else if (op->routing.state == OP_MOVING) {
        router_fail(router, op, ERROR_NOLEADER,
                    "this project's shard was split, and the new one was not found in time; the "
                    "request was not executed");
    } else if (had_leader && (op_is_in_job(op) ||
                              (op->level == READ_LINEARIZABLE && route_can_read(route, op)))) {
        router_fail(router, op, ERROR_BUSY, ROUTER_MACHINE_TIMEOUT);
    } else if (op_is_replica_read(op)) {
        local_time_out(route, op);
    } else if (had_leader && reason != WAIT_LEADER && op->routing.state != OP_FORWARDED &&
               op->routing.state != OP_READING) {
        router->stats.busy++;
        router_fail(router, op, ERROR_BUSY,
                    "timed out behind earlier requests to this project's shard; the request was "
                    "not executed; try again");
    } else {
        router_fail(router, op, ERROR_NOLEADER,
                    "no leader answered for this project's shard in time; the request was not "
                    "executed");
    }
}

/* A link delivers large replies in order, so the reply to this read is not overdue while those to
 * earlier operations arrive. A fence would stop all projects of the shard until the link is empty.
 * Later operations do not count, or a stream of them could hide the loss of the reply forever. */
static void note_earlier_replies(struct route *route, struct op *op) {
    const struct bulk_reply *reply = &route->router->last_bulk_reply;
    if (read_load_includes(op) && reply->at_ms > op->routing.sent_ms &&
        reply->sequence < op->routing.sequence && reply->node == route_leader(route)) {
        op->routing.sent_ms = route->forwarding.is_broken ? op->routing.sent_ms : reply->at_ms;
        op->deadline_ms =
            time_later(op->deadline_ms, reply->at_ms + route->router->options.request_timeout_ms);
    }
}

static void sample(struct router *router, struct op *op, uint32_t interval_ms) {
    struct route *route = router_route_of(router, op);
    enum wait_reason reason = waits_reason(route, op);
    if (reason == WAIT_REPLY_MEMORY) {
        op->deadline_ms = timeouts_new_deadline(router);
    } else if (throttle_read_reason(route, op) != WAIT_NONE) {
        timeouts_note_progress(router, op);
    }
    note_earlier_replies(route, op);
    if (op->submission.is_forwarded) {
        lead_renew_read(op, reason);
    } else if (op->must_wait != NULL) { /* Only the requests of clients count. */
        router->waited_ms[reason] += interval_ms;
        main_wait_add(&op->wait, reason, interval_ms);
    }
    /* A batched write is about to be proposed, so it cannot be reported as not executed. */
    if (timeouts_deadline(router, op) <= router->sampled_ms && op->routing.state != OP_BATCHED) {
        time_out(route, op, reason);
    }
}

/* The newest go first, so that each is judged while the operations that delay it still exist. */
static void sample_all(struct router *router, struct list_node *ops, uint32_t interval_ms) {
    for (struct list_node *at = ops->prev; at != ops;) {
        struct op *op = LIST_ENTRY(at, struct op, submission.link);
        at = at->prev;
        sample(router, op, interval_ms);
    }
}

/* Visiting the thousands of operations of a flood on each tick would delay quiet projects. */
void timeouts_tick(struct router *router, uint64_t now_ms) {
    enum { OPS_PER_MS = 16, INTERVAL_MAX_MS = 250 };
    uint64_t interval_ms = now_ms - router->sampled_ms;
    if (interval_ms >= INTERVAL_MAX_MS) {
        interval_ms = INTERVAL_MAX_MS;
    } else if (interval_ms * OPS_PER_MS < router->stats.inflight + router->forwarded_reads) {
        return;
    }
    router->sampled_ms = now_ms;
    sample_all(router, &router->ops, (uint32_t)interval_ms);
    sample_all(router, &router->forwarded, (uint32_t)interval_ms);
}

const uint64_t *router_waited_ms(const struct router *router) {
    return router->waited_ms;
}

/* ---- long requests ---- */

void timeouts_watch_worker(struct route *route, uint64_t now_ms) {
    const struct router_port *port = &route->router->options.port;
    unsigned steps = workers_long_steps(route->shard->options.workers, route->number);
    if (shard_awaits_oversized_entry(route->shard)) {
        steps += (unsigned)(now_ms / WORKER_LONG_STEP_MS); /* like a wait for the memory permit */
    }
    if (steps == route->progress.long_steps) {
        return;
    }
    route->progress.long_steps = steps;
    if (route_reaches_leader(route)) {
        route->progress.working_ms = now_ms;
    }
    if (router_leads(route)) {
        port->broadcast(port->data, MACHINE_LEVEL_6, PEER_MESSAGE_WORKING,
                        SLICE_U64(route->number));
    }
}

bool timeouts_receive(struct router *router, uint64_t from, struct slice header) {
    if (header.size != sizeof(uint64_t)) {
        return false;
    }
    uint64_t shard = bytes_get_u64(header.data);
    /* This node may not have learned of a split yet. */
    if (shard < router->options.n_shards && from == route_leader(&router->routes[shard])) {
        router->routes[shard].progress.working_ms = router_now(router);
    }
    return true;
}

/* Reports that are closer together than GAP_MS belong to one period of work. */
bool router_runs_long_request(const struct router *router, unsigned shard) {
    enum { GAP_MS = 3 * WORKER_LONG_STEP_MS };
    uint64_t working_ms = router->routes[shard].progress.working_ms;
    return working_ms != 0 && router_now(router) < working_ms + GAP_MS;
}
