#include "node/router/router.h"

#include "base/checked.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/machine/codec/admission.h"
#include "node/machine/codec/project_name.h"
#include "node/router/outcomes/router_recall_internal.h"
#include "node/router/outcomes/router_settle_internal.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_lead_internal.h"
#include "node/router/router_local_internal.h"
#include "node/router/router_moves_internal.h"
#include "node/router/router_remote_internal.h"
#include "node/router/router_scripts_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/resend_internal.h"
#include "node/router/schedule/script_lock_internal.h"
#include "node/router/schedule/throttle_internal.h"
#include "node/router/schedule/window_internal.h"

uint64_t router_now(const struct router *router) {
    return router->options.port.now_ms(router->options.port.data);
}

/* --- the table of operations in flight -------------------------------------------------------- */

struct op *router_find(const struct router *router, uint64_t sequence) {
    struct op *op = router->slots[sequence % ROUTER_INFLIGHT_OPS_MAX];
    return op != NULL && op->routing.sequence == sequence ? op : NULL;
}

/* Returns false at the limit, which guarantees a free slot for every admitted operation. */
static bool admit_op(struct router *router, struct op *op) {
    if (router->stats.inflight >= ROUTER_INFLIGHT_OPS_MAX) {
        return false;
    }
    router->stats.inflight++;
    op->submission.arrival = ++router->arrivals;
    list_push(&router->ops, &op->submission.link);
    op->submission.bytes = op->command.size;
    router->stats.inflight_bytes += op->submission.bytes;
    return true;
}

void router_assign_sequence(struct router *router, struct op *op) {
    ASSERT(op->routing.sequence == 0);
    while (router->slots[router->next_sequence % ROUTER_INFLIGHT_OPS_MAX] != NULL) {
        router->next_sequence++;
    }
    op->routing.sequence = router->next_sequence++;
    router->slots[op->routing.sequence % ROUTER_INFLIGHT_OPS_MAX] = op;
}

/* Frees the in-flight slot of a finished or unsent operation. */
static void release_sequence(struct router *router, struct op *op) {
    ASSERT(router_find(router, op->routing.sequence) == op);
    router->slots[op->routing.sequence % ROUTER_INFLIGHT_OPS_MAX] = NULL;
    op->routing.sequence = 0;
}

/* --- results ---------------------------------------------------------------------------------- */

static void keep_result(struct router *router, struct op *op, struct result *result) {
    op_set_state(op, OP_FINISHED);
    op->result = *result;
    *result = (struct result){0};
    list_push(&router->finished, &op->link);
}

void router_detach_job(struct op *op) {
    if (op_is_in_job(op)) {
        struct buffer copy = {0};
        buffer_append_slice(&copy, buffer_slice(&op->command));
        job_read_abandon(op->routing.read.job, &op->command);
        op->command = copy;
        op->routing.read.job = NULL;
    }
}

void router_leave_queue(const struct router *router, struct op *op) {
    op->deadline_ms = timeouts_deadline(router, op);
    project_queue_leave(op);
}

/* Returns true if the operation had no effect, and waits to be sent again. */
static bool requeue(struct router *router, struct op *op, const struct result *result) {
    if (result_is_postponed(result) &&
        !command_is(buffer_slice(&op->command), COMMAND_GRANT_CREDIT)) {
        resend_postpone(router_route_of(router, op), op, result->integer);
        return true;
    }
    if (op->routing.queue != NULL) {
        if (op->run.seen_index != 0) {
            timeouts_note_progress(router, op);
            resend_count_result(op);
        }
        router_leave_queue(router, op);
    }
    return moves_requeue_if_moved(router, op, result);
}

void router_finish(struct router *router, struct op *op, struct result *result) {
    list_remove(&op->link);
    if (!op->submission.is_forwarded) {
        router_leave_window(&router->routes[op->shard], op);
        if (op->routing.sequence != 0) {
            release_sequence(router, op);
        }
        if ((op->routing.queue != NULL || result->kind == RESULT_ERROR) &&
            requeue(router, op, result)) {
            result_free(result);
            return;
        }
        router->stats.inflight--;
        router->stats.inflight_bytes -= op->submission.bytes;
    }
    list_remove(&op->submission.link);
    /* A worker may still be reading the command if the operation has timed out, or has received a
     * late reply to an earlier attempt. In the latter case, the owner may have to repeat it. */
    if (op->run.seen_index != 0) {
        router_detach_job(op);
    } else if (op_is_in_job(op)) {
        job_read_abandon(op->routing.read.job, &op->command);
        op->routing.read.job = NULL;
    }
    keep_result(router, op, result);
}

void router_deliver_results(struct router *router) {
    moves_resume(router);
    do {
        LIST_DRAIN(struct op, op, &router->finished, link) {
            struct result result = op->result;
            list_remove(&op->link);
            op->done(op, &result);
            result_free(&result);
        }
        resend_run(router); /* Sessions have counted the replies of the previous resend. */
    } while (!list_empty(&router->finished));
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
                "the leader was lost or did not answer in time; the write may or may not have been "
                "applied");
}

/* --- sending ---------------------------------------------------------------------------------- */

bool router_leads(const struct route *route) {
    return group_role(route->shard->group) == GROUP_LEADER;
}

void router_park(struct route *route, struct op *op) {
    struct list_node *at = route->parked.prev;
    list_remove(&op->link);
    router_leave_window(route, op);
    project_queue_set_held(op, false);
    op_set_state(op, OP_PARKED);
    while (at != &route->parked &&
           LIST_ENTRY(at, struct op, link)->routing.sequence > op->routing.sequence) {
        at = at->prev;
    }
    list_insert_before(at->next, &op->link);
}

static bool needs_bulk_priority(const struct op *op) {
    return op->command.size > THRESHOLD(FORWARD_NORMAL_MAX);
}

/* Messages of different priorities can overtake each other, so all operations in flight use the
 * same one. Small operations follow large ones with the bulk priority. Once no large one is left,
 * they wait until nothing is in flight, and return to the normal priority. */
static bool priority_allows(const struct route *route, const struct op *op) {
    if (route->forwarding.priority == PEER_PRIORITY_NORMAL) {
        return !needs_bulk_priority(op);
    }
    const struct op *large = router_find(route->router, route->forwarding.last_bulk_sequence);
    return needs_bulk_priority(op) ||
           (large != NULL && large->shard == route->number && large->routing.state == OP_FORWARDED);
}

/* An operation may join those in flight only in the same term and on the same link, so that it
 * cannot overtake one whose outcome is unknown. */
static bool may_send(struct route *route, const struct op *next, uint64_t leader, uint64_t epoch) {
    const struct list_node *first = list_first(&route->inflight);
    if (first == NULL) {
        if (route->forwarding.is_broken) {
            route->forwarding.series++;
            route->forwarding.is_broken = false;
            route->forwarding.answered = 0;
        }
        route->forwarding.priority =
            needs_bulk_priority(next) ? PEER_PRIORITY_BULK : PEER_PRIORITY_NORMAL;
        return true;
    }
    const struct op *op = LIST_ENTRY(first, struct op, link);
    if (route->forwarding.is_broken || op->routing.term != route_term(route)) {
        return false;
    }
    if (leader == route->router->options.self) {
        return op->routing.state != OP_FORWARDED;
    }
    if (LIST_ENTRY(route->inflight.prev, struct op, link)->routing.is_held) {
        /* All have arrived, so none can be overtaken, and they may stay in flight for long. */
        route->forwarding.priority =
            needs_bulk_priority(next) ? PEER_PRIORITY_BULK : PEER_PRIORITY_NORMAL;
    }
    return op->routing.state == OP_FORWARDED && op->routing.link_epoch == epoch &&
           priority_allows(route, next);
}

bool router_send(struct route *route, uint64_t to, enum peer_priority priority,
                 const struct forward *forward) {
    struct router_port *port = &route->router->options.port;
    struct buffer *header = &route->router->header;
    struct payload *attachment = NULL;
    struct peer_message message;
    header->size = 0;
    forward_encode(forward, (uint16_t)route->number, header, &attachment, &message);
    bool sent = port->send(port->data, to, priority, &message);
    payload_unref(attachment);
    return sent;
}

static bool confirms_term(const struct route *route) {
    return !route->location.is_remote && route->shard->state.level >= MACHINE_LEVEL_7 &&
           group_may_confirm_term(route->shard->group);
}

static bool forward_op(struct route *route, struct op *op, uint64_t leader, uint64_t epoch) {
    struct router *router = route->router;
    struct forward forward = {.term = route_term(route),
                              .series = route->forwarding.series,
                              .boot = router->options.boot,
                              .sequence = op->routing.sequence,
                              .command = buffer_slice(&op->command),
                              .holder = op->holder};
    forward.flags = (uint8_t)((op->is_write ? FORWARD_WRITE : 0) |
                              (op->after_writes ? FORWARD_AFTER_WRITES : 0) |
                              (op->submission.is_script ? FORWARD_SCRIPT : 0) |
                              (op->may_use_reserve ? FORWARD_RESERVE : 0) |
                              (!op->is_write && confirms_term(route) ? FORWARD_CONFIRMS_TERM : 0));
    if (!router_send(route, leader, route->forwarding.priority, &forward)) {
        return false;
    }
    op_set_state(op, OP_FORWARDED);
    op->routing.term = forward.term;
    op->routing.series = route->forwarding.series;
    op->routing.link_epoch = epoch;
    op->routing.fence = route->forwarding.fences;
    op->run.index = route_commit(route);
    if (op->is_write) {
        op->routing.write.outcome_lost = false;
    }
    op->routing.sent_ms = router_now(router);
    route->forwarding.last_bulk_sequence =
        needs_bulk_priority(op) ? op->routing.sequence : route->forwarding.last_bulk_sequence;
    list_move(&route->inflight, &op->link);
    if (!op->submission.is_script) {
        router_enter_window(route, op);
    }
    router->stats.forwarded++;
    return true;
}

/* A halted replica keeps the leadership only if no other voter can take it. Unless a read replica
 * is rebuilding it, waiting for the timeout would only hide the cause. */
static bool fail_if_halted(struct route *route, struct op *op) {
    const struct shard *shard = route->shard;
    if (!shard_is_halted(shard) || shard->repair == REPAIR_POSSIBLE ||
        !group_is_last_resort(shard->group, router_now(route->router))) {
        return false;
    }
    router_fail(
        route->router, op, ERROR_NOLEADER,
        shard_has_bad_entry(shard)
            ? "this shard has halted at a log entry that it cannot apply (see invoke-kv cluster "
              "status); the command was not executed"
            : "this shard has halted because a file is missing or fails its checksum, and no "
              "healthy replica is available; the command was not executed");
    return true;
}

/* Passes the operation to the leader. Returns false if it has to wait. */
static bool dispatch(struct route *route, struct op *op) {
    struct router_port *port = &route->router->options.port;
    CHECKED_ASSERT(!op->is_write || list_empty(&route->parked) || route->parked.next == &op->link);
    if (op->routing.queue != NULL && resend_take_back(route->router, op)) {
        return true;
    }
    if (router_skips_read(route, op, false)) {
        return true;
    }
    uint64_t leader = route_leader(route);
    if (leader == 0) {
        return fail_if_halted(route, op);
    }
    if ((op->submission.is_script && !route_supports_scripts(route)) ||
        !(route->is_scripts || router_window_admits(route, op))) {
        return false;
    }
    if (leader == route->router->options.self) {
        return may_send(route, op, leader, 0) && lead_submit(route, op) != LEAD_LATER;
    }
    uint64_t epoch = port->link_epoch(port->data, leader);
    /* Writes that this node held as the leader must be parked first, to keep their order. */
    return epoch != 0 && list_empty(&route->lead.holds) && may_send(route, op, leader, epoch) &&
           forward_op(route, op, leader, epoch);
}

/* Sends an operation for the first time. The sequence number defines the order of this node's
 * writes, so the operation keeps it only if it is sent. */
static bool dispatch_new(struct route *route, struct op *op) {
    router_assign_sequence(route->router, op);
    if (dispatch(route, op)) {
        return true;
    }
    release_sequence(route->router, op);
    route->awaits_link = route->is_scripts || router_window_admits(route, op);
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
    while (list_empty(&route->parked) && (op = project_queue_pop(&route->queues)) != NULL) {
        if (router_window_delays_read(route, op)) {
            project_queue_put_back(op);
            project_queue_pause(op->routing.queue);
        } else if (!dispatch_new(route, op)) {
            project_queue_put_back(op);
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

/* Whether a new operation has to queue behind the waiting ones. A read may overtake writes that
 * wait for the window, unless it has to see them. It must not overtake writes that wait for an idle
 * link, or reads could starve them. Plain reads stay behind their project's earlier ones, except
 * for housekeeping. The leader's own reads are not sent, so they need no
 * ordering. */
static bool must_queue(const struct route *route, const struct op *op) {
    if (!op->is_write && !op->after_writes && router_leads(route)) {
        return false;
    }
    if (!list_empty(&route->parked) || route->queues.by_project.count == 0) {
        return !list_empty(&route->parked);
    }
    return (!list_empty(&route->queues.turns) && (op->is_write || route->awaits_link)) ||
           (project_queue_blocks(&route->queues, op) &&
            (op->is_write || op->after_writes ||
             !command_is_housekeeping(buffer_slice(&op->command))));
}

static void reset_routing(struct op *op) {
    list_init(&op->link);
    op->routing = (struct op_routing){.state = OP_NEW};
    op->run.seen_index = 0;
}

static void route_op(struct router *router, struct op *op, uint64_t now_ms) {
    struct route *route = router_route_of(router, op);
    shard_set_add(&router->ticking, op->shard);
    neighbors_note_request(&router->routes[op->shard], op->submission.project,
                           buffer_slice(&op->command), now_ms);
    op->routing.rank = ++router->arrivals;
    if (op_is_replica_read(op)) {
        local_submit(route, op);
    } else if (must_queue(route, op)) {
        project_queue_push(&route->queues, op);
    } else if (router_window_delays_read(route, op)) {
        project_queue_push(&route->queues, op);
        project_queue_pause(op->routing.queue);
    } else if (!dispatch_new(route, op)) {
        project_queue_push(&route->queues, op);
    }
}

void router_resubmit(struct router *router, struct op *op) {
    CHECKED_ASSERT(op_may_enter(op, OP_NEW) && op->routing.queue == NULL);
    reset_routing(op);
    route_op(router, op, router_now(router));
}

/* Once any shard has a level, all leaders understand its operations. A replica that is being
 * rebuilt has no level, so the router remembers the highest one. */
static unsigned known_level(struct router *router) {
    for (unsigned i = 0; i < router->options.n_shards; i++) {
        router_note_level(router, i);
    }
    return router->highest_level;
}

void router_submit(struct router *router, struct op *op) {
    ASSERT(op->shard < router->options.n_shards);
    op->submission =
        (struct op_submission){.is_script = command_runs_script(buffer_slice(&op->command))};
    reset_routing(op);
    uint64_t now_ms = router_now(router);
    op->deadline_ms = now_ms + router->options.request_timeout_ms;
    struct command command;
    struct error error;
    if (admission_check_operation(buffer_slice(&op->command), op->is_write, &command, &error) !=
            ERROR_NONE ||
        (command.is_long &&
         admission_check_length(&command, known_level(router), &error) != ERROR_NONE)) {
        struct result result = {0};
        result_set_error(&result, error.code, "%s", error.message);
        keep_result(router, op, &result);
        return;
    }
    op->submission.project = router_project_hash(router, project_owner(command.project));
    uint64_t max = router->options.inflight_bytes_max;
    bool fits = router->stats.inflight == 0 || command.kind == COMMAND_GRANT_CREDIT ||
                router->stats.inflight_bytes + op->command.size <= max;
    if (!fits || !admit_op(router, op)) {
        struct result result = {0};
        router->stats.busy++;
        result_set_error(&result, ERROR_BUSY,
                         "this node has %llu operations with %llu bytes in flight (limits %d and "
                         "%llu); try again",
                         (unsigned long long)router->stats.inflight,
                         (unsigned long long)router->stats.inflight_bytes, ROUTER_INFLIGHT_OPS_MAX,
                         (unsigned long long)max);
        keep_result(router, op, &result);
    } else if (!moves_assign_or_hold(router, op)) {
        route_op(router, op, now_ms);
    }
}

/* --- time ------------------------------------------------------------------------------------- */

static void tick_route(struct route *route, uint64_t now_ms) {
    local_update_freshness(route);
    script_lock_release_due(route, now_ms);
    fence_if_needed(route, now_ms);
    recall_if_needed(route, now_ms);
    remote_tick(route, now_ms);
    lead_run_reads(route); /* resumes reads that waited for a peer's send queue */
    local_run(route);
    if (now_ms >= route->retry_at_ms) {
        router_drain(route);
    }
}

static bool is_idle(const struct route *route) {
    return route->queues.by_project.count == 0 && list_empty(&route->parked) &&
           list_empty(&route->inflight) && list_empty(&route->lead.reading) &&
           route->lead.read_jobs == 0 && !route->local.has_job && list_empty(&route->local.reads) &&
           list_empty(&route->remote_reads.sent) && route->remote_reads.skip == 0;
}

void router_tick(struct router *router, uint64_t now_ms) {
    outcomes_tick(router->outcomes, now_ms);
    timeouts_tick(router, now_ms);
    SHARD_SET_EACH (i, &router->ticking) {
        struct route *route = router_route(router, i, false);
        struct route *script_route = router_route(router, i, true);
        timeouts_watch_worker(route, now_ms);
        neighbors_tick(route, now_ms);
        throttle_tick(route, now_ms);
        tick_route(route, now_ms);
        if (!is_idle(script_route)) {
            tick_route(script_route, now_ms);
        } else if (route->location.is_remote && is_idle(route)) {
            shard_set_remove(&router->ticking, i);
        }
    }
}

/* --- creation and shutdown -------------------------------------------------------------------- */

static void init_route(struct router *router, unsigned shard, bool is_scripts) {
    struct route *route = router_route(router, shard, is_scripts);
    route->router = router;
    route->is_scripts = is_scripts;
    route->number = shard;
    route->shard = &router->options.shards[shard];
    list_init(&route->scripts.queue);
    list_init(&route->lead.holds);
    list_init(&route->throttle.projects);
    list_init(&route->queues.turns);
    list_init(&route->parked);
    list_init(&route->inflight);
    list_init(&route->lead.confirming);
    list_init(&route->lead.reading);
    list_init(&route->lead.deferred.reads);
    list_init(&route->local.reads);
    list_init(&route->remote_reads.sent);
    route->applied.index = route->shard->state.applied_index;
    route->applied.term = route->shard->state.applied_term;
}

static void init_shard(struct router *router, unsigned shard) {
    init_route(router, shard, false);
    init_route(router, shard, true);
    outcomes_restart(router->outcomes, shard, router_route(router, shard, false)->applied);
    shard_set_add(&router->ticking, shard);
}

/* Routes are allocated for all possible shards so that they never move. Unused ones are never
 * touched, and take no physical memory. */
struct router *router_new(const struct router_options *options) {
    struct router *router = mem_zalloc(1, sizeof *router);
    router->options = *options;
    router->slots = mem_zalloc(ROUTER_INFLIGHT_OPS_MAX, sizeof *router->slots);
    router->routes = mem_zalloc((size_t)2 * LIMIT_SHARDS, sizeof *router->routes);
    router->next_sequence = 1;
    /* A gateway asks within its request timeout, but starts from an index that it learned some time
     * before the request. */
    router->outcomes = outcomes_new(
        LIMIT_SHARDS, (uint64_t)2 * options->request_timeout_ms + 2 * ROUTER_SILENCE_MS,
        options->large_result_bytes, options->charger);
    unsent_replies_init(&router->unsent, &router->options.port);
    list_init(&router->finished);
    list_init(&router->ops);
    list_init(&router->gate);
    list_init(&router->forwarded);
    list_init(&router->resenders);
    for (unsigned i = 0; i < options->n_shards; i++) {
        init_shard(router, i);
    }
    return router;
}

void router_add_shard(struct router *router) {
    unsigned shard = router->options.n_shards++;
    init_shard(router, shard);
    router_route(router, shard, false)->created_ms = router_now(router);
    shard_set_add(&router->gated, shard);
}

void router_free(struct router *router) {
    router->is_closing = true;
    for (unsigned i = 0; i < 2 * router->options.n_shards; i++) {
        struct route *route = router_route(router, i / 2, i % 2 != 0);
        lead_abandon(route);
        lead_drop_scripts(route);
        remote_requeue_reads(route);
        ASSERT(route->lead.read_jobs == 0 && !route->local.has_job); /* The workers have ended. */
        throttle_tick(route, UINT64_MAX);
        mem_free(route->lead.gathered.remotes);
        buffer_free(&route->lead.batch);
        buffer_free(&route->scripts.lost);
        script_order_free(&route->forwarding.script_order);
    }
    list_splice_tail(&router->ops, &router->forwarded);
    LIST_DRAIN(struct op, op, &router->ops, submission.link) {
        if (op_may_be_applied(op)) {
            router_fail_uncertain(router, op);
        } else {
            router_fail(router, op, ERROR_NOLEADER, "this node is shutting down");
        }
    }
    router_deliver_results(router);
    resend_free(router);
    outcomes_free(router->outcomes);
    unsent_replies_free(&router->unsent);
    buffer_free(&router->header);
    mem_free(router->routes);
    mem_free(router->slots);
    mem_free(router);
}

uint64_t router_fresh_ms(const struct router *router, unsigned shard) {
    return router->routes[shard].local.fresh_ms;
}

uint64_t router_fresh_time_ms(const struct router *router, unsigned shard) {
    return router->routes[shard].local.fresh_time_ms;
}

uint64_t router_fresh_time_at_ms(const struct router *router, unsigned shard) {
    return router->routes[shard].local.fresh_time_at_ms;
}

uint64_t router_leader_ops(const struct router *router, unsigned shard) {
    return router_route(router, shard, false)->lead.n_ops +
           router_route(router, shard, true)->lead.n_ops;
}

uint64_t router_result_bytes(const struct router *router) {
    enum { FORWARDED_READ_BYTES = sizeof(struct op) + 256 }; /* with a typical command */
    return outcomes_memory(router->outcomes) + router->unsent.bytes +
           (uint64_t)router->forwarded_reads * FORWARDED_READ_BYTES;
}

struct router_stats router_stats(const struct router *router) {
    return router->stats;
}
