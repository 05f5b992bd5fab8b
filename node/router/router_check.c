#include "node/router/router_check.h"

#include "node/router/router_internal.h"
#include "node/router/schedule/resend_internal.h"
#include "node/router/schedule/script_lock_internal.h"
#include "node/router/schedule/throttle_internal.h"

enum {
    ITEMS_PER_CALL = 32, /* the routes and operations that an average call visits */
    ORDER_BUCKETS = 64   /* A collision in a table of previous writes only omits a comparison. */
};

/* ---- each operation ---- */

static void check_sequence(const struct router *router, const struct op *op) {
    if (op->submission.is_forwarded || op->routing.state == OP_QUEUED ||
        op->routing.state == OP_POSTPONED || op->routing.state == OP_MOVING) {
        ASSERT(op->routing.sequence == 0);
    } else if (op->routing.sequence == 0) {
        ASSERT(op->routing.state == OP_READING && op_is_replica_read(op));
    } else {
        ASSERT(op->routing.sequence < router->next_sequence &&
               router_find(router, op->routing.sequence) == op);
    }
}

/* Returns whether the operation should be on a list, which a read in a running job is not. */
static bool check_op(const struct router *router, const struct op *op) {
    const struct route *route = router_route_of(router, op);
    ASSERT(op->shard < router->options.n_shards);
    ASSERT(op->routing.state == OP_MOVING || shard_set_has(&router->ticking, op->shard));
    check_sequence(router, op);
    if (op->routing.queue != NULL) {
        project_queue_count_member(&route->queues, op);
    } else {
        ASSERT(!op->routing.is_held);
    }
    if (op->is_write) {
        bool needs_window =
            !op->submission.is_script && (op->routing.state == OP_BATCHED || op_may_be_applied(op));
        ASSERT(op->routing.write.in_window == needs_window ||
               (needs_window && op->routing.is_held));
    } else if (op_is_in_job(op)) {
        ASSERT(op->routing.state == OP_READING && op->routing.read.job->data == op &&
               list_empty(&op->link));
        ASSERT(op_is_replica_read(op) ? route->local.has_job : route->lead.read_jobs > 0);
        return false;
    }
    return true;
}

/* Sequence numbers are assigned in order of sending, so this compares that order with the order of
 * submission. check_inflight() and check_parked() then cover the writes that are sent again. */
static void check_write_order(const struct op *earlier, const struct op *later) {
    if (earlier == NULL || earlier->client != later->client ||
        earlier->submission.project != later->submission.project ||
        earlier->submission.is_script != later->submission.is_script ||
        later->routing.state == OP_MOVING) {
        return;
    }
    ASSERT(earlier->shard == later->shard);
    if (earlier->routing.state == OP_MOVING) {
        return; /* The shard will reject the later write too. */
    }
    ASSERT(earlier->routing.rank < later->routing.rank);
    if (later->routing.sequence != 0 && earlier->routing.state == OP_POSTPONED) {
        ASSERT(earlier->routing.queue != NULL && later->routing.queue == earlier->routing.queue &&
               earlier->routing.queue->state == QUEUE_DRAINING);
    } else if (later->routing.sequence != 0) {
        ASSERT(earlier->routing.sequence != 0 &&
               earlier->routing.sequence < later->routing.sequence);
    }
}

/* Returns the number of operations that should be on a list. */
static unsigned check_ops(const struct router *router) {
    const struct op *writes[ORDER_BUCKETS] = {0};
    uint64_t arrival = 0, bytes = 0;
    unsigned n_listed = 0;
    LIST_EACH(const struct op, op, &router->ops, submission.link) {
        ASSERT(!op->submission.is_forwarded && op->submission.arrival > arrival &&
               op->submission.bytes == op->command.size);
        arrival = op->submission.arrival;
        bytes += op->submission.bytes;
        n_listed += check_op(router, op);
        if (op->is_write && op->client != 0 && !op->stays) {
            const struct op **previous =
                &writes[(op->client + op->submission.project) % ORDER_BUCKETS];
            check_write_order(*previous, op);
            *previous = op;
        }
    }
    LIST_EACH(const struct op, op, &router->forwarded, submission.link) {
        ASSERT(op->submission.is_forwarded && op->routing.state == OP_READING);
        n_listed += check_op(router, op);
    }
    ASSERT(router->stats.inflight == list_count(&router->ops));
    ASSERT(router->stats.inflight_bytes == bytes);
    ASSERT(router->forwarded_reads == list_count(&router->forwarded));
    return n_listed;
}

/* ---- each list; these functions return the number of operations that they have found ---- */

static unsigned count_ops(const struct route *route, const struct list_node *list) {
    unsigned n = 0;
    LIST_EACH(const struct op, op, list, link) {
        ASSERT(router_route_of(route->router, op) == route && op->link.next->prev == &op->link);
        n++;
    }
    return n;
}

static unsigned check_parked(const struct route *route, const struct list_node *list,
                             bool is_held) {
    uint64_t sequence = 0;
    LIST_EACH(const struct op, op, list, link) {
        ASSERT(op->routing.state == OP_PARKED && op->routing.is_held == is_held);
        ASSERT(op->routing.sequence > sequence || (is_held && !op->is_write));
        sequence = op->routing.sequence > sequence ? op->routing.sequence : sequence;
    }
    return count_ops(route, list);
}

static void check_same_series(const struct route *route, const struct op *previous,
                              const struct op *op) {
    ASSERT(op->routing.term == previous->routing.term && !op_is_replica_read(op));
    if (op->routing.state == OP_FORWARDED) {
        ASSERT(previous->routing.state == OP_FORWARDED &&
               op->routing.link_epoch == previous->routing.link_epoch);
        ASSERT(op->routing.series == route->forwarding.series &&
               op->routing.fence == previous->routing.fence);
        ASSERT(op->routing.fence == route->forwarding.fences || route->forwarding.is_broken);
    } else {
        ASSERT(op->is_write && previous->routing.state != OP_FORWARDED);
        ASSERT(op->routing.state == OP_BATCHED ||
               (op->routing.state == OP_PROPOSED && previous->routing.state == OP_PROPOSED));
    }
}

/* At the leader, other projects overtake the writes that wait for a script lock. */
static void check_sending_order(const struct route *route) {
    const struct op *writes[ORDER_BUCKETS] = {0};
    LIST_EACH(const struct op, op, &route->inflight, link) {
        bool is_forwarded = op->routing.state == OP_FORWARDED;
        const struct op **previous =
            &writes[is_forwarded ? 0 : op->submission.project % ORDER_BUCKETS];
        if (op->is_write) {
            ASSERT(*previous == NULL || (*previous)->routing.sequence < op->routing.sequence ||
                   (!is_forwarded && (*previous)->submission.project != op->submission.project));
            *previous = op;
        }
    }
}

static unsigned check_inflight(const struct route *route) {
    const struct route_lead *lead = &route->lead;
    const struct op *previous = NULL;
    struct route_window window = {0};
    unsigned n_batched = lead->gathered.n_remotes;
    LIST_EACH(const struct op, op, &route->inflight, link) {
        check_same_series(route, previous != NULL ? previous : op, op);
        previous = op;
        n_batched += op->routing.state == OP_BATCHED;
        if (op->is_write && op->routing.write.in_window) {
            window.ops++;
            window.bytes += project_queue_weight(op);
        } else if (read_load_includes(op)) {
            read_load_add(&window.reads, op);
        }
    }
    ASSERT(route->window.reads.ops == window.reads.ops &&
           route->window.reads.bytes == window.reads.bytes);
    ASSERT(route->window.ops == window.ops && route->window.bytes == window.bytes);
    /* The leader's own evictions have no operation. */
    ASSERT(lead->gathered.n_closed > 0 || n_batched <= lead->batch_commands);
    if (previous != NULL) {
        check_sending_order(route);
    }
    return count_ops(route, &route->inflight);
}

static unsigned check_leader_reads(const struct route *route, const struct list_node *list,
                                   bool is_confirmed) {
    LIST_EACH(const struct op, op, list, link) {
        ASSERT(op->routing.state == OP_READING && !op->is_write && op->level == READ_LINEARIZABLE);
        ASSERT((op->routing.read.round <= route->lead.confirmed_round) == is_confirmed);
    }
    return count_ops(route, list);
}

static unsigned check_local_reads(const struct route *route) {
    LIST_EACH(const struct op, op, &route->local.reads, link) {
        ASSERT(op->routing.state == OP_READING && op_is_replica_read(op));
    }
    LIST_EACH(const struct op, op, &route->remote_reads.sent, link) {
        ASSERT(op->routing.state == OP_FORWARDED && op_is_replica_read(op));
        ASSERT(route->location.is_remote && route->remote_reads.source != 0);
    }
    return count_ops(route, &route->local.reads) + count_ops(route, &route->remote_reads.sent);
}

static unsigned check_gate(const struct router *router) {
    uint64_t arrival = 0;
    LIST_EACH(const struct op, op, &router->gate, link) {
        ASSERT(op->routing.state == OP_MOVING && op->routing.queue == NULL &&
               op->submission.arrival > arrival);
        arrival = op->submission.arrival;
    }
    return list_count(&router->gate);
}

static unsigned check_lists(const struct route *route) {
    unsigned n = project_queue_check(&route->queues) + check_parked(route, &route->parked, false) +
                 check_inflight(route) + check_local_reads(route) +
                 check_leader_reads(route, &route->lead.confirming, false) +
                 check_leader_reads(route, &route->lead.reading, true) +
                 check_leader_reads(route, &route->lead.deferred.reads, true);
    LIST_EACH(const struct router_hold, hold, &route->lead.holds, link) {
        n += check_parked(route, &hold->ops, true);
    }
    return n;
}

/* ---- the whole router ---- */

static void check_leader(const struct route *route) {
    const struct router *router = route->router;
    const struct route_lead *lead = &route->lead;
    struct command_batch open = {0};
    uint64_t bytes = 0;
    for (unsigned i = 0; i < lead->gathered.n_closed; i++) {
        bytes += lead->gathered.closed[i]->size;
    }
    if (lead->batch.size > 0) {
        enum error_code code = command_batch_decode(buffer_slice(&lead->batch), &open, NULL);
        ASSERT(code == ERROR_NONE);
    }
    ASSERT(lead->gathered.bytes == bytes && lead->batch_commands == open.count);
    ASSERT(lead->read_jobs <= ROUTER_READ_JOBS);
    /* The router learns of the end of a leadership from an event. */
    if (shard_lead_term(route->shard) == 0 &&
        !shard_set_has(route->shard->options.with_events, route->number)) {
        ASSERT(lead->uncommitted_bytes == 0 && bytes + lead->batch.size == 0);
        ASSERT(list_empty(&lead->confirming) && list_empty(&lead->reading) &&
               list_empty(&lead->deferred.reads));
    }
    /* The event loop would never find work that is missing from these sets. */
    ASSERT(bytes + lead->batch.size == 0 || shard_set_has(&router->gathering, route->number));
    ASSERT(list_empty(&route->scripts.queue) ||
           shard_set_has(&router->with_scripts, route->number));
    ASSERT(route->scripts.lost.size == 0 ||
           shard_set_has(&router->with_lost_scripts, route->number));
}

void router_check(struct router *router) {
    if (router->checks_to_skip > 0) {
        router->checks_to_skip--;
        return;
    }
    unsigned n_listed = check_ops(router), n_found = check_gate(router);
    uint64_t n_items = router->stats.inflight + router->forwarded_reads, uncommitted_bytes = 0;
    for (unsigned i = 0; i < 2 * router->options.n_shards; i++) {
        const struct route *route = router_route(router, i / 2, i % 2 != 0);
        n_found += check_lists(route);
        check_leader(route);
        n_items +=
            1 + route->lead.batch_commands + script_lock_check(route) + throttle_check(route);
        uncommitted_bytes += route->lead.uncommitted_bytes;
    }
    ASSERT(n_found == n_listed);
    ASSERT(router->stats.uncommitted_bytes == uncommitted_bytes);
    resend_check(router);
    n_items += unsent_replies_check(&router->unsent);
    router->checks_to_skip = n_items / ITEMS_PER_CALL;
}
