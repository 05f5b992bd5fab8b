/* The leader's side of the router. It batches local and forwarded writes, and runs linearizable
 * reads. */
#include <string.h>

#include "base/assert.h"
#include "base/checked.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/router/router_admission_internal.h"
#include "node/router/router_deferred_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_scripts_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/script_lock_internal.h"
#include "node/router/schedule/throttle_internal.h"
#include "node/router/schedule/window_internal.h"

/* --- replies to other nodes ------------------------------------------------------------------- */

/* If the send queue is full, a reply is dropped unless the gateway depends on it. */
static void send_or_hold_reply(struct route *route, uint64_t node,
                               const struct forward_reply *reply, bool is_needed) {
    struct router_port *port = &route->router->options.port;
    struct buffer *header = &route->router->header;
    struct payload *attachment = NULL;
    struct peer_message message;
    header->size = 0;
    enum peer_priority priority =
        forward_reply_encode(reply, (uint16_t)route->number, header, &attachment, &message);
    if (is_needed) {
        unsent_replies_send(&route->router->unsent, node, priority, &message);
    } else {
        (void)port->send(port->data, node, priority, &message);
    }
    payload_unref(attachment);
}

static void send_reply(struct route *route, uint64_t node, const struct forward_reply *reply) {
    send_or_hold_reply(route, node, reply, false);
}

static struct forward_reply reply_to(const struct forward *forward, enum forward_reply_kind kind) {
    return (struct forward_reply){.term = forward->term,
                                  .series = forward->series,
                                  .boot = forward->boot,
                                  .sequence = forward->sequence,
                                  .kind = kind};
}

void lead_reply(struct route *route, struct job_result *result) {
    struct forward_reply reply = {.boot = result->request_id.boot,
                                  .sequence = result->request_id.sequence,
                                  .kind = FORWARD_REPLY_RESULT,
                                  .index = result->index,
                                  .result = result->result,
                                  .owner = &result->result};
    struct result instead = {0};
    if (!forward_result_fits(&result->result)) {
        if (!result->is_kept) {
            return; /* The gateway takes the result from its own replica. */
        }
        result_set_error(&instead, ERROR_UNCERTAIN,
                         "the write was applied, but its reply of %zu bytes is too large to send "
                         "to this node",
                         result->result.data.size);
        reply.result = instead;
        reply.owner = NULL;
    }
    send_or_hold_reply(route, result->request_id.node, &reply, result->is_kept);
    result_free(&instead);
}

/* Returns the position of `node` in route->lead.refused, or n_refused if it is not listed. */
static unsigned find_refused(const struct route *route, uint64_t node) {
    unsigned i = 0;
    while (i < route->lead.n_refused && route->lead.refused[i].node != node) {
        i++;
    }
    return i;
}

static bool is_fence(const struct forward *forward) {
    return (forward->flags & FORWARD_FENCE) != 0;
}

/* After one operation is refused, the rest of its series is too, so that nothing overtakes it.
 * Series numbers increase, so older series are refused as well. */
static bool is_refused(const struct route *route, uint64_t node, const struct forward *forward) {
    unsigned i = find_refused(route, node);
    if (i == route->lead.n_refused || is_fence(forward)) {
        return false;
    }
    return forward->boot == route->lead.refused[i].boot &&
           forward->series <= route->lead.refused[i].series;
}

void lead_refuse(struct route *route, uint64_t node, const struct forward *forward) {
    unsigned i = find_refused(route, node);
    if (i < LIMIT_NODES && !is_fence(forward) && !is_refused(route, node, forward)) {
        route->lead.n_refused = i == route->lead.n_refused ? i + 1 : route->lead.n_refused;
        route->lead.refused[i].node = node;
        route->lead.refused[i].boot = forward->boot;
        route->lead.refused[i].series = forward->series;
    }
    struct forward_reply reply = reply_to(forward, FORWARD_REPLY_REFUSED);
    send_reply(route, node, &reply);
}

void lead_reply_script_time(struct route *route, uint64_t node, const struct forward *forward,
                            uint32_t cpu_ms) {
    struct forward_reply reply = reply_to(forward, FORWARD_REPLY_SCRIPT_TIME);
    reply.script_cpu_ms = cpu_ms;
    send_reply(route, node, &reply);
}

void lead_reply_held(struct route *route, uint64_t node, const struct forward *forward,
                     enum wait_reason reason) {
    struct forward_reply reply = reply_to(forward, FORWARD_REPLY_HELD);
    reply.held_for = route->shard->state.level >= MACHINE_LEVEL_7 ? (uint8_t)reason : 0;
    send_reply(route, node, &reply);
}

/* --- admission -------------------------------------------------------------------------------- */

/* Initializes `result` only if it returns true. */
static inline bool refuses_write(struct route *route, uint64_t gateway, struct slice command,
                                 bool may_use_reserve, struct result *result) {
    if (lead_lacks_space(route, command, may_use_reserve)) {
        *result = (struct result){0};
        lead_set_no_space(result);
        return true;
    }
    enum refusal_id denial = command_is(command, COMMAND_GRANT_CREDIT)
                                 ? throttle_check_grant(route, gateway, command)
                                 : 0;
    if (denial != 0) {
        *result = (struct result){0};
        result_set_refusal(result, &(struct refusal){.id = denial}, false);
    }
    return denial != 0;
}

/* --- batches ---------------------------------------------------------------------------------- */

static_assert(COMMAND_BATCH_HEADER_SIZE + COMMAND_FRAME_SIZE + ROUTER_ALONE <= LIMIT_BATCH_SIZE,
              "a command that has no entry of its own fits in a batch");

static void add_closed_batch(struct route_batches *gathered, struct payload *batch) {
    ASSERT(gathered->n_closed < ROUTER_BATCHES_MAX);
    gathered->closed[gathered->n_closed++] = batch;
    gathered->bytes += batch->size;
}

static void close_batch(struct route *route) {
    if (route->lead.batch_commands == 0) {
        return;
    }
    add_closed_batch(&route->lead.gathered, payload_copy(buffer_slice(&route->lead.batch)));
    route->lead.batch.size = 0;
    route->lead.batch_commands = 0;
}

static void add_to_batch(struct route *route, struct gateway_request_id request_id,
                         struct slice command, struct payload *holder) {
    uint64_t quota = route->router->options.default_quota;
    size_t added = COMMAND_FRAME_SIZE + command.size;
    route->lead.n_ops++;
    shard_set_add(&route->router->gathering, route->number);
    if (command.size > THRESHOLD(ROUTER_ALONE)) {
        close_batch(route);
        add_closed_batch(&route->lead.gathered,
                         command_batch_of_one(quota, request_id, command, holder));
        return;
    }
    /* Postponed writes begin an entry, so that other projects cannot fill it before them again. */
    if (route->lead.batch_commands > 0 &&
        (command_is(command, COMMAND_GRANT_CREDIT) ||
         route->lead.batch.size + added > THRESHOLD(LIMIT_BATCH_SIZE) ||
         route->lead.batch_commands >= THRESHOLD(LIMIT_BATCH_COMMANDS))) {
        close_batch(route);
    }
    if (route->lead.batch_commands == 0) {
        command_batch_begin(&route->lead.batch, 0, quota); /* lead_flush() sets the time */
        route->lead.batch_deadline_ms = router_now(route->router) + ROUTER_BATCH_WAIT_MS;
    }
    command_batch_add(&route->lead.batch, request_id, command);
    route->lead.batch_commands++;
    if (command_includes_trait(command, TRAIT_RETURNS_VERSIONS)) {
        close_batch(route);
    }
}

void lead_accept_own(struct route *route, struct slice command) {
    add_to_batch(route, (struct gateway_request_id){0}, command, NULL);
}

/* Every request checks the total of all shards, so it is kept up to date. */
static void set_uncommitted(struct route *route, uint64_t bytes) {
    route->router->stats.uncommitted_bytes -= route->lead.uncommitted_bytes;
    route->router->stats.uncommitted_bytes += bytes;
    route->lead.uncommitted_bytes = bytes;
}

/* An operation closes at most one batch besides its own, and the flush one more. */
static bool has_batch_slots(const struct route *route) {
    return route->lead.gathered.n_closed + 2 < ROUTER_BATCHES_MAX;
}

static bool can_batch_more(const struct route *route) {
    return has_batch_slots(route) &&
           route->lead.uncommitted_bytes + route->lead.gathered.bytes + route->lead.batch.size <
               THRESHOLD(ROUTER_UNCOMMITTED_BYTES);
}

static void release_closed_batches(struct route_batches *gathered) {
    for (unsigned i = 0; i < gathered->n_closed; i++) {
        payload_unref(gathered->closed[i]);
    }
    gathered->n_closed = 0;
    gathered->bytes = 0;
}

static void refuse_batched_forwards(struct route *route, struct route_batches *gathered) {
    for (unsigned i = 0; i < gathered->n_remotes; i++) {
        lead_refuse(route, gathered->remotes[i].node, &gathered->remotes[i].attempt);
    }
    gathered->n_remotes = 0;
}

/* Discards batches that were not proposed. Local operations are parked, and forwarded ones are
 * refused. */
static void cancel_batches(struct route *route) {
    LIST_EACH_SAFE(struct op, op, &route->inflight, link) {
        if (op->routing.state == OP_BATCHED) {
            router_park(route, op);
        }
    }
    refuse_batched_forwards(route, &route->lead.gathered);
    script_lock_cancel(route);
    release_closed_batches(&route->lead.gathered);
    route->lead.batch.size = 0;
    route->lead.batch_commands = 0;
    route->retry_at_ms = router_now(route->router) + ROUTER_RETRY_MS;
}

/* Batched operations are the newest ones in flight. */
static void mark_proposed(struct route *route) {
    uint64_t term = group_term(route->shard->group);
    for (struct list_node *at = route->inflight.prev; at != &route->inflight; at = at->prev) {
        struct op *op = LIST_ENTRY(at, struct op, link);
        if (op->routing.state != OP_BATCHED) {
            break;
        }
        op_set_state(op, OP_PROPOSED);
        op->routing.term = term;
    }
}

bool lead_flush(struct route *route) {
    struct route_batches *gathered = &route->lead.gathered;
    uint64_t first = 0;
    close_batch(route);
    if (gathered->n_closed == 0) {
        return true;
    }
    if (!shard_is_ready(route->shard) ||
        !shard_propose(route->shard, gathered->closed, gathered->n_closed, UINT64_MAX, &first)) {
        cancel_batches(route);
        return false;
    }
    mark_proposed(route);
    set_uncommitted(route, route->lead.uncommitted_bytes + gathered->bytes);
    gathered->n_remotes = 0;
    release_closed_batches(gathered);
    return true;
}

bool lead_ensure_batch_slots(struct route *route) {
    if (!shard_is_ready(route->shard) || !router_leads(route)) {
        cancel_batches(route);
        return false;
    }
    return has_batch_slots(route) || lead_flush(route);
}

bool router_propose_scripts(struct router *router, unsigned shard, struct payload *batch,
                            uint64_t time_ms, uint64_t *index) {
    struct route *route = &router->routes[shard];
    struct group *group = route->shard->group;
    if (!shard_is_ready(route->shard) || group_is_transferring(group) || !can_batch_more(route)) {
        return false;
    }
    if (!shard_propose_own(route->shard, batch, time_ms, index)) {
        return false;
    }
    set_uncommitted(route, route->lead.uncommitted_bytes + batch->size);
    return true;
}

/* --- writes and reads ------------------------------------------------------------------------- */

/* Returns the round that confirms a read that arrives now. No such round can have ended yet. */
static uint64_t request_round(const struct route *route) {
    uint64_t round = group_request_read_index(route->shard->group);
    ASSERT(round > route->lead.confirmed_round);
    return round;
}

/* Sets the index that must be applied before the read runs. Returns false if the writes that the
 * read has to see could not be proposed. */
static bool note_read_index(struct route *route, struct op *op) {
    if (checks_enabled()) {
        op->audit = read_audit_on_arrival(route->shard->group);
    }
    op->run.index = group_commit_index(route->shard->group);
    if (op->after_writes) {
        if (!lead_flush(route)) {
            return false;
        }
        op->run.index = group_last_index(route->shard->group);
    }
    return router_leads(route);
}

static void take_confirmed_reads(struct route *route) {
    uint64_t confirmed = group_reads_confirmed(route->shard->group);
    if (confirmed == route->lead.confirmed_round) {
        return;
    }
    route->lead.confirmed_round = confirmed;
    LIST_EACH_SAFE(struct op, op, &route->lead.confirming, link) {
        if (op->routing.read.round <= confirmed) {
            list_move(&route->lead.reading, &op->link);
        }
    }
}

static void begin_read(struct route *route, struct op *op, uint64_t round) {
    route->lead.n_ops++;
    op_set_state(op, OP_READING);
    op->routing.read.first_run_ms = 0;
    op->routing.read.round = round;
    list_move(round <= route->lead.confirmed_round ? &route->lead.reading : &route->lead.confirming,
              &op->link);
}

bool lead_accept(struct route *route, struct op *op) {
    const struct router *router = route->router;
    if (!op->is_write) {
        if (!note_read_index(route, op)) {
            return false;
        }
        begin_read(route, op, request_round(route));
        return true;
    }
    struct gateway_request_id request_id = {.node = (uint32_t)router->options.self,
                                            .boot = router->options.boot,
                                            .sequence = op->routing.sequence};
    op->routing.write.outcome_lost = false;
    op->run.index = route_commit(route);
    op->routing.term = group_term(route->shard->group);
    list_move(&route->inflight, &op->link);
    if (op->submission.is_script) {
        const struct forward call = {.command = buffer_slice(&op->command)};
        lead_take_script(route, request_id, &call);
        op_set_state(op, OP_PROPOSED);
    } else {
        add_to_batch(route, request_id, buffer_slice(&op->command), op->holder);
        op_set_state(op, OP_BATCHED);
        router_enter_window(route, op);
    }
    return true;
}

enum lead_answer lead_submit(struct route *route, struct op *op) {
    if (!shard_is_ready(route->shard) ||
        (op->may_use_reserve &&
         lead_awaits_pop(route, route->router->options.self, buffer_slice(&op->command)))) {
        return LEAD_LATER;
    }
    struct result result;
    if (op->is_write && refuses_write(route, route->router->options.self,
                                      buffer_slice(&op->command), op->may_use_reserve, &result)) {
        router_finish(route->router, op, &result);
        return LEAD_ANSWERED;
    }
    if (op->is_write && (group_is_transferring(route->shard->group) || !can_batch_more(route) ||
                         lead_lacks_level(route, buffer_slice(&op->command)))) {
        return LEAD_LATER;
    }
    bool is_held = !list_empty(&route->lead.holds) && script_lock_take(route, op);
    return is_held || lead_accept(route, op) ? LEAD_TAKEN : LEAD_LATER;
}

struct forwarded_read {
    struct op op;
    struct route *route;
    uint64_t node;
    struct forward attempt; /* Its command is no longer valid. */
    size_t charged_bytes;
    struct buffer owner; /* a copy, because a job can take over the command */
};

/* router_result_bytes() estimates the small commands, which saves them the lookup of an account. */
static void charge_forwarded_read(struct forwarded_read *read, struct slice command) {
    enum { SMALL_COMMAND_BYTES = 1024 };
    if (command.size > SMALL_COMMAND_BYTES) {
        buffer_append_slice(&read->owner, command_project(command));
        read->charged_bytes = command.size;
        memory_charger_add(&read->route->router->options.charger, buffer_slice(&read->owner),
                           MEMORY_FORWARDED, (int64_t)read->charged_bytes);
    }
}

static void free_forwarded_read(struct forwarded_read *read) {
    struct router *router = read->route->router;
    if (read->charged_bytes > 0) {
        memory_charger_add(&router->options.charger, buffer_slice(&read->owner), MEMORY_FORWARDED,
                           -(int64_t)read->charged_bytes);
        buffer_free(&read->owner);
    }
    router->forwarded_reads--;
    buffer_free(&read->op.command);
    mem_free(read);
}

static void forwarded_read_done(struct op *op, struct result *result) {
    struct forwarded_read *read = op->data;
    if (!forward_result_fits(result)) {
        result_set_error(result, ERROR_TOOBIG,
                         "the reply of %zu bytes is too large to send between nodes; read less "
                         "at a time",
                         result->data.size);
    }
    if (result->data.size > ROUTER_SMALL_REPLY) {
        read->route->lead.large_reply_ms = router_now(read->route->router);
    }
    struct forward_reply reply = reply_to(&read->attempt, FORWARD_REPLY_RESULT);
    reply.index = op->run.seen_index;
    reply.age_ms = op->routing.read.age_ms;
    reply.result = *result;
    reply.owner = result;
    send_reply(read->route, read->node, &reply);
    free_forwarded_read(read);
}

static void refuse_forwarded_read(struct op *op) {
    struct forwarded_read *read = op->data;
    list_remove(&op->submission.link);
    list_remove(&op->link);
    lead_refuse(read->route, read->node, &read->attempt);
    free_forwarded_read(read);
}

/* A large reply would be dropped. Small ones overtake the queue, so their reads need not wait. */
static bool is_link_congested(const struct route *route, uint64_t node) {
    const struct router_port *port = &route->router->options.port;
    return port->queued_bytes(port->data, node, PEER_TRAFFIC_OTHER) > THRESHOLD(ROUTER_REPLY_QUEUE);
}

/* The gateway would resend a slow read, and so multiply its cost. A read that waits for the link
 * does not time out while its shard gets other large replies through. */
void lead_renew_read(struct op *op, enum wait_reason reason) {
    const struct forwarded_read *read = op->data;
    const struct router *router = read->route->router;
    bool is_due = reason != op->routing.held_for ||
                  router_now(router) >= op->routing.sent_ms + router_renewal_ms(router);
    if (is_due && op->level == READ_LINEARIZABLE && route_can_read(read->route, op)) {
        op->routing.sent_ms = router_now(router);
        op->routing.held_for = (uint8_t)reason;
        lead_reply_held(read->route, read->node, &read->attempt, reason);
        if (is_link_congested(read->route, read->node)) {
            uint64_t until_ms =
                read->route->lead.large_reply_ms + router->options.request_timeout_ms;
            op->deadline_ms = time_later(op->deadline_ms, until_ms);
        }
    }
}

static struct op *new_forwarded_read(struct route *route, uint64_t from,
                                     const struct forward *forward) {
    struct forwarded_read *read = mem_zalloc(1, sizeof *read);
    struct router *router = route->router;
    read->route = route;
    read->node = from;
    read->attempt = *forward;
    struct op *op = &read->op;
    list_init(&op->link);
    op->submission.is_forwarded = true;
    op->done = forwarded_read_done;
    op->data = read;
    op->shard = route->number;
    op->after_writes = (forward->flags & FORWARD_AFTER_WRITES) != 0;
    op->routing.held_for = WAIT_EXECUTION;
    op->routing.sent_ms = router_now(router);
    op->deadline_ms = op->routing.sent_ms + router->options.request_timeout_ms;
    list_push(&router->forwarded, &op->submission.link);
    buffer_append_slice(&op->command, forward->command);
    charge_forwarded_read(read, forward->command);
    router->forwarded_reads++;
    return op;
}

static void begin_forwarded_read(struct route *route, uint64_t from,
                                 const struct forward *forward) {
    struct op *op = new_forwarded_read(route, from, forward);
    if (!note_read_index(route, op)) {
        refuse_forwarded_read(op);
        return;
    }
    /* A read that needs no round still stays behind the earlier reads of its gateway. */
    struct group *group = route->shard->group;
    uint64_t *round = &route->lead.gateway_rounds[from % ROUTER_GATEWAY_SLOTS];
    bool is_confirmed = (forward->flags & FORWARD_CONFIRMS_TERM) != 0 &&
                        forward->term == group_term(group) && group_confirm_read(group, from);
    if (!is_confirmed) {
        *round = request_round(route);
    }
    if (checks_enabled() && (forward->flags & FORWARD_CONFIRMS_TERM) != 0) {
        read_audit_on_gateway_term(group, &op->audit, from, forward->term);
    }
    begin_read(route, op, *round);
}

static void record_batched_forward(struct route *route, uint64_t from,
                                   const struct forward *forward) {
    struct route_batches *gathered = &route->lead.gathered;
    ARRAY_GROW(gathered->remotes, gathered->n_remotes, gathered->remotes_capacity, 64);
    gathered->remotes[gathered->n_remotes++] = (struct batched_forward){from, *forward};
}

void lead_reply_without_effect(struct route *route, uint64_t node, const struct forward *forward,
                               const struct result *result) {
    struct forward_reply reply = reply_to(forward, FORWARD_REPLY_FAILED);
    reply.result = *result;
    send_reply(route, node, &reply);
}

static void fail_for_memory(struct route *route, uint64_t from, const struct forward *forward,
                            const char *who) {
    struct result refusal = {0};
    route->router->stats.pressed++;
    result_set_error(
        &refusal, ERROR_BUSY,
        "%s of this shard, node %llu, is close to its memory limit (max_memory); try again later",
        who, (unsigned long long)route->router->options.self);
    lead_reply_without_effect(route, from, forward, &refusal);
    result_free(&refusal);
}

static uint64_t gateway_of(const struct route *route, const struct op *op) {
    return op->submission.is_forwarded ? ((const struct forwarded_read *)op->data)->node
                                       : route->router->options.self;
}

struct op *lead_take_read(struct route *route, uint64_t from, const struct forward *forward) {
    if (route->router->forwarded_reads >= ROUTER_FORWARDED_READS ||
        lead_lacks_memory(route, forward) || is_link_congested(route, from)) {
        fail_for_memory(route, from, forward, "the nearest replica");
        return NULL;
    }
    return new_forwarded_read(route, from, forward);
}

void lead_accept_forward(struct route *route, uint64_t from, const struct forward *forward) {
    const struct gateway_request_id request_id = {
        .node = (uint32_t)from, .boot = forward->boot, .sequence = forward->sequence};
    if ((forward->flags & FORWARD_WRITE) == 0) {
        begin_forwarded_read(route, from, forward);
    } else if (route->is_scripts) {
        lead_take_script(route, request_id, forward);
    } else {
        record_batched_forward(route, from, forward);
        add_to_batch(route, request_id, forward->command, forward->holder);
    }
}

/* The gateway resends them after its fence, and the link would carry each reply twice. */
static void refuse_reads_behind_link(struct route *route, uint64_t node) {
    LIST_EACH_SAFE(struct op, op, &route->lead.reading, link) {
        if (gateway_of(route, op) == node) {
            refuse_forwarded_read(op);
        }
    }
}

/* Nothing that was sent before a fence may follow it in the log. Scripts that were not proposed yet
 * are therefore dropped, and held writes are released. */
static void accept_fence(struct route *route, uint64_t from, const struct forward *forward) {
    if (route->is_scripts) {
        lead_fence_scripts(route, from);
        route = router_route(route->router, route->number, false);
    } else {
        script_lock_release_due(route, UINT64_MAX);
        if (is_link_congested(route, from)) {
            refuse_reads_behind_link(route, from);
        }
    }
    if (has_batch_slots(route)) { /* Otherwise the gateway will send another fence. */
        lead_accept_forward(route, from, forward);
    }
}

void lead_receive(struct route *route, uint64_t from, const struct forward *forward) {
    struct router *router = route->router;
    neighbors_note_request(&router->routes[route->number],
                           router_project_hash(router, command_project(forward->command)),
                           forward->command, router_now(router));
    bool is_write = (forward->flags & FORWARD_WRITE) != 0;
    bool may_use_reserve = (forward->flags & FORWARD_RESERVE) != 0;
    bool can_take = shard_is_ready(route->shard) &&
                    forward->term == group_term(route->shard->group) &&
                    !is_refused(route, from, forward);
    bool room = is_write ? (is_fence(forward) ? has_batch_slots(route) : can_batch_more(route)) &&
                               !group_is_transferring(route->shard->group)
                         : router->forwarded_reads < ROUTER_FORWARDED_READS;
    if (!can_take || !room ||
        (is_write && (unsent_replies_exist(&router->unsent, from) ||
                      lead_lacks_level(route, forward->command))) ||
        (may_use_reserve && lead_awaits_pop(route, from, forward->command))) {
        lead_refuse(route, from, forward);
        return;
    }
    if (lead_lacks_memory(route, forward)) {
        fail_for_memory(route, from, forward, "the leader");
        return;
    }
    struct result refusal;
    if (is_write && refuses_write(route, from, forward->command, may_use_reserve, &refusal)) {
        lead_reply_without_effect(route, from, forward, &refusal);
        result_free(&refusal);
    } else if (is_fence(forward)) {
        accept_fence(route, from, forward);
    } else if (list_empty(&route->lead.holds) || !script_lock_take_forward(route, from, forward)) {
        lead_accept_forward(route, from, forward);
    }
}

void lead_return_read(struct route *route, struct op *op) {
    if (op->submission.is_forwarded) {
        refuse_forwarded_read(op);
    } else {
        router_park(route, op);
    }
}

void lead_abandon(struct route *route) {
    cancel_batches(route);
    deferred_release(route);
    list_splice_tail(&route->lead.reading, &route->lead.confirming);
    memset(route->lead.gateway_rounds, 0, sizeof route->lead.gateway_rounds);
    LIST_DRAIN(struct op, op, &route->lead.reading, link) {
        lead_return_read(route, op);
    }
    set_uncommitted(route, 0);
}

void lead_on_applied(struct route *route, const struct job *job, uint64_t index) {
    for (unsigned i = 0; i < job->apply.n_entries && job->apply.entries[i].index <= index; i++) {
        uint64_t size =
            command_batch_size_without_wall(payload_slice(job->apply.entries[i].payload));
        /* Ticks, purges, barriers and configurations were not counted when proposed. */
        bool counted = job->apply.entries[i].kind == MACHINE_COMMANDS &&
                       size > COMMAND_BATCH_HEADER_SIZE &&
                       !machine_entry_is_purge(payload_slice(job->apply.entries[i].payload));
        if (counted && job->apply.entries[i].term == shard_lead_term(route->shard)) {
            uint64_t before = route->lead.uncommitted_bytes;
            set_uncommitted(route, size < before ? before - size : 0);
        }
    }
}

/* --- running reads ---------------------------------------------------------------------------- */

/* Requeues a read that its job did not execute. Either the state machine has not reached the read's
 * index for lack of space, or earlier reads have used up the job's reply budget. */
static void read_again(struct route *route, struct op *op) {
    op->routing.read.job = NULL;
    if (shard_is_ready(route->shard)) {
        list_insert_before(route->lead.reading.next, &op->link);
    } else {
        lead_return_read(route, op);
    }
}

static void reads_done(struct job *job) {
    struct route *route = job->data;
    struct router *router = route->router;
    ASSERT(route->lead.read_jobs > 0);
    route->lead.read_jobs--;
    throttle_on_job(route, job);
    (void)shard_found_corruption(route->shard, job);
    for (unsigned i = job->reads.count; i-- > job->reads.n_done;) {
        if (job->reads.items[i].data != NULL) {
            read_again(route, job->reads.items[i].data);
        }
    }
    if (job->reads.n_done > 0 && job->reads.n_done < job->reads.count && !job->reads.behind) {
        /* The last result exhausted the job's budget. */
        throttle_yield_reads(route,
                             command_project(job->reads.items[job->reads.n_done - 1].command));
    }
    for (unsigned i = 0; i < job->reads.n_done; i++) {
        struct op *op = job->reads.items[i].data;
        struct job_read *read = &job->reads.items[i];
        if (op == NULL) {
            continue;
        }
        op->routing.read.job = NULL;
        if (op->submission.is_forwarded && !op->routing.read.has_large_reply &&
            read->result.data.size > ROUTER_SMALL_REPLY &&
            is_link_congested(route, gateway_of(route, op))) {
            op->routing.read.has_large_reply = read->has_paused = true;
        }
        bool may_defer =
            read->overdue_ms != 0 || read->has_paused || !list_empty(&route->lead.deferred.reads);
        if (!may_defer || !deferred_take(route, op, job, read)) {
            if (checks_enabled() && read->result.kind != RESULT_ERROR) {
                read_audit_on_result(&op->audit, job->state.applied_index);
            }
            op->run.seen_index = job->state.applied_index;
            router_finish(router, op, &job->reads.items[i].result);
        }
    }
    bool behind = job->reads.behind;
    job_free(job);
    if (!behind) {
        lead_run_reads(route);
    }
    router_drain(route);
}

/* Later reads of the same client wait behind a large one. */
static bool awaits_link(const struct route *route, const struct op *op,
                        struct client_set *waiting) {
    if (op->submission.is_forwarded && is_link_congested(route, gateway_of(route, op))) {
        if (op->routing.read.has_large_reply) {
            client_set_add(waiting, op);
        }
        return client_set_has(waiting, op);
    }
    return false;
}

static void submit_reads(struct route *route, struct job *job) {
    for (unsigned i = 0; i < job->reads.count; i++) {
        struct op *op = job->reads.items[i].data;
        if (checks_enabled()) {
            read_audit_on_execution(route->shard->group, &op->audit);
        }
        op->routing.read.job = &job->reads.items[i];
        op->routing.read.job->gateway = op->after_writes ? (uint32_t)gateway_of(route, op) : 0;
    }
    route->lead.read_jobs++;
    throttle_submit_reads(route, job);
    job->reads.is_last_resort = route->shard->is_last_resort;
    workers_submit(route->shard->options.workers, job);
}

void lead_run_reads(struct route *route) {
    if (!shard_is_ready(route->shard) ||
        (!list_empty(&route->lead.deferred.reads) && !deferred_resume(route))) {
        return;
    }
    take_confirmed_reads(route);
    if (list_empty(&route->lead.reading)) {
        return;
    }
    struct client_set waiting = {0};
    struct job *job = NULL;
    struct list_node *at = route->lead.reading.next;
    bool may_delay = throttle_begin_reads(route);
    while (at != &route->lead.reading && route->lead.read_jobs < ROUTER_READ_JOBS) {
        struct op *op = LIST_ENTRY(at, struct op, link);
        at = at->next;
        if (op->run.index > shard_enqueued_index(route->shard) ||
            awaits_link(route, op, &waiting) || router_skips_read(route, op, may_delay)) {
            continue;
        }
        if (job == NULL) {
            job = job_new(JOB_READ, route->number, reads_done, route);
            job->time_ms = shard_time_ms(route->shard);
            job->reply_term = shard_lead_term(route->shard);
        }
        job_add_read(job, buffer_slice(&op->command), op->run.index, op);
        list_remove(&op->link);
        if (job->reads.count == THRESHOLD(ROUTER_READ_JOB)) {
            submit_reads(route, job);
            job = NULL;
        }
    }
    if (job != NULL) {
        submit_reads(route, job);
    }
}
