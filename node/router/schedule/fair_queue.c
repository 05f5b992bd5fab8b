#include "node/router/schedule/fair_queue.h"

#include "base/mem.h"

struct project_queue {
    struct list_node link;
    struct hash_node node; /* its hash is op.project */
    int64_t credit;        /* the bytes that the project may still send in this turn */
    uint64_t held_bytes;
    uint64_t held_deadline_ms; /* the latest deadline of a held operation */
    bool is_active;            /* in queue->projects */
    struct list_node ops;
};

void fair_queue_init(struct fair_queue *queue) {
    *queue = (struct fair_queue){0};
    list_init(&queue->projects);
    list_init(&queue->inactive);
}

bool fair_queue_has_project(const struct fair_queue *queue, uint64_t project) {
    const struct project_queue *pending =
        HASH_FIND(struct project_queue, &queue->by_project, node, project);
    return pending != NULL && !list_empty(&pending->ops);
}

bool fair_queue_is_paused(const struct fair_queue *queue, uint64_t project) {
    const struct project_queue *pending =
        HASH_FIND(struct project_queue, &queue->by_project, node, project);
    return pending != NULL && pending->held_bytes >= FAIR_QUEUE_HELD_BYTES;
}

static struct project_queue *queue_of(struct fair_queue *queue, uint64_t project) {
    struct project_queue *pending =
        HASH_FIND(struct project_queue, &queue->by_project, node, project);
    if (pending == NULL) {
        pending = mem_zalloc(1, sizeof *pending);
        list_init(&pending->ops);
        list_push(&queue->inactive, &pending->link);
        hash_table_insert(&queue->by_project, &pending->node, project);
    }
    return pending;
}

/* Moves a queue that has changed to the right list, or frees it. */
static void update(struct fair_queue *queue, struct project_queue *pending) {
    bool is_active = !list_empty(&pending->ops) && pending->held_bytes < FAIR_QUEUE_HELD_BYTES;
    if (is_active != pending->is_active) {
        pending->is_active = is_active;
        pending->credit = FAIR_QUEUE_QUANTUM;
        list_move(is_active ? &queue->projects : &queue->inactive, &pending->link);
    }
    if (list_empty(&pending->ops) && pending->held_bytes == 0) {
        hash_table_remove(&queue->by_project, &pending->node);
        list_remove(&pending->link);
        mem_free(pending);
        if (queue->by_project.count == 0) {
            hash_table_free(&queue->by_project);
        }
    }
}

void fair_queue_push(struct fair_queue *queue, struct op *op) {
    struct project_queue *pending = queue_of(queue, op->project);
    list_push(&pending->ops, &op->link);
    update(queue, pending);
}

static uint64_t deadline_of(const struct project_queue *pending, const struct op *op) {
    return op->deadline_ms > pending->held_deadline_ms ? op->deadline_ms
                                                       : pending->held_deadline_ms;
}

static void set_held(struct fair_queue *queue, struct op *op, bool is_held) {
    if (op->is_held != is_held) {
        struct project_queue *pending = queue_of(queue, op->project);
        op->is_held = is_held;
        pending->held_bytes =
            is_held ? pending->held_bytes + op->bytes : pending->held_bytes - op->bytes;
        update(queue, pending);
    }
}

void fair_queue_hold(struct fair_queue *queue, struct op *op) {
    set_held(queue, op, true);
    struct project_queue *pending = queue_of(queue, op->project);
    pending->held_deadline_ms = deadline_of(pending, op);
}

void fair_queue_release(struct fair_queue *queue, struct op *op) {
    set_held(queue, op, false);
}

/* Queues that have used up their credit move to the back. */
static struct project_queue *first_with_credit(struct fair_queue *queue) {
    for (;;) {
        struct project_queue *pending =
            LIST_ENTRY(list_first(&queue->projects), struct project_queue, link);
        bool is_alone = pending->link.next == &queue->projects;
        if (pending->credit > 0) {
            return pending;
        }
        /* A project that is alone has delayed no other, so its debt is canceled. */
        pending->credit = is_alone ? FAIR_QUEUE_QUANTUM : pending->credit + FAIR_QUEUE_QUANTUM;
        list_move(&queue->projects, &pending->link);
    }
}

struct op *fair_queue_pop(struct fair_queue *queue) {
    if (fair_queue_is_empty(queue)) {
        return NULL;
    }
    struct project_queue *pending = first_with_credit(queue);
    struct op *op = LIST_ENTRY(list_first(&pending->ops), struct op, link);
    list_remove(&op->link);
    op->deadline_ms = deadline_of(pending, op);
    pending->credit -= (int64_t)fair_queue_weight(op);
    update(queue, pending);
    return op;
}

void fair_queue_put_back(struct fair_queue *queue, struct op *op) {
    struct project_queue *pending = queue_of(queue, op->project);
    pending->credit =
        pending->is_active ? pending->credit + (int64_t)fair_queue_weight(op) : FAIR_QUEUE_QUANTUM;
    pending->is_active = true;
    list_insert_before(pending->ops.next, &op->link);
    list_remove(&pending->link);
    list_insert_before(queue->projects.next, &pending->link);
}

static void take_expired(struct fair_queue *queue, struct list_node *projects, uint64_t now_ms,
                         struct list_node *late) {
    LIST_EACH_SAFE(struct project_queue, pending, projects, link) {
        LIST_DRAIN(struct op, op, &pending->ops, link) {
            if (deadline_of(pending, op) > now_ms) {
                break;
            }
            list_move(late, &op->link);
        }
        update(queue, pending);
    }
}

void fair_queue_take_expired(struct fair_queue *queue, uint64_t now_ms, struct list_node *late) {
    take_expired(queue, &queue->inactive, now_ms, late);
    take_expired(queue, &queue->projects, now_ms, late);
}

static uint64_t first_deadline(const struct list_node *projects, uint64_t otherwise) {
    LIST_EACH(const struct project_queue, pending, projects, link) {
        if (!list_empty(&pending->ops)) {
            const struct op *op = LIST_ENTRY(pending->ops.next, struct op, link);
            uint64_t deadline_ms = deadline_of(pending, op);
            otherwise = deadline_ms < otherwise ? deadline_ms : otherwise;
        }
    }
    return otherwise;
}

uint64_t fair_queue_deadline(const struct fair_queue *queue, uint64_t otherwise) {
    return first_deadline(&queue->projects, first_deadline(&queue->inactive, otherwise));
}
