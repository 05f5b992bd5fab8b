/* Resends the operations that a shard has postponed (node/machine/exec/credits.h).
 *
 *     OPEN --> DRAINING --> (AWAITING_GRANT) --> RESENDING --> OPEN
 *                  ^------------ postponed ------------'
 *
 * A resend begins with a grant of credit, and only when nothing of its queue is in flight, so each
 * client's order is kept. Clients take turns to go first, and a client whose replies are piling up
 * is skipped. The queue opens when it is empty, or when the shard has executed a whole resend and
 * the rest fits in the next.
 *
 * A resend directly follows its grant, unless the leader has denied the previous one (throttle.c).
 * Scripts always await their grant, because they have their own route and could overtake it.
 *
 * A resent operation gets a new sequence number, so a late result of the postponed attempt is
 * ignored. */
#include <limits.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/router/outcomes/router_timeouts_internal.h"
#include "node/router/router_admission_internal.h"
#include "node/router/router_internal.h"
#include "node/router/router_moves_internal.h"
#include "node/router/schedule/neighbors_internal.h"
#include "node/router/schedule/resend_internal.h"

/* Other projects wait for at most one grant, whereas a larger one saves round trips. */
enum { GRANT_SHARED = 2 << 20, GRANT_ALONE = OP_GRANT_BYTES_MAX, RESEND_OPS_MIN = 4 };

enum grant_state { GRANT_FAILED, GRANT_IN_FLIGHT, GRANT_APPLIED };

/* A queue has a resender exactly while it is not open. The queue is *settled* when neither a member
 * nor the grant is in flight. Only a settled queue leaves QUEUE_DRAINING or gets a new grant. */
struct resender {
    struct list_node link; /* in router.resenders */
    struct route *route;
    struct project_queue *queue;
    enum wait_reason cause;       /* why the shard has postponed operations */
    enum wait_reason denial;      /* why the leader has denied a grant, until one is applied */
    uint64_t next_ms;             /* No resend begins before this time. */
    struct op grant;              /* valid in GRANT_IN_FLIGHT */
    struct buffer project;        /* the name in the latest grant */
    enum grant_state grant_state; /* of the latest grant; GRANT_FAILED before the first */
    /* A grant for scripts has an unknown outcome. If it were applied late, it could let a script
     * overtake a postponed one, so the queue does not open until another grant has been applied. */
    bool has_lost_grant;
    bool lacks_space; /* The leader has refused the latest grant for lack of disk space. */
    unsigned size;    /* the limit for the operations of one resend; 0 before the first */
    /* The latest resend. Its counters are final once the queue is settled. */
    struct resend {
        uint64_t first_client; /* goes last in the next resend */
        unsigned n_finished;
        uint64_t postponed_bytes;
    } last;
};

static bool must_wait(const struct op *op) {
    return op->must_wait != NULL && op->must_wait(op);
}

static bool is_settled(const struct resender *resender) {
    return resender->queue->n_postponed == resender->queue->n_members &&
           resender->grant_state != GRANT_IN_FLIGHT;
}

enum wait_reason resend_wait_reason(const struct op *op) {
    const struct resender *resender = op->routing.queue->resender;
    if (op->routing.state != OP_POSTPONED) {
        return resender->cause == WAIT_EVICTION ? WAIT_EVICTION : WAIT_NONE;
    }
    return must_wait(op)                   ? WAIT_REPLY_MEMORY
           : resender->denial != WAIT_NONE ? resender->denial
                                           : resender->cause;
}

/* ---- results ---- */

/* A resend that has credit but executes nothing waits for evictions or for room in an entry.
 * Repeating it at once would fill the log with copies of its writes. */
static void back_off_if_fruitless(struct resender *resender) {
    enum { BYTES_PER_MS = 64 << 10, DELAY_MIN_MS = 8, DELAY_MAX_MS = 500 };
    if (resender->queue->state == QUEUE_DRAINING && is_settled(resender) &&
        resender->grant_state == GRANT_APPLIED && resender->last.n_finished == 0 &&
        resender->cause != WAIT_MEMORY) {
        uint64_t delay_ms = resender->last.postponed_bytes / BYTES_PER_MS;
        delay_ms = delay_ms < DELAY_MIN_MS ? 0 : delay_ms < DELAY_MAX_MS ? delay_ms : DELAY_MAX_MS;
        resender->next_ms = router_now(resender->route->router) + delay_ms;
    }
}

static void on_grant_result(struct op *grant, struct result *result) {
    enum { EMPTY_RETRY_MS = 250 }; /* No client is waiting, but one may arrive meanwhile. */
    struct resender *resender = grant->data;
    const struct router *router = resender->route->router;
    bool is_applied = result->kind == RESULT_OK;
    enum wait_reason denial = result->integer == REFUSAL_THROTTLED ? WAIT_THROTTLE
                              : result->integer == REFUSAL_LARGE   ? WAIT_MEMORY
                                                                   : WAIT_NONE;
    op_free_command(grant);
    if (is_applied || denial != WAIT_NONE) {
        resender->denial = denial;
        resender->queue->deadline_ms = timeouts_new_deadline(router);
    }
    /* A client whose grant was denied has not had its turn yet. */
    if (denial != WAIT_NONE) {
        resender->last.first_client = UINT64_MAX;
    }
    resender->lacks_space = result->kind == RESULT_ERROR && result->code == ERROR_NOSPACE;
    resender->grant_state = is_applied ? GRANT_APPLIED : GRANT_FAILED;
    resender->has_lost_grant = resender->route->is_scripts && !is_applied &&
                               (resender->has_lost_grant || result->code == ERROR_UNCERTAIN);
    uint64_t delay_ms = resender->queue->n_members > 0 ? ROUTER_RETRY_MS : EMPTY_RETRY_MS;
    resender->next_ms = is_applied ? 0 : router_now(router) + delay_ms;
    back_off_if_fruitless(resender);
}

/* Operations that were sent without waiting are not members of the queue yet. */
static void create_resender(struct route *route, struct project_queue *queue, uint64_t project) {
    struct router *router = route->router;
    queue->deadline_ms = timeouts_new_deadline(router);
    queue->resender = mem_alloc(sizeof *queue->resender);
    *queue->resender = (struct resender){.route = route, .queue = queue};
    list_push(&router->resenders, &queue->resender->link);
    LIST_EACH(struct op, op, &router->ops, submission.link) {
        if (op->submission.project == project && op->routing.state != OP_MOVING &&
            project_queue_find(&router_route_of(router, op)->queues, op) == queue) {
            (void)project_queue_join(&route->queues, op);
        }
    }
}

void resend_postpone(struct route *route, struct op *op, int64_t refusal) {
    struct project_queue *queue = project_queue_join(&route->queues, op);
    if (queue->state == QUEUE_OPEN) {
        create_resender(route, queue, op->submission.project);
    }
    struct resender *resender = queue->resender;
    if (queue->state != QUEUE_DRAINING) {
        project_queue_set_state(queue, QUEUE_DRAINING, 0);
        resender->cause = refusal == REFUSAL_EVICTING ? WAIT_EVICTION : WAIT_CREDIT;
    }
    resender->cause = refusal == REFUSAL_LARGE ? WAIT_MEMORY : resender->cause;
    resender->last.postponed_bytes += op->submission.bytes;
    router_detach_job(op);
    op->submission.needs_permit |= refusal == REFUSAL_LARGE;
    op->run.seen_index = 0;
    project_queue_postpone(op);
    back_off_if_fruitless(resender);
}

void resend_count_result(const struct op *op) {
    struct resender *resender = op->routing.queue->resender;
    if (resender != NULL && op != &resender->grant) {
        resender->last.n_finished++;
    }
}

/* In a new term, the shard would execute the operation before those that it has postponed. */
bool resend_take_back(struct router *router, struct op *op) {
    if (op->routing.queue->state != QUEUE_DRAINING || op == &op->routing.queue->resender->grant) {
        return false;
    }
    struct result result = {0};
    result_set_refusal(&result, &(struct refusal){.id = REFUSAL_POSTPONED}, false);
    router_finish(router, op, &result);
    return true;
}

/* ---- the next resend ---- */

/* What a resend does not execute is logged again, so its size follows that of the previous one,
 * unless that has only discovered a large write. A surplus script costs more, because the leader
 * runs it and logs its reply before it is postponed. */
static unsigned next_size(const struct resender *resender) {
    unsigned n = resender->last.n_finished;
    bool was_whole = resender->queue->state == QUEUE_RESENDING;
    if (resender->queue->state == QUEUE_AWAITING_GRANT ||
        (n == 0 && resender->cause == WAIT_MEMORY && resender->size > 0)) {
        return resender->size;
    }
    return resender->route->is_scripts ? 1 + n * (was_whole ? 2 : 1)
                                       : RESEND_OPS_MIN + n * (was_whole ? 4 : 1);
}

/* An operator must be able to suspend a throttled project, or revoke its token. */
static bool is_urgent(const struct op *op) {
    return op->is_write && command_is_housekeeping(buffer_slice(&op->command));
}

/* Sorts the queue for the next resend, and passes operations on after a split. Returns how many may
 * be sent. */
static unsigned sort_queue(struct router *router, struct resender *resender) {
    enum { URGENT, READY, WENT_FIRST, SKIPPED, GROUPS };
    struct list_node *ops = &resender->queue->ops, groups[GROUPS];
    struct client_set clients = {0}; /* An urgent write must be its client's first. */
    unsigned n = 0;
    for (unsigned i = 0; i < GROUPS; i++) {
        list_init(&groups[i]);
    }
    LIST_DRAIN(struct op, op, ops, link) {
        if (moves_hold_if_moved(router, op)) {
            continue;
        }
        unsigned group =
            must_wait(op) ? SKIPPED
            : resender->denial != WAIT_NONE && !client_set_has(&clients, op) && is_urgent(op)
                ? URGENT
            : op->client == resender->last.first_client ? WENT_FIRST
                                                        : READY;
        client_set_add(&clients, op);
        n += group != SKIPPED;
        list_move(&groups[group], &op->link);
    }
    for (unsigned i = 0; i < GROUPS; i++) {
        list_splice_tail(ops, &groups[i]);
    }
    LIST_EACH(struct op, op, ops, link) {
        op->routing.rank = ++router->arrivals;
    }
    resender->last.first_client = UINT64_MAX;
    return n;
}

static void submit_grant(struct router *router, struct resender *resender, uint8_t flags,
                         uint64_t credit) {
    const struct command command = {
        .kind = COMMAND_GRANT_CREDIT, .flags = flags, .project = buffer_slice(&resender->project)};
    resender->grant = (struct op){.shard = resender->route->number,
                                  .stays = true,
                                  .is_write = true,
                                  .done = on_grant_result,
                                  .data = resender};
    resender->grant_state = GRANT_IN_FLIGHT;
    command_encode_numbers(&resender->grant.command, &command, &credit, 1);
    router_submit(router, &resender->grant);
}

static void send_grant(struct router *router, struct resender *resender, const struct op *first) {
    uint8_t flags = (first->submission.is_script ? COMMAND_FLAG_SCRIPTS
                     : is_urgent(first)          ? COMMAND_FLAG_URGENT
                                                 : 0) |
                    (first->submission.needs_permit ? COMMAND_FLAG_LARGE : 0);
    struct route *route = router_route(router, first->shard, false);
    uint64_t credit = is_urgent(first) ? CREDIT_ONE_WRITE
                      : neighbors_in_node(route, first->submission.project)
                          ? THRESHOLD(GRANT_SHARED)
                          : THRESHOLD(GRANT_ALONE);
    CHECKED_ASSERT(first->shard == resender->route->number);
    resender->project.size = 0;
    buffer_append_slice(&resender->project, command_project(buffer_slice(&first->command)));
    submit_grant(router, resender, flags, credit);
}

static void begin_resend(struct router *router, struct resender *resender, unsigned n) {
    struct project_queue *queue = resender->queue;
    const struct op *first = op_of(queue->ops.next);
    bool has_grant = queue->state == QUEUE_AWAITING_GRANT && resender->grant_state == GRANT_APPLIED;
    bool is_denied = resender->denial != WAIT_NONE;
    if (!has_grant && (first->submission.is_script || (is_denied && !is_urgent(first)))) {
        project_queue_set_state(queue, QUEUE_AWAITING_GRANT, 0);
    } else {
        n = is_denied ? 1 : n;
        router->stats.resent += n;
        resender->last = (struct resend){.first_client = first->client};
        project_queue_set_state(queue, QUEUE_RESENDING, n);
    }
    if (!has_grant) {
        send_grant(router, resender, first);
    }
}

static void reopen_queue(struct resender *resender) {
    resender->queue->resender = NULL;
    project_queue_set_state(resender->queue, QUEUE_OPEN, UINT_MAX);
    list_remove(&resender->link);
    buffer_free(&resender->project);
    mem_free(resender);
}

/* The leader refuses only the grant of a large write. The gateway therefore fails the write, which
 * would otherwise be postponed until it times out. */
static void pass_on_lack_of_space(struct router *router, struct resender *resender) {
    struct list_node *ops = &resender->queue->ops;
    if (resender->lacks_space && !list_empty(ops) && op_of(ops->next)->submission.needs_permit) {
        struct result result = {0};
        lead_set_no_space(&result);
        router_finish(router, op_of(ops->next), &result);
    }
    resender->lacks_space = false;
}

static void advance(struct router *router, struct resender *resender) {
    const struct project_queue *queue = resender->queue;
    struct route *route = resender->route;
    pass_on_lack_of_space(router, resender);
    unsigned n = sort_queue(router, resender);
    resender->size = next_size(resender);
    resender->cause = queue->state == QUEUE_RESENDING ? WAIT_CREDIT : resender->cause;
    resender->next_ms = router_now(router);
    if (!resender->has_lost_grant && n == queue->n_members &&
        (n == 0 || (queue->state == QUEUE_RESENDING && n <= resender->size))) {
        reopen_queue(resender);
    } else if (n > 0) {
        begin_resend(router, resender, n < resender->size ? n : resender->size);
    } else if (queue->n_members == 0 && !router->is_closing) {
        /* Only a lost grant keeps an empty queue closed, and no further script may ever come. */
        submit_grant(router, resender, COMMAND_FLAG_SCRIPTS, THRESHOLD(GRANT_SHARED));
    }
    router_drain(route);
}

/* While clients are being skipped, sorting a long queue in each loop iteration would cost too much.
 */
static bool is_due(const struct resender *resender, uint64_t now_ms) {
    const struct list_node *ops = &resender->queue->ops;
    return now_ms >= resender->next_ms &&
           (now_ms >= resender->next_ms + ROUTER_RETRY_MS || list_empty(ops) ||
            !must_wait(op_of(ops->next)) || !must_wait(op_of(ops->prev)));
}

void resend_run(struct router *router) {
    LIST_EACH_SAFE(struct resender, resender, &router->resenders, link) {
        if (is_settled(resender) && is_due(resender, router_now(router))) {
            advance(router, resender);
        }
    }
}

void resend_free(struct router *router) {
    LIST_DRAIN(struct resender, resender, &router->resenders, link) {
        reopen_queue(resender);
    }
}

void resend_check(const struct router *router) {
    LIST_EACH(const struct resender, resender, &router->resenders, link) {
        const struct project_queue *queue = resender->queue;
        ASSERT(queue->resender == resender && queue->all == &resender->route->queues);
        ASSERT((resender->grant_state == GRANT_IN_FLIGHT) == (resender->grant.command.size > 0));
        ASSERT(resender->route->is_scripts || !resender->has_lost_grant);
    }
}
