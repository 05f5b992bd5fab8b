/* Redirects operations whose project a split has moved to another shard.
 *
 * Operations on the parent's route stay there until they complete. After the split, the parent
 * rejects them with ERROR_ELSEWHERE. They then wait in a queue called the gate, together with newer
 * operations for the child, until no older one remains on another route. Finally they are all
 * resubmitted in order of arrival, so writes keep their order and are applied once. */
#include "node/machine/codec/project_name.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_moves_internal.h"

enum { NEW_SHARD_WAIT_MS = 2000 }; /* how long the gate waits for a new shard to become usable */

/* Returns the shard that owns the operation's project, as far as this node knows. */
static unsigned owner_of(const struct router *router, const struct op *op) {
    struct slice command = buffer_slice(&op->command);
    if (op->stays || command.size == 0 || command_has_trait(command.data[0], TRAIT_PROJECTLESS)) {
        return op->shard;
    }
    return slot_map_owner(router->options.slots, project_slot(command_project(command)));
}

/* A child starts with its parent's state at the split. A session that has seen a later state of the
 * parent may need a later state of the child too, which only the leader can guarantee. */
static void retarget(const struct router *router, struct op *op, unsigned shard) {
    const struct split *split = slot_map_find_split(router->options.slots, shard);
    if (op->shard == shard) {
        return;
    }
    if (op->level == READ_SESSION && op->min_index > 0 &&
        (split == NULL || split->parent != op->shard || op->min_index > split->index)) {
        op->level = READ_LINEARIZABLE;
    }
    op->min_index = 0;
    op->shard = shard;
}

static void wait_at_gate(struct router *router, struct op *op) {
    struct list_node *at = router->gate.prev;
    while (at != &router->gate && op_of(at)->submission.arrival > op->submission.arrival) {
        at = at->prev;
    }
    op_set_state(op, OP_MOVING);
    list_insert_before(at->next, &op->link);
}

bool moves_assign_or_hold(struct router *router, struct op *op) {
    if (router->options.slots->n_splits == 0) {
        return false;
    }
    retarget(router, op, owner_of(router, op));
    if (op->stays || !shard_set_has(&router->gated, op->shard)) {
        return false;
    }
    wait_at_gate(router, op);
    return true;
}

bool moves_hold_if_moved(struct router *router, struct op *op) {
    bool has_moved = router->options.slots->n_splits > 0 && owner_of(router, op) != op->shard;
    if (has_moved) {
        router_leave_queue(router, op);
        wait_at_gate(router, op);
    }
    return has_moved;
}

bool moves_requeue_if_moved(struct router *router, struct op *op, const struct result *result) {
    const struct router_port *port = &router->options.port;
    unsigned child;
    uint64_t index;
    if (op->submission.is_forwarded || op->stays ||
        !result_is_project_moved(result, &child, &index)) {
        return false;
    }
    router_detach_job(op);
    op->routing.is_misrouted = true;
    wait_at_gate(router, op);
    port->on_split(port->data, child, index);
    return true;
}

/* --- the gate --------------------------------------------------------------------------------- */

/* Returns the shards that have to wait for an operation on another shard's route. */
static struct shard_set find_blocked(const struct router *router) {
    struct shard_set blocked = {0};
    LIST_EACH(const struct op, op, &router->ops, submission.link) {
        unsigned owner = op->routing.state != OP_MOVING ? owner_of(router, op) : op->shard;
        if (owner != op->shard) {
            shard_set_add(&blocked, owner);
        }
    }
    return blocked;
}

static bool is_usable(const struct router *router, unsigned shard, uint64_t now_ms) {
    const struct route *route = router_route(router, shard, false);
    return now_ms >= route->created_ms + NEW_SHARD_WAIT_MS ||
           (route->location.is_remote ? route->location.leader != 0
                                      : router_replica_is_readable(router, shard));
}

static void open_gates(struct router *router, uint64_t now_ms) {
    struct shard_set ready = {0};
    SHARD_SET_EACH (shard, &router->gated) {
        if (is_usable(router, shard, now_ms)) {
            shard_set_add(&ready, shard);
        }
    }
    const struct shard_set blocked = shard_set_is_empty(&ready) ? ready : find_blocked(router);
    SHARD_SET_EACH (shard, &ready) {
        if (!shard_set_has(&blocked, shard)) {
            shard_set_remove(&router->gated, shard);
        }
    }
}

/* A misrouted operation waits while this node still maps its project to the shard that rejected it,
 * because shard 0 has not announced the split yet. */
void moves_resume(struct router *router) {
    if (list_empty(&router->gate) && shard_set_is_empty(&router->gated)) {
        return;
    }
    struct list_node waiting;
    list_init(&waiting);
    open_gates(router, router_now(router));
    list_splice_tail(&waiting, &router->gate);
    LIST_DRAIN(struct op, op, &waiting, link) {
        unsigned owner = owner_of(router, op);
        list_remove(&op->link);
        if (shard_set_has(&router->gated, owner) ||
            (op->routing.is_misrouted && owner == op->shard)) {
            wait_at_gate(router, op);
        } else {
            op->deadline_ms = timeouts_deadline(router, op);
            retarget(router, op, owner);
            router_resubmit(router, op);
        }
    }
}
