/* Resends the operations that a shard has postponed (node/machine/exec/credits.h).
 *
 *     OPEN --> DRAINING --> (AWAITING_GRANT) --> SENDING_ROUND --> OPEN
 *                  ^------------ postponed ------------'
 *
 * A round begins with a grant of credit, and only when nothing of its queue is in flight, so each
 * client's order is kept. Clients take turns to go first, and a client whose replies are piling up
 * is skipped. The queue opens when it is empty, or when the shard has executed a whole round and
 * the rest fits in the next.
 *
 * A round directly follows its grant, unless the leader has denied the previous one (throttle.c).
 * Scripts always await their grant, because they have their own route and could overtake it.
 *
 * A resent operation gets a new sequence number, so a late result of the postponed attempt is
 * ignored. */
#include <limits.h>

#include "base/mem.h"
#include "base/threshold.h"
#include "node/router/router_internal.h"

/* Other projects wait for at most one grant, whereas a larger one saves round trips. */
enum { GRANT_SHARED = 2 << 20, GRANT_ALONE = OP_GRANT_BYTES_MAX, ROUND_OPS_MIN = 4 };

enum grant_state { GRANT_FAILED, GRANT_IN_FLIGHT, GRANT_APPLIED };

struct rounds {
    struct list_node link;
    struct route *route;
    struct project_queue *queue;
    enum wait_reason cause;  /* why the shard has postponed operations */
    enum wait_reason denial; /* why the leader has denied a grant, until one is applied */
    uint64_t next_ms;        /* No round begins before this time. */
    struct op grant;
    enum grant_state grant_state;
    bool has_lost_grant; /* It might still end a pause between two scripts. */
    unsigned size;
    struct round {
        uint64_t first_client;
        unsigned n_finished;
        uint64_t postponed_bytes;
    } last;
};

static bool must_wait(const struct op *op) {
    return op->must_wait != NULL && op->must_wait(op);
}

static bool is_settled(const struct rounds *rounds) {
    return rounds->queue->n_postponed == rounds->queue->n_members &&
           rounds->grant_state != GRANT_IN_FLIGHT;
}

enum wait_reason rounds_wait_reason(const struct op *op) {
    const struct rounds *rounds = op->queue->rounds;
    if (op->state != OP_POSTPONED) {
        return rounds->cause == WAIT_EVICTION ? WAIT_EVICTION : WAIT_NONE;
    }
    return must_wait(op)                 ? WAIT_REPLY_MEMORY
           : rounds->denial != WAIT_NONE ? rounds->denial
                                         : rounds->cause;
}

/* ---- results ---- */

/* A round that has credit but executes nothing waits for evictions or for room in an entry.
 * Repeating it at once would fill the log with copies of its writes. */
static void back_off_if_fruitless(struct rounds *rounds) {
    enum { BYTES_PER_MS = 64 << 10, DELAY_MIN_MS = 8, DELAY_MAX_MS = 500 };
    if (rounds->queue->state == QUEUE_DRAINING && is_settled(rounds) &&
        rounds->grant_state == GRANT_APPLIED && rounds->last.n_finished == 0 &&
        rounds->cause != WAIT_MEMORY) {
        uint64_t delay_ms = rounds->last.postponed_bytes / BYTES_PER_MS;
        delay_ms = delay_ms < DELAY_MIN_MS ? 0 : delay_ms < DELAY_MAX_MS ? delay_ms : DELAY_MAX_MS;
        rounds->next_ms = router_now(rounds->route->router) + delay_ms;
    }
}

static void on_grant_result(struct op *grant, struct result *result) {
    struct rounds *rounds = grant->data;
    const struct router *router = rounds->route->router;
    bool is_applied = result->kind == RESULT_OK;
    enum wait_reason denial = result->integer == REFUSAL_THROTTLED ? WAIT_THROTTLE
                              : result->integer == REFUSAL_LARGE   ? WAIT_MEMORY
                                                                   : WAIT_NONE;
    op_free_command(grant);
    if (is_applied || denial != WAIT_NONE) {
        rounds->denial = denial;
        rounds->queue->deadline_ms = timeouts_new_deadline(router);
    }
    rounds->grant_state = is_applied ? GRANT_APPLIED : GRANT_FAILED;
    rounds->has_lost_grant = rounds->route->is_scripts && !is_applied &&
                             (rounds->has_lost_grant || result->code == ERROR_UNCERTAIN);
    rounds->next_ms = is_applied ? 0 : router_now(router) + ROUTER_RETRY_MS;
    back_off_if_fruitless(rounds);
}

/* Operations that were sent without waiting are not members of the queue yet. */
static void begin_rounds(struct route *route, struct project_queue *queue, uint64_t project) {
    struct router *router = route->router;
    queue->deadline_ms = timeouts_new_deadline(router);
    queue->rounds = mem_alloc(sizeof *queue->rounds);
    *queue->rounds = (struct rounds){.route = route, .queue = queue};
    list_push(&router->rounds, &queue->rounds->link);
    LIST_EACH(struct op, op, &router->ops, all_link) {
        if (op->project == project && op->state != OP_MOVING &&
            project_queue_find(&router_route_of(router, op)->queues, op) == queue) {
            (void)project_queue_join(&route->queues, op);
        }
    }
}

void rounds_postpone(struct route *route, struct op *op, int64_t refusal) {
    struct project_queue *queue = project_queue_join(&route->queues, op);
    if (queue->state == QUEUE_OPEN) {
        begin_rounds(route, queue, op->project);
    }
    struct rounds *rounds = queue->rounds;
    if (queue->state != QUEUE_DRAINING) {
        project_queue_set_state(queue, QUEUE_DRAINING, 0);
        rounds->cause = refusal == REFUSAL_EVICTING ? WAIT_EVICTION : WAIT_CREDIT;
    }
    rounds->cause = refusal == REFUSAL_LARGE ? WAIT_MEMORY : rounds->cause;
    rounds->last.postponed_bytes += op->bytes;
    router_detach_job(op);
    op->is_large |= refusal == REFUSAL_LARGE;
    op->seen_index = 0;
    project_queue_postpone(op);
    back_off_if_fruitless(rounds);
}

void rounds_count_result(const struct op *op) {
    struct rounds *rounds = op->queue->rounds;
    if (rounds != NULL && op != &rounds->grant) {
        rounds->last.n_finished++;
    }
}

/* In a new term, the shard would execute the operation before those that it has postponed. */
bool rounds_take_back(struct router *router, struct op *op) {
    if (op->queue->state != QUEUE_DRAINING || op == &op->queue->rounds->grant) {
        return false;
    }
    struct result result = {0};
    result_set_refusal(&result, &(struct refusal){.id = REFUSAL_POSTPONED}, false);
    router_finish(router, op, &result);
    return true;
}

/* ---- the next round ---- */

/* What a round does not execute is logged again, so its size follows that of the previous one,
 * unless that has only discovered a large write. A surplus script costs more, because the leader
 * runs it and logs its reply before it is postponed. */
static unsigned next_size(const struct rounds *rounds) {
    unsigned n = rounds->last.n_finished;
    bool was_whole = rounds->queue->state == QUEUE_SENDING_ROUND;
    if (rounds->queue->state == QUEUE_AWAITING_GRANT ||
        (n == 0 && rounds->cause == WAIT_MEMORY && rounds->size > 0)) {
        return rounds->size;
    }
    return rounds->route->is_scripts ? 1 + n * (was_whole ? 2 : 1)
                                     : ROUND_OPS_MIN + n * (was_whole ? 4 : 1);
}

/* An operator must be able to suspend a throttled project, or revoke its token. */
static bool is_urgent(const struct op *op) {
    return op->is_write && command_is_housekeeping(buffer_slice(&op->command));
}

/* Sorts the queue for the next round, and passes operations on after a split. Returns how many may
 * be sent. */
static unsigned sort_queue(struct router *router, struct rounds *rounds) {
    enum { URGENT, READY, WENT_FIRST, SKIPPED, GROUPS };
    struct list_node *ops = &rounds->queue->ops, groups[GROUPS];
    struct stream_set clients = {0}; /* An urgent write must be its client's first. */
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
            : rounds->denial != WAIT_NONE && !stream_set_has(&clients, op) && is_urgent(op) ? URGENT
            : op->client == rounds->last.first_client ? WENT_FIRST
                                                      : READY;
        stream_set_add(&clients, op);
        n += group != SKIPPED;
        list_move(&groups[group], &op->link);
    }
    for (unsigned i = 0; i < GROUPS; i++) {
        list_splice_tail(ops, &groups[i]);
    }
    LIST_EACH(struct op, op, ops, link) {
        op->rank = ++router->arrivals;
    }
    rounds->last.first_client = UINT64_MAX;
    return n;
}

static void send_grant(struct router *router, struct rounds *rounds, const struct op *first) {
    const struct command command = {.kind = COMMAND_GRANT_CREDIT,
                                    .flags = (first->is_script   ? COMMAND_FLAG_SCRIPTS
                                              : is_urgent(first) ? COMMAND_FLAG_URGENT
                                                                 : 0) |
                                             (first->is_large ? COMMAND_FLAG_LARGE : 0),
                                    .project = command_project(buffer_slice(&first->command))};
    struct route *route = router_route(router, first->shard, false);
    uint64_t credit = is_urgent(first)                           ? CREDIT_ONE_WRITE
                      : neighbors_in_node(route, first->project) ? THRESHOLD(GRANT_SHARED)
                                                                 : THRESHOLD(GRANT_ALONE);
    rounds->grant = (struct op){.shard = first->shard,
                                .stays = true,
                                .is_write = true,
                                .done = on_grant_result,
                                .data = rounds};
    rounds->grant_state = GRANT_IN_FLIGHT;
    command_encode_numbers(&rounds->grant.command, &command, &credit, 1);
    router_submit(router, &rounds->grant);
}

static void begin_round(struct router *router, struct rounds *rounds, unsigned n) {
    struct project_queue *queue = rounds->queue;
    const struct op *first = op_of(queue->ops.next);
    bool has_grant = queue->state == QUEUE_AWAITING_GRANT && rounds->grant_state == GRANT_APPLIED;
    bool is_denied = rounds->denial != WAIT_NONE;
    if (!has_grant && (first->is_script || (is_denied && !is_urgent(first)))) {
        project_queue_set_state(queue, QUEUE_AWAITING_GRANT, 0);
    } else {
        n = is_denied ? 1 : n;
        router->stats.resent += n;
        rounds->last = (struct round){.first_client = first->client};
        project_queue_set_state(queue, QUEUE_SENDING_ROUND, n);
    }
    if (!has_grant) {
        send_grant(router, rounds, first);
    }
}

static void end_rounds(struct rounds *rounds) {
    rounds->queue->rounds = NULL;
    project_queue_set_state(rounds->queue, QUEUE_OPEN, UINT_MAX);
    list_remove(&rounds->link);
    mem_free(rounds);
}

static void advance(struct router *router, struct rounds *rounds) {
    const struct project_queue *queue = rounds->queue;
    struct route *route = rounds->route;
    unsigned n = sort_queue(router, rounds);
    rounds->size = next_size(rounds);
    rounds->cause = queue->state == QUEUE_SENDING_ROUND ? WAIT_CREDIT : rounds->cause;
    rounds->next_ms = router_now(router);
    if (!rounds->has_lost_grant && n == queue->n_members &&
        (n == 0 || (queue->state == QUEUE_SENDING_ROUND && n <= rounds->size))) {
        end_rounds(rounds);
    } else if (n > 0) {
        begin_round(router, rounds, n < rounds->size ? n : rounds->size);
    }
    router_drain(route);
}

/* While clients are being skipped, sorting a long queue in each loop iteration would cost too much.
 */
static bool is_due(const struct rounds *rounds, uint64_t now_ms) {
    const struct list_node *ops = &rounds->queue->ops;
    return now_ms >= rounds->next_ms &&
           (now_ms >= rounds->next_ms + ROUTER_RETRY_MS || list_empty(ops) ||
            !must_wait(op_of(ops->next)) || !must_wait(op_of(ops->prev)));
}

void rounds_run(struct router *router) {
    LIST_EACH_SAFE(struct rounds, rounds, &router->rounds, link) {
        if (is_settled(rounds) && is_due(rounds, router_now(router))) {
            advance(router, rounds);
        }
    }
}

void rounds_free(struct router *router) {
    LIST_DRAIN(struct rounds, rounds, &router->rounds, link) {
        end_rounds(rounds);
    }
}

void rounds_check(const struct router *router) {
    LIST_EACH(const struct rounds, rounds, &router->rounds, link) {
        const struct project_queue *queue = rounds->queue;
        ASSERT(queue->rounds == rounds && queue->all == &rounds->route->queues);
        ASSERT((rounds->grant_state == GRANT_IN_FLIGHT) == (rounds->grant.command.size > 0));
        ASSERT(rounds->route->is_scripts || !rounds->has_lost_grant);
    }
}
