/* Determines the outcome of writes to a remote shard. As for any write, a later term or a fence in
 * the log decides whether an unanswered write can still be applied. This gateway does not receive
 * the log. When it learns of such a term or fence, it asks the leader for the results of its writes
 * (outcomes.h), and proceeds as if it had applied the entries itself. */
#include "base/threshold.h"
#include "node/machine/codec/project_name.h"
#include "node/router/outcomes/router_recall_internal.h"
#include "node/router/outcomes/router_settle_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"

static_assert(OUTCOMES_BYTES <= LIMIT_ENTRY_SIZE && OUTCOMES_NO_PLACEMENT_BYTES <= LIMIT_ENTRY_SIZE,
              "all cached results fit in an attachment");

static void send_recall(struct route *route, uint64_t to, uint8_t type,
                        const struct forward_recall *recall) {
    const struct router_port *port = &route->router->options.port;
    struct buffer header = {0};
    struct payload *attachment = NULL;
    struct peer_message message;
    enum peer_priority priority = forward_recall_encode(recall, type, (uint16_t)route->number,
                                                        &header, &attachment, &message);
    if (type == PEER_MESSAGE_RECALLED) {
        unsent_replies_send(&route->router->unsent, to, priority, &message);
    } else {
        (void)port->send(port->data, to, priority, &message);
    }
    payload_unref(attachment);
    buffer_free(&header);
}

/* Returns the first operation in flight if the log has decided its outcome, and otherwise NULL. All
 * operations in flight have the same term and precede the same fences. */
static const struct op *first_decided_op(const struct route *route) {
    const struct list_node *first = list_first(&route->inflight);
    if (!route->location.is_remote || first == NULL) {
        return NULL;
    }
    const struct op *op = LIST_ENTRY(first, const struct op, link);
    bool is_fenced = op->routing.state == OP_FORWARDED &&
                     op->routing.fence < route->forwarding.last_applied_fence;
    return op->routing.term < route->location.term || is_fenced ? op : NULL;
}

/* The first operation in flight may have overtaken a write that waited for a script lock. */
static uint64_t lowest_sequence(const struct route *route) {
    uint64_t lowest = UINT64_MAX;
    LIST_EACH(const struct op, op, &route->inflight, link) {
        lowest = op->routing.sequence < lowest ? op->routing.sequence : lowest;
    }
    return lowest;
}

bool router_is_recalling(const struct router *router, unsigned shard) {
    return first_decided_op(router_route(router, shard, false)) != NULL ||
           first_decided_op(router_route(router, shard, true)) != NULL;
}

void recall_if_needed(struct route *route, uint64_t now_ms) {
    if (first_decided_op(route) != NULL && route->location.leader != 0 &&
        now_ms >= route->forwarding.recall_after_ms) {
        const struct forward_recall recall = {.boot = route->router->options.boot,
                                              .lowest = lowest_sequence(route),
                                              .is_scripts = route->is_scripts};
        route->forwarding.recall_after_ms = now_ms + ROUTER_FENCE_INTERVAL_MS;
        send_recall(route, route->location.leader, PEER_MESSAGE_RECALL, &recall);
    }
}

static bool is_voter(const struct route *route, uint64_t node) {
    uint64_t voters[LIMIT_NODES];
    for (unsigned i = group_voters(route->shard->group, voters); i-- > 0;) {
        if (voters[i] == node) {
            return true;
        }
    }
    return false;
}

/* Only large results need their project, so the job does not record it. */
static struct slice project_of_result(const struct job *job, const struct job_result *result) {
    const struct payload *entry =
        job->apply.entries[result->index - job->apply.entries[0].index].payload;
    struct command_batch batch;
    struct gateway_request_id id;
    struct command command;
    bool is_valid = command_batch_decode(payload_slice(entry), &batch, NULL) == ERROR_NONE;
    for (unsigned i = 0; is_valid && i < batch.count; i++) {
        is_valid = command_batch_next(&batch, &id, &command, NULL) == ERROR_NONE;
        if (is_valid && id.node == result->request_id.node && id.boot == result->request_id.boot &&
            id.sequence == result->request_id.sequence) {
            return project_owner(command.project);
        }
    }
    return (struct slice){0};
}

void recall_keep_results(struct route *route, const struct job *job) {
    struct router *router = route->router;
    outcomes_cache_results(router->outcomes, job, router_now(router));
    for (unsigned i = 0; i < job->applied.n_results && !job->apply.is_on_all_nodes; i++) {
        const struct job_result *each = &job->applied.results[i];
        if (each->is_kept && each->result.data.size > THRESHOLD(OUTCOMES_RESULT_BYTES) &&
            !is_voter(route, each->request_id.node)) {
            outcomes_cache_large(router->outcomes, route->number, project_of_result(job, each),
                                 each, router_now(router));
        }
    }
}

static void resend_reply(void *route, const struct job_result *result) {
    struct job_result copy = *result; /* The reply may take its data. */
    copy.result.data = (struct buffer){0};
    buffer_assign(&copy.result.data, buffer_slice(&result->result.data));
    lead_reply(route, &copy);
    result_free(&copy.result);
}

/* Any replica can answer, because applied results are final. Large results precede the answer as
 * ordinary replies, so the gateway ignores the errors in their records. */
static void answer(struct route *route, uint64_t to, struct forward_recall *recall) {
    const struct gateway_request_id from = {
        .node = (uint32_t)to, .boot = recall->boot, .sequence = recall->lowest};
    struct buffer records = {0};
    outcomes_recall_large(route->router->outcomes, route->number, from, resend_reply, route);
    struct outcomes_span span =
        outcomes_recall(route->router->outcomes, route->number, from, &records);
    recall->since = span.since;
    recall->term = span.term;
    recall->records = buffer_slice(&records);
    send_recall(route, to, PEER_MESSAGE_RECALLED, recall);
    buffer_free(&records);
}

/* Finishes the writes that were applied, and sets *fence to this route's latest applied fence. */
static bool take_results(struct route *route, struct slice bytes, uint64_t *fence) {
    struct reader records = reader_make(bytes);
    struct job_result record;
    while (outcomes_next(&records, &record)) {
        uint64_t sequence = record.request_id.sequence;
        if ((sequence & ROUTER_FENCE_BIT) == 0) {
            router_settle_write(route, &record);
        } else if (router_route_of_fence(route->router, route->number, sequence) == route &&
                   router_fence_number(sequence) > *fence) {
            *fence = router_fence_number(sequence);
        }
        result_free(&record.result);
    }
    return reader_done(&records);
}

/* The outcome of a write stays unknown if its entry could precede the replica's cached results. */
static void mark_uncached_outcomes(struct route *route, const struct forward_recall *recall,
                                   uint64_t fence) {
    LIST_EACH(struct op, op, &route->inflight, link) {
        if (op->is_write && (op->routing.term < recall->term ||
                             (op->routing.state == OP_FORWARDED && op->routing.fence < fence))) {
            op->routing.write.outcome_lost = op->run.index < recall->since;
        }
    }
}

static bool take_answer(struct route *route, const struct forward_recall *recall) {
    uint64_t fence = 0;
    if (!take_results(route, recall->records, &fence)) {
        return false;
    }
    if (lowest_sequence(route) >= recall->lowest) { /* The answer covers all that are in flight. */
        mark_uncached_outcomes(route, recall, fence);
        router_settle_fence(route, fence);
        router_settle_terms(route, recall->term);
    }
    if (recall->term <
        route->location.term) { /* The new leader has yet to apply its first entry. */
        route->forwarding.recall_after_ms = router_now(route->router) + ROUTER_RETRY_MS;
    }
    router_drain(router_route(route->router, route->number, false));
    router_drain(router_route(route->router, route->number, true));
    return true;
}

bool recall_receive(struct router *router, uint64_t from, const struct peer_message *message) {
    struct forward_recall recall;
    if (!forward_recall_decode(message, &recall)) {
        return false;
    }
    struct route *route = router_route(router, message->group, recall.is_scripts);
    if (message->type == PEER_MESSAGE_RECALL) {
        if (!unsent_replies_exist(&router->unsent, from)) { /* The gateway will ask again. */
            answer(route, from, &recall);
        }
        return true;
    }
    return recall.boot != router->options.boot || take_answer(route, &recall);
}
