#include "node/router/schedule/project_queue.h"

#include "base/mem.h"

static bool is_grant(const struct op *op) {
    return command_is(buffer_slice(&op->command), COMMAND_GRANT_CREDIT);
}

/* A grant for scripts takes the route of other writes, but must not wait for their credit. */
static uint64_t key_of(const struct op *op) {
    bool is_ordered =
        is_grant(op) ? (command_view(buffer_slice(&op->command)).flags & COMMAND_FLAG_SCRIPTS) == 0
                     : op->is_write || (op->after_writes && op->level == READ_LINEARIZABLE);
    return is_ordered ? op->submission.project : ~op->submission.project;
}

struct project_queue *project_queue_find(const struct project_queues *all, const struct op *op) {
    return HASH_FIND(struct project_queue, &all->by_project, node, key_of(op));
}

bool project_queue_blocks(const struct project_queues *all, const struct op *op) {
    const struct project_queue *queue = project_queue_find(all, op);
    return queue != NULL && (queue->state != QUEUE_OPEN || !list_empty(&queue->ops) ||
                             queue->held_bytes >= QUEUE_HELD_BYTES);
}

static bool has_turn(const struct project_queue *queue) {
    if (list_empty(&queue->ops)) {
        return false;
    }
    const struct op *first = op_of(queue->ops.next);
    return first->routing.state == OP_QUEUED && queue->held_bytes < QUEUE_HELD_BYTES &&
           (first->is_write || !queue->is_paused);
}

/* Must follow every change. It may free the queue. */
static void update(struct project_queue *queue) {
    struct project_queues *all = queue->all;
    if (!has_turn(queue)) {
        list_remove(&queue->turn_link);
    } else if (list_empty(&queue->turn_link)) {
        queue->turn_bytes = QUEUE_QUANTUM;
        list_push(&all->turns, &queue->turn_link);
    }
    if (queue->n_members == 0 && queue->state == QUEUE_OPEN) {
        hash_table_remove(&all->by_project, &queue->node);
        mem_free(queue);
        if (all->by_project.count == 0) {
            hash_table_free(&all->by_project);
        }
    }
}

static void set_member_state(struct op *op, enum op_state state) {
    op->routing.queue->n_postponed -= op->routing.state == OP_POSTPONED;
    op->routing.queue->n_postponed += state == OP_POSTPONED;
    op_set_state(op, state);
}

/* ---- members ---- */

struct project_queue *project_queue_join(struct project_queues *all, struct op *op) {
    struct project_queue *queue =
        op->routing.queue != NULL ? op->routing.queue : project_queue_find(all, op);
    if (queue == NULL) {
        queue = mem_zalloc(1, sizeof *queue);
        queue->all = all;
        queue->last_postponed = &queue->ops;
        list_init(&queue->ops);
        list_init(&queue->turn_link);
        hash_table_insert(&all->by_project, &queue->node, key_of(op));
    }
    /* An answered read has left the window and its list, although it still has its old state. */
    if (op->routing.queue == NULL && read_load_includes(op) && !list_empty(&op->link)) {
        read_load_add(&queue->reads, op);
    }
    queue->n_members += op->routing.queue == NULL;
    op->routing.queue = queue;
    return queue;
}

void project_queue_leave(struct op *op) {
    struct project_queue *queue = op->routing.queue;
    list_remove(&op->link);
    project_queue_set_held(op, false);
    queue->n_postponed -= op->routing.state == OP_POSTPONED;
    op->routing.queue = NULL;
    queue->last_postponed = &queue->ops;
    queue->n_members--;
    update(queue);
}

void project_queue_set_held(struct op *op, bool is_held) {
    if (op->routing.is_held != is_held) {
        op->routing.is_held = is_held;
        op->routing.queue->held_bytes += is_held ? op->submission.bytes : -op->submission.bytes;
        update(op->routing.queue);
    }
}

/* ---- turns ---- */

void project_queue_push(struct project_queues *all, struct op *op) {
    struct project_queue *queue = project_queue_join(all, op);
    set_member_state(op, queue->state == QUEUE_OPEN || is_grant(op) ? OP_QUEUED : OP_POSTPONED);
    /* An operator must be able to suspend a project whatever its backlog of slow reads. */
    if (op->is_write && !is_grant(op) && command_is_housekeeping(buffer_slice(&op->command))) {
        queue->urgent_rank = op->routing.rank;
        queue->is_paused = false;
    }
    list_insert_before(is_grant(op) ? queue->ops.next : &queue->ops, &op->link);
    update(queue);
}

struct op *project_queue_pop(struct project_queues *all) {
    LIST_DRAIN(struct project_queue, queue, &all->turns, turn_link) {
        if (queue->turn_bytes > 0) {
            struct op *op = op_of(queue->ops.next);
            list_remove(&op->link);
            queue->turn_bytes -= (int64_t)project_queue_weight(op);
            update(queue);
            return op;
        }
        /* A project that is alone has delayed no other, so its debt is canceled. */
        bool is_alone = queue->turn_link.next == &all->turns;
        queue->turn_bytes = (is_alone ? 0 : queue->turn_bytes) + QUEUE_QUANTUM;
        list_move(&all->turns, &queue->turn_link);
    }
    return NULL;
}

void project_queue_put_back(struct op *op) {
    struct project_queue *queue = op->routing.queue;
    queue->turn_bytes += (int64_t)project_queue_weight(op);
    list_insert_before(queue->ops.next, &op->link);
    list_remove(&queue->turn_link);
    list_insert_before(queue->all->turns.next, &queue->turn_link);
}

void project_queue_pause(struct project_queue *queue) {
    ASSERT(queue->reads.ops > 0);
    queue->is_paused = true;
    update(queue);
}

void project_queue_resume(struct project_queue *queue, bool may_overtake) {
    queue->is_paused = false;
    update(queue);
    if (may_overtake && has_turn(queue) && !op_of(queue->ops.next)->is_write &&
        !op_of(queue->ops.next)->after_writes) {
        queue->turn_bytes = QUEUE_QUANTUM;
        list_remove(&queue->turn_link);
        list_insert_before(queue->all->turns.next, &queue->turn_link);
    }
}

/* ---- states ---- */

/* Nothing new is sent while an operation that could still be postponed is in flight. */
static bool may_enter(const struct project_queue *queue, enum queue_state state) {
    if (state == QUEUE_DRAINING) {
        return queue->state == QUEUE_OPEN || queue->state == QUEUE_RESENDING;
    }
    return queue->state != QUEUE_OPEN && queue->n_postponed == queue->n_members &&
           (state != QUEUE_OPEN || queue->state == QUEUE_RESENDING || queue->n_members == 0);
}

/* Only a session's writes have `must_wait`. Those that stay can pass the gate of a split. */
static void assert_client_order(const struct op **previous, const struct op *op) {
    if (op->is_write && op->must_wait != NULL && !op->stays) {
        ASSERT(*previous == NULL || (*previous)->client != op->client ||
               (*previous)->submission.arrival < op->submission.arrival);
        *previous = op;
    }
}

void project_queue_set_state(struct project_queue *queue, enum queue_state state,
                             unsigned n_sendable) {
    enum { CHECKED_CLIENTS = 64 };
    const struct op *previous[CHECKED_CLIENTS] = {0};
    unsigned n = 0;
    ASSERT(may_enter(queue, state));
    queue->state = state;
    queue->last_postponed = &queue->ops;
    LIST_EACH(struct op, op, &queue->ops, link) {
        assert_client_order(&previous[op->client % CHECKED_CLIENTS], op);
        set_member_state(op, n++ < n_sendable ? OP_QUEUED : OP_POSTPONED);
    }
    update(queue);
}

/* Results arrive almost in order, so the search is short. */
void project_queue_postpone(struct op *op) {
    struct project_queue *queue = op->routing.queue;
    struct list_node *at = queue->last_postponed;
    ASSERT(queue->state == QUEUE_DRAINING);
    while (at != &queue->ops && op_of(at)->routing.rank > op->routing.rank) {
        at = at->prev;
    }
    while (at->next != &queue->ops && op_of(at->next)->routing.rank < op->routing.rank) {
        at = at->next;
    }
    project_queue_set_held(op, false);
    set_member_state(op, OP_POSTPONED);
    list_insert_before(at->next, &op->link);
    queue->last_postponed = &op->link;
}

/* ---- invariants ---- */

void project_queue_count_member(const struct project_queues *all, const struct op *op) {
    ASSERT(op->routing.queue == project_queue_find(all, op));
    op->routing.queue->recount.n_members++;
    op->routing.queue->recount.held_bytes += op->routing.is_held ? op->submission.bytes : 0;
    if (read_load_includes(op)) {
        read_load_add(&op->routing.queue->recount.reads, op);
    }
}

/* Returns the number of operations that may be sent. */
static unsigned check_waiting(const struct project_queue *queue) {
    unsigned n_queued = 0, n_postponed = 0;
    uint64_t rank = 0;
    LIST_EACH(const struct op, op, &queue->ops, link) {
        ASSERT(op->routing.queue == queue && !op->routing.is_held);
        if (op->routing.state == OP_QUEUED) {
            ASSERT(n_postponed == 0);
            ASSERT(queue->state == QUEUE_OPEN || queue->state == QUEUE_RESENDING || is_grant(op));
            n_queued++;
        } else {
            ASSERT(op->routing.state == OP_POSTPONED && queue->state != QUEUE_OPEN);
            n_postponed++;
        }
        if (!is_grant(op)) {
            ASSERT(op->routing.rank > rank);
            rank = op->routing.rank;
        }
    }
    ASSERT(queue->n_postponed == n_postponed);
    return n_queued;
}

unsigned project_queue_check(const struct project_queues *all) {
    unsigned n_waiting = 0, n_turns = 0;
    HASH_EACH(struct project_queue, queue, &all->by_project, node) {
        unsigned n_queued = check_waiting(queue);
        ASSERT(queue->all == all && has_turn(queue) == !list_empty(&queue->turn_link));
        ASSERT(queue->reads.ops == queue->recount.reads.ops &&
               queue->reads.bytes == queue->recount.reads.bytes);
        ASSERT(!queue->is_paused || queue->reads.ops > 0);
        ASSERT((queue->state == QUEUE_OPEN) == (queue->resender == NULL));
        ASSERT(queue->state != QUEUE_OPEN || queue->n_members > 0);
        ASSERT(queue->n_members == queue->recount.n_members);
        ASSERT(queue->held_bytes == queue->recount.held_bytes);
        queue->recount = (struct queue_recount){0};
        n_waiting += n_queued + queue->n_postponed;
        n_turns += has_turn(queue);
    }
    ASSERT(list_count(&all->turns) == n_turns);
    return n_waiting;
}
