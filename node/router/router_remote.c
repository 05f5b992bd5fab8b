/* Sends the session and eventual reads of a remote shard to the nearest replica, which runs them in
 * order like its own.
 *
 * If one read is resent, all unanswered ones are. A different replica must first reach the highest
 * index that any reply has shown. The session handles replies that overtake a lost
 * one. */
#include "node/router/router_internal.h"
#include "node/router/router_local_internal.h"
#include "node/router/router_remote_internal.h"

enum { SKIP_MS = 5000 /* how long a replica is avoided after a failure */ };

uint64_t router_nearest_replica(const struct router *router, unsigned shard, unsigned skip) {
    const struct router_port *port = &router->options.port;
    const struct router_location *location = &router->routes[shard].location;
    for (unsigned i = 0; i < location->n_replicas; i++) {
        uint64_t node = location->replicas[(skip + i) % location->n_replicas];
        if (port->link_epoch(port->data, node) != 0) {
            return node;
        }
    }
    return 0;
}

/* --- sending ---------------------------------------------------------------------------------- */

void remote_requeue_reads(struct route *route) {
    struct route_remote_reads *reads = &route->remote_reads;
    for (struct list_node *at = reads->sent.next; at != &reads->sent; at = at->next) {
        op_set_state(op_of(at), OP_READING);
    }
    list_splice_tail(&reads->sent, &route->local.reads);
    list_splice_tail(&route->local.reads, &reads->sent);
    reads->source = 0;
    route->local.floor =
        route->local.seen_index > route->local.floor ? route->local.seen_index : route->local.floor;
}

static void try_another_replica(struct route *route, uint64_t now_ms) {
    struct route_remote_reads *reads = &route->remote_reads;
    remote_requeue_reads(route);
    reads->skip++;
    reads->skip_until_ms = now_ms + SKIP_MS;
    reads->send_after_ms = now_ms + ROUTER_RETRY_MS;
}

static bool send_read(struct route *route, struct op *op, uint64_t to) {
    bool is_session = op->level == READ_SESSION;
    uint64_t least = op->min_index > route->local.floor ? op->min_index : route->local.floor;
    if (op->routing.sequence == 0) {
        router_assign_sequence(route->router, op);
    }
    op->routing.series = ++route->remote_reads.attempts;
    op->routing.sent_ms = router_now(route->router);
    const struct forward forward = {.series = op->routing.series,
                                    .boot = route->router->options.boot,
                                    .sequence = op->routing.sequence,
                                    .flags = is_session ? FORWARD_SESSION : FORWARD_EVENTUAL,
                                    .bound = is_session ? least : op->max_stale_ms,
                                    .command = buffer_slice(&op->command)};
    route->router->stats.forwarded++;
    return router_send(route, to, PEER_PRIORITY_NORMAL, &forward);
}

/* A forwarded read is not forwarded again, and an eventual read does not wait for a replica. */
static void refuse_unservable(struct route *route, bool has_replica) {
    LIST_EACH_SAFE(struct op, op, &route->local.reads, link) {
        if (op->submission.is_forwarded) {
            router_fail(route->router, op, ERROR_STALE, ROUTER_NOT_READABLE);
        } else if (op->level == READ_EVENTUAL && !has_replica) {
            router_fail(route->router, op, ERROR_STALE,
                        "this node has no replica of the project's shard, and cannot reach one; "
                        "try another node");
        }
    }
}

void remote_send_reads(struct route *route) {
    struct route_remote_reads *reads = &route->remote_reads;
    if (list_empty(&route->local.reads) || router_now(route->router) < reads->send_after_ms) {
        return;
    }
    uint64_t source = router_nearest_replica(route->router, route->number, reads->skip);
    if (source != reads->source) {
        remote_requeue_reads(route);
        reads->source = source;
    }
    refuse_unservable(route, source != 0);
    struct list_node *first;
    while (source != 0 && (first = list_first(&route->local.reads)) != NULL &&
           send_read(route, op_of(first), source)) {
        op_set_state(op_of(first), OP_FORWARDED);
        list_move(&reads->sent, first);
    }
}

/* The timeout doubles with each attempt, because the read itself may be slow. */
void remote_tick(struct route *route, uint64_t now_ms) {
    enum { DOUBLINGS = 8 };
    struct route_remote_reads *reads = &route->remote_reads;
    struct list_node *first = list_first(&reads->sent);
    reads->skip = now_ms < reads->skip_until_ms ? reads->skip : 0;
    if (first == NULL) {
        return;
    }
    struct op *op = op_of(first);
    if (now_ms >= op->routing.sent_ms + ((uint64_t)ROUTER_SILENCE_MS << op->routing.read.tries)) {
        op->routing.read.tries += op->routing.read.tries < DOUBLINGS ? 1 : 0;
        try_another_replica(route, now_ms);
    }
}

/* --- replies ---------------------------------------------------------------------------------- */

/* Retries at the leader if the nearest replica is too stale. The round trip counts towards the
 * age. */
static void answer_eventual(struct route *route, struct op *op, struct forward_reply *reply,
                            bool is_stale) {
    uint64_t leader = route_leader(route);
    uint64_t age_ms = reply->age_ms + (router_now(route->router) - op->routing.sent_ms);
    if (is_stale && op->routing.read.tries++ == 0 && leader != 0 &&
        leader != route->remote_reads.source && send_read(route, op, leader)) {
        return;
    }
    if (reply->result.kind == RESULT_ERROR || local_check_age(route, op, age_ms)) {
        local_finish(route, op, reply->index, &reply->result);
    }
}

void remote_on_reply(struct route *route, struct op *op, struct forward_reply *reply) {
    bool is_stale = reply->result.kind == RESULT_ERROR && reply->result.code == ERROR_STALE;
    if (op->routing.state != OP_FORWARDED || op->routing.series != reply->series ||
        reply->kind == FORWARD_REPLY_REFUSED) {
        return;
    }
    if (op->level == READ_EVENTUAL) {
        answer_eventual(route, op, reply, is_stale);
    } else if (is_stale) {
        try_another_replica(route, router_now(route->router));
    } else {
        local_finish(route, op, reply->index, &reply->result);
    }
}
