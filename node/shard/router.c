#include "node/shard/router.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/shard/router_internal.h"

uint64_t router_now(const struct router *router) {
    return router->options.port.now_ms(router->options.port.data);
}

/* --- the table of operations under way -------------------------------------------------------- */

struct op *router_find(const struct router *router, uint64_t sequence) {
    struct op *op = router->slots[sequence % ROUTER_SLOTS];
    return op != NULL && op->sequence == sequence ? op : NULL;
}

/* False when too many are under way. So there is a slot for each that was entered. */
static bool enter_op(struct router *router, struct op *op) {
    if (router->stats.inflight >= ROUTER_SLOTS) {
        return false;
    }
    router->stats.inflight++;
    op->bytes = op->command.size;
    router->stats.inflight_bytes += op->bytes;
    return true;
}

void router_number(struct router *router, struct op *op) {
    ASSERT(op->sequence == 0);
    while (router->slots[router->next_sequence % ROUTER_SLOTS] != NULL) {
        router->next_sequence++;
    }
    op->sequence = router->next_sequence++;
    router->slots[op->sequence % ROUTER_SLOTS] = op;
}

/* Nobody has seen the number. */
static void unnumber_op(struct router *router, struct op *op) {
    ASSERT(router_find(router, op->sequence) == op);
    router->slots[op->sequence % ROUTER_SLOTS] = NULL;
    op->sequence = 0;
}

static void leave_op(struct router *router, struct op *op) {
    if (op->sequence != 0) {
        unnumber_op(router, op);
    }
    router->stats.inflight--;
    router->stats.inflight_bytes -= op->bytes;
}

/* --- answers ---------------------------------------------------------------------------------- */

static void keep_result(struct router *router, struct op *op, struct result *result) {
    op->result = *result;
    *result = (struct result){0};
    list_push(&router->finished, &op->link);
}

void router_finish(struct router *router, struct op *op, struct result *result) {
    list_remove(&op->link);
    if (!op->is_remote) {
        router_leave_window(&router->routes[op->shard], op);
        leave_op(router, op);
    }
    if (op->job != NULL) {
        /* Answered while a state machine may be looking at the command: at the deadline, or by the
         * late answer to an earlier attempt. */
        job_read_abandon(op->job, &op->command);
        op->job = NULL;
    }
    keep_result(router, op, result);
}

void router_hand_out(struct router *router) {
    while (!list_empty(&router->finished)) {
        struct op *op = LIST_ENTRY(list_first(&router->finished), struct op, link);
        struct result result = op->result;
        list_remove(&op->link);
        op->done(op, &result);
        result_free(&result);
    }
}

void router_fail(struct router *router, struct op *op, enum error_code code, const char *text) {
    struct result result = {0};
    if (code == ERROR_UNCERTAIN) {
        router->stats.uncertain++;
    }
    result_set_error(&result, code, "%s", text);
    router_finish(router, op, &result);
}

void router_fail_uncertain(struct router *router, struct op *op) {
    router_fail(router, op, ERROR_UNCERTAIN,
                "the leader was lost or did not answer in time; the write may or may not have "
                "been carried out");
}

/* --- sending ---------------------------------------------------------------------------------- */

bool router_leads(const struct route *route) {
    return group_role(route->shard->group) == GROUP_LEADER;
}

void router_park(struct route *route, struct op *op) {
    struct list_node *at = route->parked.prev;
    list_remove(&op->link);
    router_leave_window(route, op);
    op->state = OP_PARKED;
    while (at != &route->parked && LIST_ENTRY(at, struct op, link)->sequence > op->sequence) {
        at = at->prev;
    }
    list_insert_before(at->next, &op->link);
}

static bool is_large(const struct op *op) {
    return op->command.size > FORWARD_NORMAL_MAX;
}

/* Priorities of a link overtake each other, so all that is in flight goes over one. Small
 * operations follow large ones on the bulk priority; once no large one is left they wait until the
 * priority is idle and go back to the normal one. */
static bool priority_takes(const struct route *route, const struct op *op) {
    if (route->priority == PEER_PRIORITY_NORMAL) {
        return !is_large(op);
    }
    const struct op *large = router_find(route->router, route->last_large);
    return is_large(op) ||
           (large != NULL && large->shard == route->number && large->state == OP_FORWARDED);
}

/* Whether a further operation may join those in flight: only under the same term and link, so that
 * nothing overtakes an operation whose outcome is open. */
static bool may_send(struct route *route, const struct op *next, uint64_t leader, uint64_t epoch) {
    const struct list_node *first = list_first(&route->inflight);
    if (first == NULL) {
        if (route->stream_broken) {
            route->stream++;
            route->stream_broken = false;
            route->answered = 0;
        }
        route->priority = is_large(next) ? PEER_PRIORITY_BULK : PEER_PRIORITY_NORMAL;
        return true;
    }
    const struct op *op = LIST_ENTRY(first, struct op, link);
    if (route->stream_broken || op->term != route_term(route)) {
        return false;
    }
    if (leader == route->router->options.self) {
        return op->state != OP_FORWARDED;
    }
    return op->state == OP_FORWARDED && op->link_epoch == epoch && priority_takes(route, next);
}

bool router_send(struct route *route, uint64_t to, enum peer_priority priority,
                 const struct forward *forward) {
    struct router_port *port = &route->router->options.port;
    struct buffer header = {0};
    struct payload *attachment = NULL;
    struct peer_message message;
    forward_encode(forward, (uint16_t)route->number, &header, &attachment, &message);
    bool sent = port->send(port->data, to, priority, &message);
    payload_unref(attachment);
    buffer_free(&header);
    return sent;
}

static bool forward_op(struct route *route, struct op *op, uint64_t leader, uint64_t epoch) {
    struct router *router = route->router;
    struct forward forward = {.term = route_term(route),
                              .stream = route->stream,
                              .boot = router->options.boot,
                              .sequence = op->sequence,
                              .command = buffer_slice(&op->command),
                              .holder = op->holder};
    forward.flags = (uint8_t)((op->is_write ? FORWARD_WRITE : 0) |
                              (op->after_writes ? FORWARD_AFTER_WRITES : 0) |
                              (op->is_script ? FORWARD_SCRIPT : 0));
    if (!router_send(route, leader, route->priority, &forward)) {
        return false;
    }
    op->state = OP_FORWARDED;
    op->term = forward.term;
    op->stream = route->stream;
    op->link_epoch = epoch;
    op->fence = route->fences;
    op->index = route_commit(route);
    op->outcome_lost = false;
    op->sent_ms = router_now(router);
    route->last_large = is_large(op) ? op->sequence : route->last_large;
    list_remove(&op->link);
    list_push(&route->inflight, &op->link);
    if (op->is_write && !op->is_script) {
        router_enter_window(route, op);
    }
    router->stats.forwarded++;
    return true;
}

/* Sends the operation on its way. False: nobody to send it to, or not yet. */
static bool dispatch(struct route *route, struct op *op) {
    struct router_port *port = &route->router->options.port;
    uint64_t leader = route_leader(route);
    if (leader == 0 || (op->is_script && !router_knows_scripts(route)) ||
        !(route->is_scripts || router_window_takes(route, op))) {
        return false;
    }
    if (leader == route->router->options.self) {
        return may_send(route, op, leader, 0) && lead_submit(route, op) != LEAD_LATER;
    }
    uint64_t epoch = port->link_epoch(port->data, leader);
    return epoch != 0 && may_send(route, op, leader, epoch) && forward_op(route, op, leader, epoch);
}

/* Sends an operation for the first time. Its number says where it stands among the writes of this
 * node to the shard, so it gets none before it goes. */
static bool dispatch_new(struct route *route, struct op *op) {
    router_number(route->router, op);
    if (dispatch(route, op)) {
        return true;
    }
    unnumber_op(route->router, op);
    route->held = route->is_scripts || router_window_takes(route, op);
    return false;
}

static bool send_parked(struct route *route) {
    while (!list_empty(&route->parked)) {
        if (!dispatch(route, LIST_ENTRY(list_first(&route->parked), struct op, link))) {
            return false;
        }
    }
    return true;
}

static bool send_waiting(struct route *route) {
    struct op *op;
    while (list_empty(&route->parked) && (op = turns_take(&route->turns)) != NULL) {
        if (!dispatch_new(route, op)) {
            turns_give_back(&route->turns, op);
            return false;
        }
    }
    return list_empty(&route->parked);
}

void router_drain(struct route *route) {
    if (!send_parked(route) || !send_waiting(route)) {
        route->retry_at_ms = router_now(route->router) + ROUTER_RETRY_MS;
    }
}

/* Behind what waits? Reads go ahead of writes that wait for room in the window, unless they must
 * see them; but when these wait for the link to be idle, more reads would keep it busy for ever.
 * Reads of the leader have no place in the order of what is sent. */
static bool must_queue(const struct route *route, const struct op *op) {
    if (!op->is_write && !op->after_writes && router_leads(route)) {
        return false;
    }
    if (!list_empty(&route->parked)) {
        return true;
    }
    return !turns_is_empty(&route->turns) &&
           (op->is_write || route->held ||
            (op->after_writes && turns_has(&route->turns, op->project)));
}

void router_submit(struct router *router, struct op *op) {
    ASSERT(op->shard < router->options.n_shards);
    op->is_script = command_is(buffer_slice(&op->command), COMMAND_EVAL);
    struct route *route = router_route_of(router, op);
    list_init(&op->link);
    op->state = OP_NEW;
    op->is_remote = false;
    op->outcome_lost = false;
    op->in_window = false;
    op->job = NULL;
    op->sequence = 0;
    op->term = 0;
    op->seen_index = 0;
    op->tries = 0;
    uint64_t now_ms = router_now(router);
    op->deadline_ms = now_ms + router->options.request_timeout_ms;
    op->project = router_project(router, command_project(buffer_slice(&op->command)));
    router_note_use(router, op->shard, now_ms);
    router_note_project(route, op->project, now_ms);
    uint64_t max = router->options.inflight_bytes_max;
    bool fits =
        router->stats.inflight == 0 || router->stats.inflight_bytes + op->command.size <= max;
    if (!fits || !enter_op(router, op)) {
        struct result result = {0};
        router->stats.busy++;
        result_set_error(&result, ERROR_BUSY,
                         "this node has %llu operations with %llu bytes under way (limits %d and "
                         "%llu); try again",
                         (unsigned long long)router->stats.inflight,
                         (unsigned long long)router->stats.inflight_bytes, ROUTER_SLOTS,
                         (unsigned long long)max);
        keep_result(router, op, &result);
        return;
    }
    if (!op->is_write && op->level != READ_LINEARIZABLE) {
        local_submit(route, op);
    } else if (must_queue(route, op) || !dispatch_new(route, op)) {
        op->state = OP_PARKED;
        turns_wait(&route->turns, op);
    }
}

/* --- outcomes ------------------------------------------------------------------------------------
 */

/* Moves operations in flight that `matches` into a list of their own. */
static void take_inflight(struct route *route, struct list_node *taken,
                          bool (*matches)(const struct op *op, uint64_t a), uint64_t a) {
    list_init(taken);
    struct list_node *at = route->inflight.next;
    while (at != &route->inflight) {
        struct op *op = LIST_ENTRY(at, struct op, link);
        at = at->next;
        if (matches(op, a)) {
            list_remove(&op->link);
            list_push(taken, &op->link);
        }
    }
}

/* The leader took this operation of the present stream, so all before it had arrived and, if they
 * are writes, gone into its log. Not so for a read that need not see them: they may still be
 * gathering. */
static void note_answered(struct route *route, const struct op *op) {
    if (op->state == OP_FORWARDED && op->stream == route->stream &&
        (op->is_write || op->after_writes) && op->sequence > route->answered) {
        route->answered = op->sequence;
    }
}

/* The same cannot be said of scripts, which overtake each other at the leader.
 *
 * True when sending the write again would let it take effect behind later ones: it had arrived, and
 * was not refused, since then all after it would have been. So the leader had answered that there
 * is no space, and the answer was lost. */
static bool had_failed(const struct route *route, const struct op *op) {
    return op->is_write && !op->is_script && op->state == OP_FORWARDED &&
           op->sequence < route->answered;
}

static void fail_lost(struct route *route, struct op *op) {
    if (op->outcome_lost) {
        router_fail_uncertain(route->router, op);
    } else {
        router_fail(route->router, op, ERROR_NOSPACE,
                    "this shard's leader had no space for it, on the disks of most replicas or in "
                    "memory; nothing was written");
    }
}

/* These were certainly not carried out, and never will be (a read may be carried out once more):
 * they are sent again, in a stream of their own, so that a late answer to this attempt is known as
 * such. Writes whose log entries a snapshot may have hidden are the exception. */
static void send_again(struct route *route, struct list_node *ops) {
    struct list_node lost;
    list_init(&lost);
    while (!list_empty(ops)) {
        struct op *op = LIST_ENTRY(list_first(ops), struct op, link);
        if ((op->outcome_lost && op->is_write) || had_failed(route, op)) {
            list_remove(&op->link);
            list_push(&lost, &op->link);
            continue;
        }
        route->router->stats.resent++;
        router_park(route, op);
    }
    route->stream_broken = true;
    while (!list_empty(&lost)) {
        fail_lost(route, LIST_ENTRY(list_first(&lost), struct op, link));
    }
}

static bool is_of_earlier_term(const struct op *op, uint64_t term) {
    return op->state != OP_BATCHED && op->term < term;
}

static bool is_before_fence(const struct op *op, uint64_t fence) {
    return op->state == OP_FORWARDED && op->fence < fence;
}

static bool is_stale_read(const struct op *op, uint64_t term) {
    return op->state == OP_FORWARDED && !op->is_write && op->term != term;
}

static bool is_forwarded_read(const struct op *op, uint64_t unused) {
    (void)unused;
    return op->state == OP_FORWARDED && !op->is_write;
}

static bool is_any(const struct op *op, uint64_t unused) {
    (void)op;
    (void)unused;
    return true;
}

/* Everything up to an entry of `term` is applied here: writes of earlier terms that did not pass
 * will not come any more. */
void router_settle_terms(struct route *route, uint64_t term) {
    struct list_node *first = list_first(&route->inflight);
    struct list_node taken;
    if (first == NULL || !is_of_earlier_term(LIST_ENTRY(first, struct op, link), term)) {
        return; /* all in flight are of one term */
    }
    take_inflight(route, &taken, is_of_earlier_term, term);
    send_again(route, &taken);
}

/* The fence has passed: whatever was sent before it either passed before it, or was refused or
 * lost on the way. */
void router_settle_fence(struct route *route, uint64_t fence) {
    struct list_node taken;
    take_inflight(route, &taken, is_before_fence, fence);
    if (!list_empty(&taken)) {
        send_again(route, &taken);
    }
}

/* Whose writes the entries hold: clients of other nodes are seen here. */
static void note_projects(struct route *route, const struct job *job) {
    if (job->several_projects) {
        route->projects.other_ms = router_now(route->router);
        route->projects.at_ms = route->projects.other_ms;
    } else {
        router_note_project(route, router_project(route->router, job->project),
                            router_now(route->router));
    }
}

void router_settle_write(struct route *route, struct job_result *result) {
    struct router *router = route->router;
    struct op *op = router_find(router, result->origin.sequence);
    if (op != NULL && op->shard == route->number && op->is_write) {
        note_answered(router_route_of(router, op), op);
        op->seen_index = result->index;
        router_finish(router, op, &result->result);
    }
}

/* Results of this node's clients and, where it leads, of other nodes. */
static void settle_results(struct route *route, struct job *job) {
    struct router *router = route->router;
    for (unsigned i = 0; i < job->n_results; i++) {
        struct job_result *result = &job->results[i];
        uint64_t sequence = result->origin.sequence;
        if (!result->is_awaited) {
            continue;
        }
        if (result->result.kind == RESULT_LOST) {
            lead_note_lost(route, result->origin);
        } else if (result->origin.node != router->options.self) {
            lead_reply(route, result);
        } else if ((sequence & ROUTER_FENCE_BIT) != 0) {
            router_settle_fence(router_route_of_fence(router, route->number, sequence),
                                router_fence_number(sequence));
        } else {
            router_settle_write(route, result);
        }
    }
}

static void lose_outcomes(struct route *route) {
    for (struct list_node *at = route->inflight.next; at != &route->inflight; at = at->next) {
        LIST_ENTRY(at, struct op, link)->outcome_lost = true;
    }
}

static void on_applied(struct route *route, const struct shard_event *event) {
    struct job *job = event->job;
    route->applied = (struct log_position){event->index, event->term};
    if (job == NULL) {
        lose_outcomes(route);
        outcomes_restart(route->router->outcomes, route->number, route->applied);
    } else {
        outcomes_note(route->router->outcomes, job, router_now(route->router));
        if (job->n_results > 0) {
            router_note_use(route->router, route->number, router_now(route->router));
        }
        if (job->project.data != NULL) {
            note_projects(route, job);
        }
        settle_results(route, job);
        lead_on_applied(route, job, event->index);
    }
    router_settle_terms(route, event->term);
    local_note_fresh(route);
    local_run(route);
    router_drain(route);
}

/* The same for scripts, whose results stand among the others. */
static void on_scripts_applied(struct route *route, const struct shard_event *event) {
    route->applied = (struct log_position){event->index, event->term};
    if (event->job == NULL) {
        lose_outcomes(route);
    }
    router_settle_terms(route, event->term);
    router_drain(route);
}

static void on_role(struct route *route, bool lead_was_lost) {
    struct list_node taken;
    if (lead_was_lost || !shard_is_ready(route->shard)) {
        lead_abandon(route);
        lead_drop_scripts(route);
    }
    take_inflight(route, &taken, is_stale_read, route_term(route));
    if (!list_empty(&taken)) {
        send_again(route, &taken);
    }
    router_drain(route);
}

void router_on_shard(struct router *router, unsigned shard, const struct shard_event *event) {
    struct route *route = &router->routes[shard];
    switch (event->kind) {
    case SHARD_APPLIED:
        on_applied(route, event);
        on_scripts_applied(route + router->options.n_shards, event);
        return;
    case SHARD_ROLE_CHANGED:
        on_role(route, event->lead_was_lost);
        on_role(route + router->options.n_shards, event->lead_was_lost);
        return;
    case SHARD_READS_MOVED:
        lead_run_reads(route);
        local_run(route);
        return;
    }
}

/* --- shards that are far ---------------------------------------------------------------------- */

static void locate(struct route *route, const struct router_place *place) {
    struct router_place before = route->place;
    route->place = *place;
    route->place.commit = before.commit > place->commit ? before.commit : place->commit;
    if (before.is_far != place->is_far) {
        router_settle_terms(route, route->applied.term);
        local_on_moved(route);
    } else if (!place->is_far || (before.leader == place->leader && before.term == place->term)) {
        return;
    }
    route->recall_after_ms = 0;
    on_role(route, false);
    recall_if_needed(route, router_now(route->router));
}

void router_locate(struct router *router, unsigned shard, const struct router_place *place) {
    locate(router_route(router, shard, false), place);
    locate(router_route(router, shard, true), place);
}

void router_on_vacated(struct router *router, unsigned shard) {
    struct route *route = router_route(router, shard, false);
    route->applied = (struct log_position){0};
    router_route(router, shard, true)->applied = route->applied;
    route->fresh_ms = 0;
    route->fresh_time_ms = 0;
    route->mark.at_ms = 0;
    outcomes_restart(router->outcomes, shard, route->applied);
}

/* --- links ------------------------------------------------------------------------------------ */

/* Operations went over a link that broke, or there is no answer, as when the leader's refusal was
 * lost: a fence sent behind them will tell which of them arrived. */
static bool wants_fence(const struct route *route, const struct op *op, uint64_t epoch,
                        uint64_t now_ms) {
    uint64_t silence_ms = route->is_scripts ? ROUTER_SCRIPT_SILENCE_MS : ROUTER_SILENCE_MS;
    bool silent = op->link_epoch != epoch || now_ms >= op->sent_ms + silence_ms;
    return op->state == OP_FORWARDED && epoch != 0 && silent && op->term == route_term(route) &&
           now_ms >= route->fence_sent_ms + ROUTER_FENCE_MS;
}

static void fence_if_needed(struct route *route, uint64_t now_ms) {
    struct router_port *port = &route->router->options.port;
    struct list_node *first = list_first(&route->inflight);
    uint64_t leader = route_leader(route);
    if (first == NULL || leader == 0 || leader == route->router->options.self) {
        return;
    }
    const struct op *op = LIST_ENTRY(first, struct op, link);
    if (!wants_fence(route, op, port->link_epoch(port->data, leader), now_ms)) {
        return;
    }
    struct command fence = {.kind = COMMAND_FENCE, .project = slice_of("fence")};
    struct buffer encoded = {0};
    command_encode(&encoded, &fence, NULL, 0);
    uint64_t bits = ROUTER_FENCE_BIT | (route->is_scripts ? ROUTER_SCRIPT_BIT : 0);
    unsigned flags = FORWARD_WRITE | FORWARD_FENCE | (route->is_scripts ? FORWARD_SCRIPT : 0);
    /* A stream of its own: a fence has no place in the order of operations. */
    struct forward forward = {.term = op->term,
                              .stream = UINT64_MAX,
                              .boot = route->router->options.boot,
                              .sequence = bits | (route->fences + 1),
                              .flags = (uint8_t)flags,
                              .command = buffer_slice(&encoded)};
    if (router_send(route, leader, route->priority, &forward)) {
        route->fences++;
        route->fence_sent_ms = now_ms;
        route->stream_broken = true; /* nothing follows it while it may send others back */
    }
    buffer_free(&encoded);
}

void router_on_link(struct router *router, uint64_t node, bool up) {
    uint64_t now_ms = router_now(router);
    for (unsigned i = 0; i < 2 * router->options.n_shards; i++) {
        struct route *route = &router->routes[i];
        struct list_node taken;
        if (route->far_reads.source == node && !up) {
            far_take_back(route);
            local_run(route);
        }
        if (route_leader(route) != node) {
            continue;
        }
        if (up) {
            route->fence_sent_ms = 0;
            route->recall_after_ms = 0;
            fence_if_needed(route, now_ms);
        } else {
            take_inflight(route, &taken, is_forwarded_read, 0);
            if (!list_empty(&taken)) {
                send_again(route, &taken);
            }
        }
        router_drain(route);
    }
}

static void receive_fence_reply(struct route *route, uint64_t fence) {
    if (fence > route->fence_passed) {
        route->fence_passed = fence;
        route->recall_after_ms = 0;
        recall_if_needed(route, router_now(route->router));
    }
}

static void receive_reply(struct router *router, unsigned shard, struct forward_reply *reply) {
    struct op *op = router_find(router, reply->sequence);
    if (reply->boot != router->options.boot) {
        return;
    }
    if ((reply->sequence & ROUTER_FENCE_BIT) != 0 && reply->kind == FORWARD_REPLY_RESULT) {
        receive_fence_reply(router_route_of_fence(router, shard, reply->sequence),
                            router_fence_number(reply->sequence));
    }
    if (op == NULL || op->shard != shard) {
        return;
    }
    struct route *route = router_route_of(router, op);
    route->place.commit = reply->index > route->place.commit ? reply->index : route->place.commit;
    if (!op->is_write && op->level != READ_LINEARIZABLE) {
        far_on_reply(route, op, reply);
        return;
    }
    bool is_result = reply->kind == FORWARD_REPLY_RESULT || reply->kind == FORWARD_REPLY_BULK;
    /* That an earlier attempt was not carried out says nothing about the present one. */
    if (!is_result &&
        (op->state != OP_FORWARDED || op->term != reply->term || op->stream != reply->stream)) {
        return;
    }
    if (reply->kind == FORWARD_REPLY_REFUSED) {
        route->stream_broken = true;
        route->retry_at_ms = router_now(router) + ROUTER_RETRY_MS;
        router_park(route, op);
        return;
    }
    if (is_result && (op->is_write || op->stream == reply->stream)) {
        note_answered(route, op);
    }
    op->seen_index = is_result ? reply->index : 0;
    router_finish(router, op, &reply->result);
    router_drain(route);
}

bool router_receive(struct router *router, uint64_t from, const struct peer_message *message) {
    if (message->group >= router->options.n_shards) {
        return false;
    }
    if (message->type == PEER_MESSAGE_FORWARD) {
        struct forward forward;
        if (!forward_decode(message, &forward)) {
            return false;
        }
        bool is_script = (forward.flags & FORWARD_SCRIPT) != 0;
        struct route *route = router_route(router, message->group, is_script);
        if ((forward.flags & (FORWARD_SESSION | FORWARD_EVENTUAL)) != 0) {
            local_receive(route, from, &forward);
        } else {
            lead_receive(route, from, &forward);
        }
        return true;
    }
    if (message->type == PEER_MESSAGE_RECALL || message->type == PEER_MESSAGE_RECALLED) {
        return recall_receive(router, from, message);
    }
    struct forward_reply reply;
    bool sound = message->type == PEER_MESSAGE_REPLY && forward_reply_decode(message, &reply);
    if (sound) {
        receive_reply(router, message->group, &reply);
    }
    if (message->type == PEER_MESSAGE_REPLY) {
        result_free(&reply.result);
    }
    return sound;
}

/* --- time ------------------------------------------------------------------------------------- */

void router_tick(struct router *router, uint64_t now_ms) {
    outcomes_tick(router->outcomes, now_ms);
    for (unsigned i = 0; i < 2 * router->options.n_shards; i++) {
        struct route *route = &router->routes[i];
        local_note_fresh(route);
        router_expire(route, now_ms);
        fence_if_needed(route, now_ms);
        recall_if_needed(route, now_ms);
        far_tick(route, now_ms);
        lead_run_reads(route); /* those that waited for room for their replies */
        local_run(route);
        if (now_ms >= route->retry_at_ms) {
            router_drain(route);
        }
    }
}

uint64_t router_flush(struct router *router) {
    uint64_t due_ms = UINT64_MAX;
    SHARD_SET_EACH (i, &router->gathering) {
        struct route *route = &router->routes[i];
        if (!lead_gathers(route)) {
            shard_set_remove(&router->gathering, i);
            (void)lead_flush(route);
        } else {
            uint64_t until_ms = route->gather_until_ms > route->hold_until_ms
                                    ? route->gather_until_ms
                                    : route->hold_until_ms;
            due_ms = until_ms < due_ms ? until_ms : due_ms;
        }
    }
    return due_ms;
}

/* --- life ------------------------------------------------------------------------------------- */

struct router *router_new(const struct router_options *options) {
    struct router *router = mem_zalloc(1, sizeof *router);
    router->options = *options;
    router->slots = mem_zalloc(ROUTER_SLOTS, sizeof *router->slots);
    router->routes = mem_zalloc((size_t)2 * options->n_shards, sizeof *router->routes);
    router->next_sequence = 1;
    /* An origin asks within its time for the request, about entries behind one that it heard of a
     * while before. */
    router->outcomes = outcomes_new(options->n_shards, (uint64_t)2 * options->request_timeout_ms +
                                                           2 * ROUTER_SILENCE_MS);
    list_init(&router->finished);
    for (unsigned i = 0; i < 2 * options->n_shards; i++) {
        struct route *route = &router->routes[i];
        route->router = router;
        route->is_scripts = i >= options->n_shards;
        route->number = route->is_scripts ? i - options->n_shards : i;
        route->shard = &options->shards[route->number];
        list_init(&route->scripts);
        turns_init(&route->turns);
        list_init(&route->parked);
        list_init(&route->inflight);
        list_init(&route->reading);
        list_init(&route->executing);
        list_init(&route->local);
        list_init(&route->far_reads.sent);
        route->applied.index = route->shard->state.applied_index;
        route->applied.term = route->shard->state.applied_term;
        outcomes_restart(router->outcomes, route->number, route->applied);
    }
    return router;
}

void router_free(struct router *router) {
    for (unsigned i = 0; i < 2 * router->options.n_shards; i++) {
        struct route *route = &router->routes[i];
        lead_abandon(route);
        lead_drop_scripts(route);
        local_close(route);
        ASSERT(list_empty(&route->executing)); /* the state machine threads have ended */
        struct list_node taken;
        take_inflight(route, &taken, is_any, 0);
        while (!list_empty(&taken)) {
            struct op *op = LIST_ENTRY(list_first(&taken), struct op, link);
            if (op->is_write) {
                router_fail_uncertain(router, op);
            } else {
                router_fail(router, op, ERROR_NOLEADER, "this node is shutting down");
            }
        }
        turns_take_late(&route->turns, UINT64_MAX, &route->parked);
        while (!list_empty(&route->parked)) {
            struct op *op = LIST_ENTRY(list_first(&route->parked), struct op, link);
            router_fail(router, op, ERROR_NOLEADER, "this node is shutting down");
        }
        mem_free(route->gathered.remotes);
        buffer_free(&route->batch);
        buffer_free(&route->lost);
    }
    router_hand_out(router);
    outcomes_free(router->outcomes);
    mem_free(router->routes);
    mem_free(router->slots);
    mem_free(router);
}

uint64_t router_fresh_ms(const struct router *router, unsigned shard) {
    return router->routes[shard].fresh_ms;
}

uint64_t router_fresh_time_ms(const struct router *router, unsigned shard) {
    return router->routes[shard].fresh_time_ms;
}

uint64_t router_led(const struct router *router, unsigned shard) {
    return router_route(router, shard, false)->led + router_route(router, shard, true)->led;
}

struct router_stats router_stats(const struct router *router) {
    struct router_stats stats = router->stats;
    for (unsigned i = 0; i < router->options.n_shards; i++) {
        stats.uncommitted_bytes += router->routes[i].uncommitted_bytes;
    }
    return stats;
}
