/* Determines the outcome of operations in flight from a reply, the log, a later term or a fence.
 * Operations that certainly had no effect are sent again. */
#include "node/router/outcomes/router_recall_internal.h"
#include "node/router/outcomes/router_settle_internal.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_local_internal.h"
#include "node/router/router_remote_internal.h"
#include "node/router/router_scripts_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/throttle_internal.h"
#include "node/router/schedule/window_internal.h"

/* --- outcomes --------------------------------------------------------------------------------- */

/* A result in the current series shows that the leader has received all earlier operations, and has
 * proposed the writes that it accepted. A read without `after_writes` does not show this, because
 * those writes may still be waiting in a batch. */
static void note_answered(struct route *route, const struct op *op) {
    if (op->routing.state == OP_FORWARDED && op->routing.series == route->forwarding.series &&
        (op->is_write || op->after_writes) && op->routing.sequence > route->forwarding.answered) {
        route->forwarding.answered = op->routing.sequence;
    }
}

/* Call this with the result of a log entry. A script that accesses any key has one. */
static void note_script_result(struct route *route, const struct op *op,
                               const struct result *result) {
    bool may_have_run = result->kind != RESULT_ERROR || result->code == ERROR_UNCERTAIN;
    if (op->submission.is_script && op_may_be_applied(op) && may_have_run) {
        script_order_note_run(&route->forwarding.script_order, &route->inflight, op);
    }
}

/* Whether resending the write would apply it after later ones. The write has then reached the
 * leader, and was not refused, because the rest of its series would have been refused too. So it
 * failed for lack of space or memory, and that reply was lost. Other projects overtake scripts and
 * held writes at the leader, so this does not hold for those. A held write cannot fail in that way,
 * and script_order.h covers scripts. */
static bool failure_reply_was_lost(const struct route *route, const struct op *op) {
    if (op->submission.is_script) {
        return script_order_is_overtaken(route->forwarding.script_order, op);
    }
    return op->is_write && !op->routing.is_held && op->routing.state == OP_FORWARDED &&
           op->routing.sequence < route->forwarding.answered;
}

/* The gateway does not know the cause. If it was a full disk, the client's retry will show that. */
static void fail_lost(struct route *route, struct op *op) {
    if (op->routing.write.outcome_lost) {
        router_fail_uncertain(route->router, op);
    } else {
        router_fail(route->router, op, ERROR_BUSY,
                    "the leader's reply was lost, and a later request has already run; this "
                    "attempt had no effect; try again");
    }
}

/* Resends writes that can no longer be applied, and reads, which are safe to repeat. A new series
 * distinguishes their replies from late replies to the old attempt. A write whose entry a snapshot
 * may have hidden fails instead. */
static void send_again(struct route *route, bool (*matches)(const struct op *op, uint64_t argument),
                       uint64_t argument) {
    LIST_EACH_SAFE(struct op, op, &route->inflight, link) {
        if (!matches(op, argument)) {
            continue;
        }
        route->forwarding.is_broken = true;
        if ((op->is_write && op->routing.write.outcome_lost) || failure_reply_was_lost(route, op)) {
            fail_lost(route, op);
        } else {
            route->router->stats.resent++;
            router_park(route, op);
        }
    }
}

static bool is_of_earlier_term(const struct op *op, uint64_t term) {
    return op->routing.state != OP_BATCHED && op->routing.term < term;
}

static bool is_before_fence(const struct op *op, uint64_t fence) {
    return op->routing.state == OP_FORWARDED && op->routing.fence < fence;
}

static bool is_stale_read(const struct op *op, uint64_t term) {
    return op->routing.state == OP_FORWARDED && !op->is_write && op->routing.term != term;
}

/* Writes of earlier terms that have not been applied by now never will be. */
void router_settle_terms(struct route *route, uint64_t term) {
    struct list_node *first = list_first(&route->inflight);
    if (first == NULL || !is_of_earlier_term(LIST_ENTRY(first, struct op, link), term)) {
        return; /* All operations in flight have the same term. */
    }
    send_again(route, is_of_earlier_term, term);
}

/* Every operation that was sent before the fence has been applied, refused or lost. */
void router_settle_fence(struct route *route, uint64_t fence) {
    send_again(route, is_before_fence, fence);
}

void router_settle_write(struct route *route, struct job_result *result) {
    struct router *router = route->router;
    struct op *op = router_find(router, result->request_id.sequence);
    if (op != NULL && op->shard == route->number && op->is_write) {
        note_answered(router_route_of(router, op), op);
        note_script_result(router_route_of(router, op), op, &result->result);
        op->run.seen_index = result->index;
        router_finish(router, op, &result->result);
    }
}

/* Delivers results to local clients and, on the leader, to other gateways. */
static void settle_results(struct route *route, struct job *job) {
    struct router *router = route->router;
    for (unsigned i = 0; i < job->applied.n_results; i++) {
        struct job_result *result = &job->applied.results[i];
        uint64_t sequence = result->request_id.sequence;
        if (!result->is_awaited) {
            continue;
        }
        if (result->result.kind == RESULT_SCRIPT_CONFLICT) {
            lead_record_lost_script(route, result->request_id);
        } else if (result->request_id.node != router->options.self) {
            lead_reply(route, result);
        } else if ((sequence & ROUTER_FENCE_BIT) != 0) {
            router_settle_fence(router_route_of_fence(router, route->number, sequence),
                                router_fence_number(sequence));
        } else {
            router_settle_write(route, result);
        }
    }
}

static void mark_outcomes_lost(struct route *route) {
    LIST_EACH(struct op, op, &route->inflight, link) {
        if (op->is_write) {
            op->routing.write.outcome_lost = true;
        }
    }
}

static void report_purge(struct route *route, const struct job *job, uint64_t index) {
    const struct router_options *options = &route->router->options;
    uint64_t leader = route_leader(route);
    if (route->shard->state.level >= MACHINE_LEVEL_6 && leader != 0 && leader != options->self &&
        job_voters_have(&job->apply.voters, job->apply.self)) {
        const struct peer_message message = {.type = PEER_MESSAGE_PURGED,
                                             .group = (uint16_t)route->number,
                                             .header = SLICE_U64(index)};
        (void)options->port.send(options->port.data, leader, PEER_PRIORITY_NORMAL, &message);
    }
}

static void on_applied(struct route *route, const struct shard_event *event) {
    struct job *job = event->job;
    route->applied = (struct log_position){event->index, event->term};
    if (job == NULL) {
        mark_outcomes_lost(route);
        outcomes_restart(route->router->outcomes, route->number, route->applied);
    } else {
        recall_keep_results(route, job);
        if (job->applied.project.data != NULL) {
            neighbors_note_job(route, job);
        }
        throttle_on_job(route, job);
        if (job->applied.has_purge) {
            report_purge(route, job, event->index);
        }
        settle_results(route, job);
        lead_on_applied(route, job, event->index);
    }
    router_settle_terms(route, event->term);
    local_update_freshness(route);
    local_run(route);
    router_drain(route);
}

/* on_applied() has already delivered the results of scripts. */
static void on_scripts_applied(struct route *route, const struct shard_event *event) {
    route->applied = (struct log_position){event->index, event->term};
    if (event->job == NULL) {
        mark_outcomes_lost(route);
    }
    router_settle_terms(route, event->term);
    router_drain(route);
}

static void on_role(struct route *route, bool lead_was_lost) {
    if (lead_was_lost) {
        /* Only a leader notices that the disks have space again, which ends the reserve. */
        route->lead.reserve = (struct disk_reserve){0};
    }
    if (lead_was_lost || !shard_is_ready(route->shard)) {
        lead_abandon(route);
        lead_drop_scripts(route);
    }
    send_again(route, is_stale_read, route_term(route));
    router_drain(route);
}

void router_on_shard_event(struct router *router, unsigned shard, const struct shard_event *event) {
    struct route *route = &router->routes[shard];
    router_note_level(router, shard);
    switch (event->kind) {
    case SHARD_APPLIED:
        on_applied(route, event);
        on_scripts_applied(router_route(router, shard, true), event);
        return;
    case SHARD_ROLE_CHANGED:
        on_role(route, event->lead_was_lost);
        on_role(router_route(router, shard, true), event->lead_was_lost);
        return;
    case SHARD_READS_ADVANCED:
        lead_run_reads(route);
        local_run(route);
        return;
    }
}

/* --- remote shards ---------------------------------------------------------------------------- */

static void locate(struct route *route, const struct router_location *location) {
    struct router_location before = route->location;
    route->location = *location;
    route->location.commit = before.commit > location->commit ? before.commit : location->commit;
    if (before.is_remote != location->is_remote) {
        router_settle_terms(route, route->applied.term);
        local_on_moved(route);
    } else if (!location->is_remote ||
               (before.leader == location->leader && before.term == location->term)) {
        return;
    }
    route->forwarding.recall_after_ms = 0;
    on_role(route, false);
    recall_if_needed(route, router_now(route->router));
}

void router_set_location(struct router *router, unsigned shard,
                         const struct router_location *location) {
    if (!location->is_remote) {
        shard_set_add(&router->ticking, shard);
    }
    locate(router_route(router, shard, false), location);
    locate(router_route(router, shard, true), location);
}

void router_on_replica_removed(struct router *router, unsigned shard) {
    struct route *route = router_route(router, shard, false);
    route->applied = (struct log_position){0};
    router_route(router, shard, true)->applied = route->applied;
    route->local.fresh_ms = 0;
    route->local.fresh_time_ms = 0;
    route->local.fresh_time_at_ms = 0;
    route->local.pending_contact.at_ms = 0;
    outcomes_restart(router->outcomes, shard, route->applied);
}

/* --- links ------------------------------------------------------------------------------------ */

/* A fence reveals which operations have arrived. It is needed after their link has broken, or if a
 * reply is overdue, for example because a refusal was lost. */
static bool wants_fence(const struct route *route, const struct op *op, uint64_t epoch,
                        uint64_t now_ms) {
    uint64_t silence_ms =
        route->is_scripts || op->routing.is_held ? ROUTER_SCRIPT_SILENCE_MS : ROUTER_SILENCE_MS;
    /* During a long request, a fence would resend the reads and so multiply their cost. */
    uint64_t heard_ms =
        time_later(op->routing.sent_ms, route->router->routes[route->number].progress.working_ms);
    bool silent = op->routing.link_epoch != epoch || now_ms >= heard_ms + silence_ms;
    return op->routing.state == OP_FORWARDED && epoch != 0 && silent &&
           op->routing.term == route_term(route) &&
           now_ms >= route->forwarding.fence_sent_ms + ROUTER_FENCE_INTERVAL_MS;
}

void fence_if_needed(struct route *route, uint64_t now_ms) {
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
    /* A fence has its own series, so that refusals of other operations do not affect it. */
    struct forward forward = {.term = op->routing.term,
                              .series = UINT64_MAX,
                              .boot = route->router->options.boot,
                              .sequence = bits | (route->forwarding.fences + 1),
                              .flags = (uint8_t)flags,
                              .command = buffer_slice(&encoded)};
    if (router_send(route, leader, route->forwarding.priority, &forward)) {
        route->forwarding.fences++;
        route->forwarding.fence_sent_ms = now_ms;
        route->forwarding.is_broken =
            true; /* New operations must not overtake those to be resent. */
    }
    buffer_free(&encoded);
}

void router_on_link(struct router *router, uint64_t node, bool up) {
    uint64_t now_ms = router_now(router);
    for (unsigned i = 0; i < 2 * router->options.n_shards; i++) {
        struct route *route = router_route(router, i / 2, i % 2 != 0);
        if (route->remote_reads.source == node && !up) {
            remote_requeue_reads(route);
            local_run(route);
        }
        if (route_leader(route) != node) {
            continue;
        }
        if (up) {
            route->forwarding.fence_sent_ms = 0;
            route->forwarding.recall_after_ms = 0;
            fence_if_needed(route, now_ms);
        } else {
            send_again(route, is_stale_read, UINT64_MAX); /* of any term */
        }
        router_drain(route);
    }
}

static void receive_fence_reply(struct route *route, uint64_t fence) {
    if (fence > route->forwarding.last_applied_fence) {
        route->forwarding.last_applied_fence = fence;
        route->forwarding.recall_after_ms = 0;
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
    if (reply->kind == FORWARD_REPLY_SCRIPT_TIME) {
        op->run.script_cpu_ms = reply->script_cpu_ms;
        return;
    }
    struct route *route = router_route_of(router, op);
    route->location.commit =
        reply->index > route->location.commit ? reply->index : route->location.commit;
    if (op_is_replica_read(op)) {
        remote_on_reply(route, op, reply);
        return;
    }
    bool is_result = reply->kind == FORWARD_REPLY_RESULT || reply->kind == FORWARD_REPLY_BULK;
    /* The failure of an earlier attempt says nothing about the current one. */
    if (!is_result && (op->routing.state != OP_FORWARDED || op->routing.term != reply->term ||
                       op->routing.series != reply->series)) {
        return;
    }
    if (reply->kind == FORWARD_REPLY_HELD) {
        router_note_held(route, op, reply->held_for < WAIT_REASONS ? reply->held_for : WAIT_NONE);
        if (op->is_write) {
            router_leave_window(route, op); /* Other projects must not wait for it. */
        }
        router_drain(route);
        return;
    }
    if (reply->kind == FORWARD_REPLY_REFUSED) {
        route->forwarding.is_broken = true;
        route->retry_at_ms = router_now(router) + ROUTER_RETRY_MS;
        router_park(route, op);
        return;
    }
    if (is_result && (op->is_write || op->routing.series == reply->series)) {
        note_answered(route, op);
    }
    router_window_note_reply(route, op, reply->result.data.size);
    if (is_result) {
        note_script_result(route, op, &reply->result);
    }
    op->run.seen_index = is_result ? reply->index : 0;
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
        shard_set_add(&router->ticking, message->group);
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
    if (message->type == PEER_MESSAGE_WORKING) {
        return timeouts_receive(router, from, message->header);
    }
    if (message->type == PEER_MESSAGE_PURGED && message->header.size == sizeof(uint64_t)) {
        shard_note_purge_applied(router->routes[message->group].shard, from,
                                 bytes_get_u64(message->header.data));
        return true;
    }
    struct forward_reply reply;
    bool is_valid = message->type == PEER_MESSAGE_REPLY && forward_reply_decode(message, &reply);
    if (is_valid) {
        if (message->n_attachments > 0 && reply.boot == router->options.boot) {
            router->last_bulk_reply = (struct bulk_reply){from, reply.sequence, router_now(router)};
        }
        receive_reply(router, message->group, &reply);
    }
    if (message->type == PEER_MESSAGE_REPLY) {
        result_free(&reply.result);
    }
    return is_valid;
}
