/* Queues a project's writes at the leader while its scripts run, so that they cannot conflict.
 *
 * A held operation has been accepted, and only its place in the log is still open. Operations of
 * other projects overtake it. Its gateway is told so, because the gateway would otherwise conclude
 * from their results that the operation has failed. */
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/script_lock_internal.h"

enum {
    HOLD_MS = 2500,
    /* A hold ends early if its operations exceed this size. Gateways pause a project long before,
     * unless its values are huge: see QUEUE_HELD_BYTES. */
    HOLD_BYTES = 64 << 20
};
static_assert((int)HOLD_MS < (int)ROUTER_SCRIPT_SILENCE_MS, "a hold causes no fence");

struct held_forward {
    struct list_node link;
    uint64_t node;
    struct forward forward;
    uint8_t command[];
};

static void before_proposal(void *data) {
    struct route *route = data;
    LIST_EACH(struct router_hold, hold, &route->lead.holds, link) {
        if (hold->before_proposal != NULL) {
            hold->before_proposal(hold);
        }
    }
}

/* A read waits only if it may have to see a held write. */
static struct router_hold *find_hold(struct route *route, struct slice command, bool is_write) {
    struct slice project = project_owner(command_project(command));
    LIST_EACH(struct router_hold, hold, &route->lead.holds, link) {
        if (slice_equal(hold->project, project)) {
            return is_write || hold->bytes > 0 ? hold : NULL;
        }
    }
    return NULL;
}

/* An expired receipt can add elements to a key, so scripts must no longer rely on the hold. A full
 * cache would end every hold in that way, so an eviction is held like the project's own writes. */
static void before_purge(void *data, struct buffer *entry) {
    struct command_batch batch;
    struct buffer rest = {0};
    (void)command_batch_decode(buffer_slice(entry), &batch, NULL);
    command_batch_begin(&rest, batch.time_ms, batch.default_quota);
    for (unsigned i = 0; i < batch.count; i++) {
        struct slice command = command_batch_next_bytes(&batch);
        struct router_hold *hold = find_hold(data, command, true);
        if (hold != NULL && command_is(command, COMMAND_EVICT)) {
            buffer_assign(&hold->eviction, command);
            continue;
        }
        if (hold != NULL && command_is(command, COMMAND_EXPIRE_RECEIPTS)) {
            router_release_hold(hold);
        }
        command_batch_add(&rest, (struct gateway_request_id){0}, command);
    }
    buffer_free(entry);
    *entry = rest;
}

static uint64_t hold_deadline_ms(const struct router *router) {
    uint64_t patience_ms = router->options.request_timeout_ms / 2;
    return router_now(router) + (HOLD_MS < patience_ms ? HOLD_MS : patience_ms);
}

void router_hold(struct router *router, unsigned shard, struct slice project,
                 struct router_hold *hold) {
    struct route *route = &router->routes[shard];
    if (hold->route != NULL || !shard_is_ready(route->shard) || !lead_flush(route)) {
        return;
    }
    *hold = (struct router_hold){.route = route,
                                 .index = group_last_index(route->shard->group),
                                 .project = project,
                                 .until_ms = hold_deadline_ms(router)};
    list_init(&hold->ops);
    list_init(&hold->forwards);
    list_push(&route->lead.holds, &hold->link);
    route->shard->before_proposal = before_proposal;
    route->shard->before_purge = before_purge;
    route->shard->before_proposal_data = route;
}

void router_renew_hold(struct router_hold *hold) {
    struct route *route = hold->route;
    if (route == NULL) {
        return;
    }
    hold->until_ms = hold_deadline_ms(route->router);
    list_move(&route->lead.holds, &hold->link);
    LIST_EACH(struct op, op, &hold->ops, link) {
        router_note_held(route, op, WAIT_SCRIPT_LOCK);
    }
    LIST_EACH(const struct held_forward, held, &hold->forwards, link) {
        lead_reply_held(route, held->node, &held->forward, WAIT_SCRIPT_LOCK);
    }
}

/* A failed proposal calls script_lock_cancel(), which empties the lists and ends the hold. */
void router_release_hold(struct router_hold *hold) {
    struct route *route = hold->route;
    if (route == NULL) {
        return;
    }
    hold->before_proposal = NULL;
    if (hold->eviction.size > 0 && lead_ensure_batch_slots(route)) {
        lead_accept_own(route, buffer_slice(&hold->eviction));
        hold->bytes += hold->eviction.size;
    }
    buffer_free(&hold->eviction);
    while (!list_empty(&hold->ops) && lead_ensure_batch_slots(route)) {
        struct op *op = LIST_ENTRY(hold->ops.next, struct op, link);
        if (!lead_accept(route, op)) {
            router_park(route, op);
        }
    }
    while (!list_empty(&hold->forwards) && lead_ensure_batch_slots(route)) {
        struct held_forward *held = LIST_ENTRY(hold->forwards.next, struct held_forward, link);
        list_remove(&held->link);
        lead_accept_forward(route, held->node, &held->forward);
        mem_free(held);
    }
    list_remove(&hold->link);
    hold->route = NULL;
    if (hold->bytes > 0) {
        (void)lead_flush(route);
    }
}

void script_lock_cancel(struct route *route) {
    route->shard->before_proposal = NULL;
    route->shard->before_purge = NULL;
    LIST_DRAIN(struct router_hold, hold, &route->lead.holds, link) {
        LIST_DRAIN(struct op, op, &hold->ops, link) {
            router_park(route, op);
        }
        LIST_DRAIN(struct held_forward, held, &hold->forwards, link) {
            list_remove(&held->link);
            lead_refuse(route, held->node, &held->forward);
            mem_free(held);
        }
        buffer_free(&hold->eviction);
        list_remove(&hold->link);
        hold->route = NULL;
    }
}

/* Holds are in the order of their deadlines. */
void script_lock_release_due(struct route *route, uint64_t now_ms) {
    LIST_DRAIN(struct router_hold, hold, &route->lead.holds, link) {
        if (hold->until_ms > now_ms) {
            return;
        }
        router_release_hold(hold);
    }
}

static void charge(struct router_hold *hold, size_t size) {
    hold->bytes += sizeof(struct held_forward) + size;
    if (hold->bytes > HOLD_BYTES) {
        router_release_hold(hold);
    }
}

bool script_lock_take(struct route *route, struct op *op) {
    struct router_hold *hold = find_hold(route, buffer_slice(&op->command), op->is_write);
    if (hold == NULL || !(op->is_write || op->after_writes)) {
        return false;
    }
    op_set_state(op, OP_PARKED);
    list_move(&hold->ops, &op->link);
    router_note_held(route, op, WAIT_SCRIPT_LOCK);
    charge(hold, op->command.size);
    return true;
}

bool script_lock_take_forward(struct route *route, uint64_t node, const struct forward *forward) {
    struct slice command = forward->command;
    struct router_hold *hold = find_hold(route, command, (forward->flags & FORWARD_WRITE) != 0);
    if (hold == NULL || (forward->flags & (FORWARD_WRITE | FORWARD_AFTER_WRITES)) == 0) {
        return false;
    }
    struct held_forward *held = mem_alloc(sizeof *held + command.size);
    memcpy(held->command, command.data, command.size);
    held->node = node;
    held->forward = *forward;
    held->forward.command = slice_make(held->command, command.size);
    held->forward.holder = NULL;
    list_push(&hold->forwards, &held->link);
    lead_reply_held(route, node, forward, WAIT_SCRIPT_LOCK);
    charge(hold, command.size);
    return true;
}

unsigned script_lock_check(const struct route *route) {
    uint64_t until_ms = 0;
    unsigned n_forwards = 0;
    LIST_EACH(const struct router_hold, hold, &route->lead.holds, link) {
        uint64_t bytes = 0;
        ASSERT(hold->route == route && hold->until_ms >= until_ms);
        until_ms = hold->until_ms;
        LIST_EACH(const struct op, op, &hold->ops, link) {
            ASSERT(op->submission.project == router_project_hash(route->router, hold->project));
            bytes += sizeof(struct held_forward) + op->command.size;
        }
        LIST_EACH(const struct held_forward, held, &hold->forwards, link) {
            bytes += sizeof *held + held->forward.command.size;
            n_forwards++;
        }
        /* An operation that has timed out stays charged. */
        ASSERT(bytes <= hold->bytes && hold->bytes <= HOLD_BYTES);
    }
    return n_forwards;
}
