/* Fails the operations that have no result by their deadline.
 *
 * A timeout detects a shard that has failed or is overloaded. One request within the work limit can
 * take longer than that, so the time that a shard spends on a long request does not count. */
#include "node/router/router_internal.h"

static void fail_timed_out(struct route *route, struct list_node *late) {
    struct router *router = route->router;
    LIST_DRAIN(struct op, op, late, link) {
        bool sent = op->state == OP_PROPOSED || op->state == OP_FORWARDED;
        if (sent && op->is_write) {
            router_fail_uncertain(router, op);
        } else if (op->state == OP_PARKED && (route->window.ops >= ROUTER_WINDOW_MIN_OPS ||
                                              fair_queue_is_paused(&route->queue, op->project))) {
            router->stats.busy++;
            router_fail(router, op, ERROR_BUSY,
                        "timed out behind earlier writes to this project's shard; the request was "
                        "not executed; try again");
        } else {
            router_fail(router, op, ERROR_NOLEADER,
                        "no leader answered for this project's shard in time; the request was not "
                        "executed");
        }
    }
}

void router_note_held(struct route *route, struct op *op) {
    uint64_t now_ms = router_now(route->router);
    op->deadline_ms = now_ms + route->router->options.request_timeout_ms;
    /* A broken stream blocks other projects until it is empty, so its fence must not be put off. */
    op->sent_ms = route->forwarding.stream_broken ? op->sent_ms : now_ms;
    fair_queue_hold(&route->queue, op);
    if (op->backlog != NULL) {
        backlog_note_progress(route->router, op->backlog);
    }
}

static void expire_list(struct route *route, struct list_node *list, uint64_t now_ms) {
    struct list_node late;
    list_init(&late);
    LIST_EACH_SAFE(struct op, op, list, link) {
        /* A batched write is about to be proposed, so it cannot be reported as not executed. */
        if (op->deadline_ms <= now_ms && op->state != OP_BATCHED) {
            list_move(&late, &op->link);
        }
    }
    fail_timed_out(route, &late);
}

static void expire_waiting(struct route *route, uint64_t now_ms) {
    struct list_node late;
    list_init(&late);
    fair_queue_take_expired(&route->queue, now_ms, &late);
    fail_timed_out(route, &late);
}

static uint64_t earliest_deadline(const struct list_node *list, uint64_t earliest_ms) {
    LIST_EACH(const struct op, op, list, link) {
        earliest_ms = op->deadline_ms < earliest_ms ? op->deadline_ms : earliest_ms;
    }
    return earliest_ms;
}

/* An overloaded shard has tens of thousands of operations, too many to scan on each tick. All have
 * the same timeout, so the next scan can wait for the earliest of the current deadlines. */
void router_expire(struct route *route, uint64_t now_ms) {
    if (now_ms < route->timeouts.earliest_ms) {
        return;
    }
    expire_waiting(route, now_ms);
    expire_list(route, &route->parked, now_ms);
    expire_list(route, &route->inflight, now_ms);
    expire_list(route, &route->lead.reading, now_ms);
    expire_list(route, &route->lead.confirming, now_ms);
    expire_list(route, &route->lead.deferred.reads, now_ms);
    local_expire(route, now_ms);
    lead_expire_executing(route, now_ms);
    uint64_t at_ms = now_ms + route->router->options.request_timeout_ms;
    at_ms = fair_queue_deadline(&route->queue, at_ms);
    at_ms = earliest_deadline(&route->parked, at_ms);
    at_ms = earliest_deadline(&route->inflight, at_ms);
    at_ms = earliest_deadline(&route->lead.reading, at_ms);
    at_ms = earliest_deadline(&route->lead.confirming, at_ms);
    at_ms = earliest_deadline(&route->lead.deferred.reads, at_ms);
    at_ms = earliest_deadline(&route->local.reads, at_ms);
    at_ms = earliest_deadline(&route->remote_reads.sent, at_ms);
    route->timeouts.earliest_ms = earliest_deadline(&route->executing, at_ms);
}

/* ---- long requests ---- */

/* Reports that are closer together than this belong to one period of work. */
enum { LONG_REQUEST_GAP_MS = 3 * WORKER_LONG_STEP_MS };

static void postpone(struct op *op, uint64_t by_ms, uint64_t latest_ms) {
    op->deadline_ms = op->deadline_ms + by_ms < latest_ms ? op->deadline_ms + by_ms : latest_ms;
    /* A fence would make the gateway resend its reads, and so multiply their cost. */
    if (op->state == OP_FORWARDED && op->level == READ_LINEARIZABLE) {
        op->sent_ms += by_ms;
    }
}

static void postpone_all(struct route *route, uint64_t now_ms) {
    struct router *router = route->router;
    uint64_t by_ms = now_ms - route->timeouts.postponed_ms;
    uint64_t latest_ms = now_ms + router->options.request_timeout_ms;
    const struct list_node *reads[] = {&route->lead.confirming, &route->lead.reading,
                                       &route->executing, &route->lead.deferred.reads,
                                       &route->local.reads};
    by_ms = by_ms < LONG_REQUEST_GAP_MS ? by_ms : LONG_REQUEST_GAP_MS;
    route->timeouts.postponed_ms = now_ms;
    LIST_EACH(struct op, op, &router->ops, all_link) {
        if (op->shard == route->number) {
            postpone(op, by_ms, latest_ms);
        }
    }
    for (size_t i = 0; i < sizeof reads / sizeof reads[0]; i++) {
        LIST_EACH(struct op, op, reads[i], link) {
            if (op->is_forwarded) {
                postpone(op, by_ms, latest_ms);
            }
        }
    }
}

void timeouts_watch_worker(struct route *route, uint64_t now_ms) {
    const struct router_port *port = &route->router->options.port;
    unsigned steps = workers_long_steps(route->shard->options.workers, route->number);
    if (steps == route->timeouts.long_steps) {
        return;
    }
    route->timeouts.long_steps = steps;
    if (route_reaches_leader(route)) {
        postpone_all(route, now_ms);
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
        postpone_all(&router->routes[shard], router_now(router));
    }
    return true;
}

bool router_runs_long_request(const struct router *router, unsigned shard) {
    uint64_t postponed_ms = router->routes[shard].timeouts.postponed_ms;
    return postponed_ms != 0 && router_now(router) < postponed_ms + LONG_REQUEST_GAP_MS;
}
