#include "node/router/fair_queue.h"

#include "base/mem.h"

struct project_queue {
    struct list_node link;
    struct hash_node node; /* its hash is op.project */
    int64_t credit;        /* the bytes that the project may still send in this turn */
    struct list_node ops;
};

void fair_queue_init(struct fair_queue *queue) {
    *queue = (struct fair_queue){0};
    list_init(&queue->projects);
}

bool fair_queue_has_project(const struct fair_queue *queue, uint64_t project) {
    return HASH_FIND(struct project_queue, &queue->by_project, node, project) != NULL;
}

static struct project_queue *queue_of(struct fair_queue *queue, uint64_t project) {
    struct project_queue *pending =
        HASH_FIND(struct project_queue, &queue->by_project, node, project);
    if (pending == NULL) {
        pending = mem_zalloc(1, sizeof *pending);
        pending->credit = FAIR_QUEUE_QUANTUM;
        list_init(&pending->ops);
        list_push(&queue->projects, &pending->link);
        hash_table_insert(&queue->by_project, &pending->node, project);
    }
    return pending;
}

static void drop_if_empty(struct fair_queue *queue, struct project_queue *pending) {
    if (list_empty(&pending->ops)) {
        hash_table_remove(&queue->by_project, &pending->node);
        list_remove(&pending->link);
        mem_free(pending);
        if (fair_queue_is_empty(queue)) {
            hash_table_free(&queue->by_project);
        }
    }
}

void fair_queue_push(struct fair_queue *queue, struct op *op) {
    list_push(&queue_of(queue, op->project)->ops, &op->link);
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

struct op *fair_queue_peek(struct fair_queue *queue) {
    if (fair_queue_is_empty(queue)) {
        return NULL;
    }
    return LIST_ENTRY(list_first(&first_with_credit(queue)->ops), struct op, link);
}

struct op *fair_queue_pop(struct fair_queue *queue) {
    if (fair_queue_is_empty(queue)) {
        return NULL;
    }
    struct project_queue *pending = first_with_credit(queue);
    struct op *op = LIST_ENTRY(list_first(&pending->ops), struct op, link);
    list_remove(&op->link);
    pending->credit -= (int64_t)fair_queue_weight(op);
    drop_if_empty(queue, pending);
    return op;
}

void fair_queue_put_back(struct fair_queue *queue, struct op *op) {
    struct project_queue *pending = queue_of(queue, op->project);
    bool is_new = list_empty(&pending->ops);
    pending->credit += is_new ? 0 : (int64_t)fair_queue_weight(op);
    list_insert_before(pending->ops.next, &op->link);
    list_remove(&pending->link);
    list_insert_before(queue->projects.next, &pending->link);
}

void fair_queue_take_expired(struct fair_queue *queue, uint64_t now_ms, struct list_node *late) {
    LIST_EACH_SAFE(struct project_queue, pending, &queue->projects, link) {
        LIST_DRAIN(struct op, op, &pending->ops, link) {
            if (op->deadline_ms > now_ms) {
                break;
            }
            list_move(late, &op->link);
        }
        drop_if_empty(queue, pending);
    }
}

uint64_t fair_queue_deadline(const struct fair_queue *queue, uint64_t otherwise) {
    LIST_EACH(const struct project_queue, pending, &queue->projects, link) {
        const struct op *op = LIST_ENTRY(list_first(&pending->ops), struct op, link);
        otherwise = op->deadline_ms < otherwise ? op->deadline_ms : otherwise;
    }
    return otherwise;
}
